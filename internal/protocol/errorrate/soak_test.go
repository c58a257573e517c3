package errorrate

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

const soakLength = 10 * time.Second

// traffic returns the requests of one second.
type traffic func(second int) Counts

// steady sends evenly spaced requests, of which evenly spaced ones fail.
func steady(perSecond, share float64) traffic {
	count := func(second int, rate float64) int64 {
		return int64(float64(second+1)*rate) - int64(float64(second)*rate)
	}
	return func(second int) Counts {
		requests := count(second, perSecond)
		errors := min(requests, count(second, perSecond*share))
		return Counts{Requests: requests, Errors: errors, Found: requests - errors}
	}
}

// then changes to another traffic at the given second.
func (first traffic) then(at int, next traffic) traffic {
	return func(second int) Counts {
		if second < at {
			return first(second)
		}
		return next(second)
	}
}

func always(c Counts) traffic { return func(int) Counts { return c } }

// baselineOf returns the baseline of a version that has served for some seconds, given the counts of the time before those.
func baselineOf(earlier Counts, seconds int, before traffic) Counts {
	var history Seconds
	for second := range seconds {
		history = append(history, before(second))
	}
	return Baseline(earlier.Plus(history.Sum()), history)
}

// release judges each second until there is a result.
func release(before Counts, after traffic) (_ Decision, seen Seconds) {
	return releaseWithDelay(before, after, 0)
}

// releaseWithDelay is release for requests whose outcome is known only after some seconds.
func releaseWithDelay(before Counts, after traffic, delay int) (_ Decision, seen Seconds) {
	waiting := slices.Repeat(Seconds{{}}, delay)
	for {
		waiting = append(waiting, after(len(seen)))
		seen = append(seen, waiting[0])
		waiting = waiting[1:]
		decision := Soak{Length: soakLength, Before: before}.Judge(seen, waiting.Sum().Requests, time.Duration(len(seen))*time.Second)
		if decision == Pass || decision == Fail {
			return decision, seen
		}
	}
}

func TestJudge(t *testing.T) {
	good := steady(20, 0)
	for name, c := range map[string]struct {
		before, after traffic
		want          Decision
		within        int // seconds
	}{
		"no traffic":                      {steady(0, 0), steady(0, 0), Pass, 10},
		"all fail":                        {good, steady(20, 1), Fail, 4},
		"all fail, without a baseline":    {steady(0, 0), steady(20, 1), Fail, 4},
		"one in two seconds fails":        {steady(0.5, 0), steady(0.5, 1), Fail, 20},
		"the only request fails":          {steady(0.5, 0), steady(1, 1).then(1, steady(0, 0)), Fail, 70},
		"a fifth of 50 a second fail":     {steady(50, 0), steady(50, 0.2), Fail, 4},
		"a tenth of five a second fail":   {steady(5, 0), steady(5, 0.1), Fail, 20},
		"all hang":                        {good, always(Counts{Requests: 20}).then(2, always(Counts{Requests: 20, Slow: 20})), Fail, 7},
		"all pages are missing":           {good, always(Counts{Requests: 20, Missing: 20}), Fail, 4},
		"all fail, after 70% did":         {steady(20, 0.7), steady(20, 1), Fail, 4},
		"all fail, after a late answer":   {always(Counts{Requests: 1, Slow: 1, Found: 1}).then(1, steady(0, 0)), steady(20, 1), Fail, 4},
		"most assets are missing":         {good, always(Counts{Requests: 20, Missing: 17, Found: 3}), Pass, 10},
		"a third are long polls":          {good, always(Counts{Requests: 21, Slow: 7, Found: 14}), Pass, 10},
		"a scanner":                       {good, always(Counts{Requests: 500}), Pass, 10},
		"30% fail as before":              {steady(50, 0.3), steady(50, 0.3), Pass, 10},
		"slightly more of very many fail": {steady(1000, 0.3), steady(1000, 0.35), Pass, 10},
		"one burst":                       {good, steady(20, 1).then(2, good), Pass, 12},
		"45% fail, after 90% just did":    {good.then(110, steady(20, 0.9)), steady(20, 0.45), Pass, 10},
	} {
		t.Run(name, func(t *testing.T) {
			decision, seen := release(baselineOf(Counts{}, 120, c.before), c.after)
			if decision != c.want || len(seen) > c.within {
				t.Errorf("decision = %d after %d s, want %d within %d s", decision, len(seen), c.want, c.within)
			}
		})
	}
}

