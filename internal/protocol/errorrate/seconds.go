package errorrate

import (
	"cmp"
	"slices"
	"time"
)

// Seconds holds the counts of consecutive seconds. The last is the current one.
type Seconds []Counts

// Plus adds the counts of the same seconds.
func (s Seconds) Plus(other Seconds) Seconds {
	if len(other) > len(s) {
		return other.Plus(s)
	}
	sum := slices.Clone(s)
	for i, c := range other {
		at := len(s) - len(other) + i
		sum[at] = sum[at].Plus(c)
	}
	return sum
}

// Last returns the seconds that lie wholly in the last d.
func (s Seconds) Last(d time.Duration) Seconds { return s[max(0, len(s)-int(d/time.Second)):] }

// Sum returns the counts of all seconds.
func (s Seconds) Sum() (sum Counts) {
	for _, c := range s {
		sum = sum.Plus(c)
	}
	return sum
}

// latest returns the counts of the last two seconds, or of as many more as it takes to have the given number of requests.
func (s Seconds) latest(requests int64) (sum Counts) {
	for i, c := range slices.Backward(s) {
		sum = sum.Plus(c)
		if len(s)-i >= 2 && sum.Requests >= requests {
			break
		}
	}
	return sum
}

// withoutBursts returns the counts without the two seconds that have the most failures, or nothing if only one other has any.
func (s Seconds) withoutBursts() Counts {
	failures := func(c Counts) int64 { return c.Errors + c.Slow + c.Missing }
	worstFirst := slices.SortedFunc(slices.Values(s), func(a, b Counts) int { return cmp.Compare(failures(b), failures(a)) })
	if len(s) < 4 || failures(worstFirst[3]) == 0 {
		return Counts{}
	}
	return Seconds(worstFirst[2:]).Sum()
}
