package errorrate

import (
	"slices"
	"time"
)

const (
	// MaxProlongation is how much longer than planned an undecided soak may take.
	MaxProlongation = time.Minute
	// maxWaiting is how much longer it may take while most requests have no outcome yet.
	maxWaiting = 3 * time.Minute
	// RecentLength is how long a failure prolongs a soak.
	RecentLength = 10 * time.Second
	// enoughRequests is how many make the previous version's last minutes a better baseline than its whole life.
	enoughRequests = 100
)

// Baseline returns the previous version's counts with which to compare. It prefers the last seconds in which that version had
// requests if more of those have failed, so that a fix is not compared with better times.
func Baseline(total Counts, seconds Seconds) Counts {
	for len(seconds) > 0 && seconds[len(seconds)-1] == (Counts{}) {
		seconds = seconds[:len(seconds)-1]
	}
	baseline := withoutLateAnswers(total)
	if sum := withoutLateAnswers(seconds.Sum()); sum.Requests >= enoughRequests {
		baseline = sum
	}
	for _, length := range []time.Duration{time.Minute, RecentLength, 3 * time.Second} {
		if last := withoutLateAnswers(seconds.Last(length).Sum()); last.Failed() >= minFailures && isWorse(last, baseline, likely) {
			baseline = last
		}
	}
	return baseline
}

// withoutLateAnswers takes back the slow requests that are counted as found too. Such a wait has since become usual, so it excuses no
// failure of the next version.
func withoutLateAnswers(c Counts) Counts {
	late := c.Errors + c.Slow + c.Missing + c.Found - c.Requests
	c.Slow -= min(max(0, late), c.Slow)
	return c
}

// Decision is what follows from a version's requests so far.
type Decision int

// The decisions.
const (
	Continue Decision = iota // the planned time has not passed
	Prolong                  // it has, but requests fail or wait that may show a fault
	Pass
	Fail
)

// Soak judges a new version by its visitors' requests.
type Soak struct {
	Length time.Duration
	Before Counts // see [Baseline]
}

// Judge decides from the new version's requests and the number that still wait, after it has served for the given time.
func (s Soak) Judge(seconds Seconds, waiting int64, elapsed time.Duration) Decision {
	seen := seconds.Sum()
	lasting := seconds.withoutBursts()
	stillFails := seconds.latest(4).Failed() > 0
	mostMayHang := waiting > 0 && 2*(waiting+seen.Slow) > waiting+seen.Requests && !s.Before.MostFail()
	switch {
	case stillFails && lasting.Failed() >= minFailures && isWorse(lasting, s.Before, certain):
		return Fail
	case elapsed < s.Length:
		return Continue
	case elapsed >= s.Length+MaxProlongation && seen.MostFail() && isWorse(seen, s.Before, likely):
		return Fail
	case mostMayHang && elapsed < s.Length+maxWaiting:
		return Prolong
	case elapsed >= s.Length+MaxProlongation, !mayBeWorse(seen, s.Before):
		return Pass
	case seen.MostFail(), slices.ContainsFunc(seconds.Last(RecentLength), func(c Counts) bool { return c.Errors > 0 }):
		return Prolong
	}
	return Pass
}

// Explains reports whether the new version would not look worse without some of its failures, which the previous version has too.
func (s Soak) Explains(seen, shared Counts) bool {
	rest := seen.Minus(shared)
	return shared.Failed() > 0 && (10*rest.Failed() <= shared.Failed() || !mayBeWorse(rest, s.Before))
}

// FailsToo reports whether the previous version, which serves again, fails at least half as often as the new one did.
func FailsToo(previous, next Counts) bool {
	return previous.Failed() >= 2 && 2*previous.Failed()*next.Requests >= next.Failed()*previous.Requests
}