func TestJudgeWaitsForTheOutcomeOfMostRequests(t *testing.T) {
	hangs := always(Counts{Requests: 3, Slow: 3})
	for name, c := range map[string]struct {
		after         traffic
		delay, within int // seconds
		want          Decision
	}{
		"a hang where 50 seconds were usual": {hangs, 100, 106, Fail},
		"the only request hangs":             {always(Counts{Requests: 1, Slow: 1}).then(1, steady(0, 0)), 30, 70, Fail},
		"pages take two seconds":             {steady(20, 0), 2, 10, Pass},
		"long polls of 25 seconds":           {steady(2, 0), 25, 50, Pass},
		"long polls of five minutes":         {steady(2, 0), 300, 190, Pass},
	} {
		t.Run(name, func(t *testing.T) {
			decision, seen := releaseWithDelay(Counts{Requests: 100, Found: 100}, c.after, c.delay)
			if decision != c.want || len(seen) > c.within {
				t.Errorf("decision = %d after %d s, want %d within %d s", decision, len(seen), c.want, c.within)
			}
		})
	}
}

func TestJudgeCountsSlowRequestsAmongThoseThatMayHang(t *testing.T) {
	seen := Seconds{{Requests: 200, Slow: 40, Found: 160}}
	for waiting, want := range map[int64]Decision{100: Pass, 160: Prolong} {
		if got := (Soak{Length: soakLength}).Judge(seen, waiting, 40*time.Second); got != want {
			t.Errorf("decision with %d waiting = %d, want %d", waiting, got, want)
		}
	}
}

// site is a random application and its visitors.
type site struct {
	random    *rand.Rand
	perSecond float64
	// The shares of the requests that fail, that are slow or long polls, and whose clients leave early.
	errors, slow, impatient float64
	burstsPerHour           float64
}

func logUniform(random *rand.Rand, low, high float64) float64 {
	return low * math.Pow(high/low, random.Float64())
}

func newSite(seed uint64) site {
	random := rand.New(rand.NewPCG(seed, 1))
	sometimes := func(low, high float64) float64 { return float64(random.IntN(2)) * logUniform(random, low, high) }
	return site{
		random: random, perSecond: logUniform(random, 0.1, 1000),
		errors: sometimes(0.001, 0.3), slow: sometimes(0.001, 0.3), impatient: sometimes(0.001, 0.1), burstsPerHour: sometimes(1, 60),
	}
}

// poisson counts random arrivals. For large means it uses the normal approximation.
func (s site) poisson(mean float64) (n int64) {
	if mean > 50 {
		return int64(max(0, math.Round(mean+s.random.NormFloat64()*math.Sqrt(mean))))
	}
	for sum := s.random.ExpFloat64(); sum < mean; sum += s.random.ExpFloat64() {
		n++
	}
	return n
}

// sample returns the requests of some seconds. In a burst, five times the usual requests arrive in one second, and fail.
func (s site) sample(seconds float64) Counts {
	requests := s.perSecond * seconds
	slow := s.slow + s.impatient
	c := Counts{
		Errors: s.poisson(requests*s.errors) + s.poisson(5*s.perSecond*float64(s.poisson(s.burstsPerHour*seconds/3600))),
		Slow:   s.poisson(requests * (1 - s.errors) * slow),
		Found:  s.poisson(requests * (1 - s.errors) * (1 - slow)),
	}
	c.Requests = c.Errors + c.Slow + c.Found
	return c
}

// baseline is that of a version that has served for between two minutes and a week.
func (s site) baseline() Counts {
	return baselineOf(s.sample(logUniform(s.random, 1, 7*24*3600)), 120, s.second)
}

func (s site) second(int) Counts { return s.sample(1) }

// The host would still try the previous version, which this test leaves out.
func TestEqualVersionsAreRarelyRolledBack(t *testing.T) {
	rolledBack := 0
	for seed := range uint64(10_000) {
		s := newSite(seed)
		if decision, _ := release(s.baseline(), s.second); decision == Fail {
			rolledBack++
		}
	}
	t.Logf("%d of 10000 releases were rolled back", rolledBack)
	if rolledBack > 10 {
		t.Errorf("%d of 10000 releases were rolled back, want at most 10", rolledBack)
	}
}

func TestNoReleasePassesIfMostRequestsNewlyFail(t *testing.T) {
	for seed := range uint64(10_000) {
		s := newSite(seed)
		before := s.baseline()
		s.errors = 0.5 + s.random.Float64()/2
		if decision, seen := release(before, s.second); decision == Pass && seen.Sum().MostFail() && 10*before.Failed() <= before.Requests {
			t.Errorf("seed %d: passed with %+v, against %+v", seed, seen.Sum(), before)
		}
	}
}
