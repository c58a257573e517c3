package errorrate

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"
)

const soak = 10 * time.Second

// replica feeds a tracker as the host does.
type replica struct {
	Tracker
	now       time.Time
	container string
	random    *rand.Rand
}

func newReplica(seed uint64) *replica {
	r := &replica{now: time.Unix(1e9, 0), random: rand.New(rand.NewPCG(seed, 1))}
	r.release()
	return r
}

func (r *replica) release() {
	r.container += "x"
	r.SetVersion("shop", Version{ID: r.container, Containers: map[string]string{r.container: "shop/web"}}, r.now)
}

func (r *replica) sample(interval time.Duration, s Sample) Status {
	s.From, s.To = r.now, r.now.Add(interval)
	r.now = s.To
	if s.Requests > 0 {
		r.Add(r.container, s)
	}
	return r.Statuses(r.now)["shop"]
}

// traffic returns a sample, given the time since the traffic began.
type traffic func(elapsed time.Duration) Sample

// steady sends evenly spaced requests, of which evenly spaced ones fail.
func steady(perSecond, share float64) traffic {
	count := func(elapsed time.Duration, rate float64) int64 {
		return int64((elapsed+SampleInterval).Seconds()*rate) - int64(elapsed.Seconds()*rate)
	}
	return func(elapsed time.Duration) Sample {
		return Sample{Requests: count(elapsed, perSecond), Errors: count(elapsed, perSecond*share)}
	}
}

// serve stops early at the verdict Worse, and returns the last status and its time.
func (r *replica) serve(duration time.Duration, next traffic) (status Status, elapsed time.Duration) {
	for ; elapsed < duration && status.Verdict != Worse; elapsed += SampleInterval {
		status = r.sample(SampleInterval, next(elapsed))
	}
	return status, elapsed
}

func unavailableFor(duration time.Duration) traffic {
	return func(elapsed time.Duration) Sample {
		if elapsed < duration {
			return Sample{Requests: 10, Errors: 10, Unavailable: 10}
		}
		return Sample{Requests: 10}
	}
}

func errorsAt(counts map[time.Duration]int64) traffic {
	return func(elapsed time.Duration) Sample {
		return Sample{Requests: 3 + counts[elapsed], Errors: counts[elapsed]}
	}
}

func TestVerdict(t *testing.T) {
	for name, c := range map[string]struct {
		before, after traffic
		want          Verdict
	}{
		"all of five a second fail":       {steady(5, 0), steady(5, 1), Worse},
		"a fifth of 50 a second fail":     {steady(50, 0), steady(50, 0.2), Worse},
		"30% fail as before":              {steady(50, 0.3), steady(50, 0.3), ""},
		"slightly more of very many fail": {steady(1000, 0.3), steady(1000, 0.35), ""},
		"one burst":                       {steady(5, 0), errorsAt(map[time.Duration]int64{time.Second: 10}), ""},
		"one burst and a stray error":     {steady(5, 0), errorsAt(map[time.Duration]int64{time.Second: 10, 8 * time.Second: 1}), ""},
		"503 for five seconds":            {steady(20, 0), unavailableFor(5 * time.Second), ""},
		"503 to the end":                  {steady(20, 0), unavailableFor(soak), Unavailable},
		"no traffic":                      {steady(0, 0), steady(0, 0), ""},
		"the first requests all fail":     {steady(0, 0), steady(20, 1), Worse},
		"half of the first requests fail": {steady(0, 0), steady(20, 0.5), ""},
	} {
		t.Run(name, func(t *testing.T) {
			r := newReplica(1)
			r.serve(time.Minute, c.before)
			r.release()
			status, elapsed := r.serve(soak, c.after)
			if status.Verdict != c.want {
				t.Errorf("status = %+v, want the verdict %q", status, c.want)
			}
			if c.want == Worse && elapsed > 4*time.Second {
				t.Errorf("the verdict took %s of simulated time, want at most 4s", elapsed)
			}
		})
	}
}

func TestFirstVersionHasNoVerdict(t *testing.T) {
	if status, _ := newReplica(1).serve(soak, steady(20, 1)); status.Verdict != "" || status.Seen != (Counts{200, 200}) {
		t.Errorf("status = %+v, want 200 failed requests and no verdict", status)
	}
}

