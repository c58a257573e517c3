package errorrate

import "math"

// The floors keep a harmless difference from counting, however certain it is.
const (
	minFailures = 8
	minIncrease = 0.02
	minFactor   = 1.5
)

// These are the largest probabilities with which chance may explain the failures. The host repeats the first test several times a
// second, so it is much lower than the accepted share of false alarms, which is 1 in 1,000.
const (
	certain = 1e-4
	likely  = 2e-2
)

// rate is a number of requests, and of the failures among them.
type rate struct{ requests, failed int64 }

// ratesOf returns what to compare. Slow requests and missing pages count only if most requests fail, because a few are normal.
func ratesOf(now, before Counts) (rate, rate) {
	if now.MostFail() {
		return rate{now.Requests, now.Failed()}, rate{before.Requests, before.Failed()}
	}
	return rate{now.Requests, min(now.Errors, now.Requests)}, rate{before.Requests, min(before.Errors, before.Requests)}
}

func (r rate) share() float64 { return float64(r.failed) / float64(max(r.requests, 1)) }

// exceeds reports whether r is above the floors. Near 100%, no factor can be reached, so half of the remainder is enough.
func (r rate) exceeds(before rate) bool {
	floor := max(before.share()+minIncrease, min(before.share()*minFactor, (1+before.share())/2))
	return r.share() >= floor
}

// mayBeWorse reports whether more requests fail than before, possibly by chance.
func mayBeWorse(now, before Counts) bool {
	a, b := ratesOf(now, before)
	return a.exceeds(b)
}

// isWorse reports whether more requests fail than before, and chance explains that with less than the given probability. If most fail,
// it is enough that none did before: a quiet site has too few requests for more.
func isWorse(now, before Counts, probability float64) bool {
	a, b := ratesOf(now, before)
	if !a.exceeds(b) {
		return false
	}
	return (now.MostFail() && b.failed == 0) || fisherExact(a, b) < probability
}

// fisherExact returns the probability that at least now.failed of all failures fall to now's requests, if both versions are alike.
func fisherExact(now, before rate) float64 {
	all := rate{now.requests + before.requests, now.failed + before.failed}
	samples := logChoose(all.requests, now.requests)
	var sum float64
	for failed := now.failed; failed <= min(all.failed, now.requests); failed++ {
		term := math.Exp(logChoose(all.failed, failed) + logChoose(all.requests-all.failed, now.requests-failed) - samples)
		if term <= sum*1e-6 { // the terms only decrease, because now has more than its share
			break
		}
		sum += term
	}
	return sum
}

// logChoose returns the logarithm of a binomial coefficient.
func logChoose(n, k int64) float64 {
	return logFactorial(n) - logFactorial(k) - logFactorial(n-k)
}

func logFactorial(n int64) float64 {
	value, _ := math.Lgamma(float64(n + 1))
	return value
}