func TestBadVersionIsNoBaseline(t *testing.T) {
	r := newReplica(1)
	r.serve(time.Minute, steady(20, 0))
	r.release()
	r.serve(2*time.Second, steady(20, 1))
	r.release()
	if status, _ := r.serve(soak, steady(20, 1)); status.Verdict != Worse || status.Previous != (Counts{Requests: 1200}) {
		t.Errorf("status = %+v, want it to be worse than the first version", status)
	}
}

func TestRequestsBeforeTheEndOfAnUpdateCount(t *testing.T) {
	r := newReplica(1)
	r.Add("next", Sample{To: r.now, Counts: Counts{7, 7}})
	r.Add("gone", Sample{To: r.now, Counts: Counts{5, 5}})
	if seen := r.Statuses(r.now)["shop"].Seen; seen.Requests != 0 {
		t.Errorf("the old version has seen %+v, want nothing", seen)
	}
	r.DropUnless(func(container string) bool { return container == "next" })
	r.SetVersion("shop", Version{ID: "2", Containers: map[string]string{"next": "shop/web", "gone": "shop/web"}}, r.now)
	if seen := r.Statuses(r.now)["shop"].Seen; seen != (Counts{7, 7}) {
		t.Errorf("the new version has seen %+v, want 7 failed requests", seen)
	}
}

func TestOutageStartsAfterAMinuteAndEnds(t *testing.T) {
	r := newReplica(1)
	for _, step := range []struct {
		duration time.Duration
		share    float64
		want     bool
	}{{5 * time.Minute, 0.4, false}, {55 * time.Second, 1, false}, {20 * time.Second, 1, true}, {15 * time.Second, 0, false}} {
		if status, _ := r.serve(step.duration, steady(10, step.share)); status.Outage.MostFail() != step.want {
			t.Errorf("after %s with a share of %v: outage = %+v, want one: %v", step.duration, step.share, status.Outage, step.want)
		}
	}
}

// poisson counts random arrivals. For large means it uses the normal approximation.
func (r *replica) poisson(mean float64) (n int64) {
	if mean > 50 {
		return int64(max(0, math.Round(mean+r.random.NormFloat64()*math.Sqrt(mean))))
	}
	for sum := r.random.ExpFloat64(); sum < mean; sum += r.random.ExpFloat64() {
		n++
	}
	return n
}

func (r *replica) randomSample(requests, share float64) Sample {
	errors := r.poisson(requests * share)
	return Sample{Requests: errors + r.poisson(requests*(1-share)), Errors: errors}
}

// isRolledBack simulates a release. The previous version has served for between 5 seconds and 10 minutes.
func (r *replica) isRolledBack(perSecond, before, after float64) bool {
	age := time.Duration(math.Pow(120, r.random.Float64())) * bucketLength
	r.sample(age, r.randomSample(perSecond*age.Seconds(), before))
	r.release()
	status, _ := r.serve(soak, func(time.Duration) Sample { return r.randomSample(perSecond*SampleInterval.Seconds(), after) })
	return status.Verdict != ""
}

func TestUnchangedRateIsRarelyRolledBack(t *testing.T) {
	rolledBack := 0
	for seed := range uint64(10_000) {
		r := newReplica(seed)
		share := r.random.Float64() / 2
		if r.isRolledBack(0.1*math.Pow(10_000, r.random.Float64()), share, share) {
			rolledBack++
		}
	}
	t.Logf("%d of 10000 releases were rolled back", rolledBack)
	if rolledBack > 10 {
		t.Errorf("%d of 10000 releases were rolled back, want at most 10", rolledBack)
	}
}

func TestRisingRateIsCaught(t *testing.T) {
	const releases = 400
	// The lowest request rate at which nine in ten must be caught.
	for share, reliableFrom := range map[float64]float64{0.05: 100, 0.2: 20, 1: 5} {
		var line string
		for _, perSecond := range []float64{0.1, 1, 5, 20, 100, 1000} {
			caught := 0
			for seed := range uint64(releases) {
				if newReplica(seed).isRolledBack(perSecond, 0, share) {
					caught++
				}
			}
			line += fmt.Sprintf("  %v/s: %d%%", perSecond, 100*caught/releases)
			if perSecond >= reliableFrom && caught < releases*9/10 {
				t.Errorf("a share of %v at %v requests a second was caught in %d of %d releases, want 90%%", share, perSecond, caught, releases)
			}
		}
		t.Logf("from 0 to %v%%:%s", 100*share, line)
	}
}
