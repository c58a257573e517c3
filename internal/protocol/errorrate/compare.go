package errorrate

import "math"

// The floors keep a harmless difference from counting, however certain it is.
const (
	minErrors   = 10
	minIncrease = 0.02
	minFactor   = 1.5
)

// significance is the largest probability with which chance may explain the errors. The host repeats the test twice a second, so it is
// much lower than the accepted share of false alarms, which is 1 in 1,000.
const significance = 1e-4

// unknownBaseline stands for a previous version that had no request. Only a version of which nearly all requests fail is worse.
var unknownBaseline = Counts{Requests: 100, Errors: 55}

// isWorse reports whether far more requests fail than before.
func isWorse(now, before Counts) bool {
	if before.Requests == 0 {
		before = unknownBaseline
	}
	floor := max(before.Share()+minIncrease, before.Share()*minFactor)
	return now.Errors >= minErrors && now.Share() >= floor && fisherExact(now, before) < significance
}

// fisherExact returns the probability that at least now.Errors of all errors fall to now's requests, if both versions are alike.
func fisherExact(now, before Counts) float64 {
	all := now.Plus(before)
	samples := logChoose(all.Requests, now.Requests)
	var sum float64
	for errors := now.Errors; errors <= min(all.Errors, now.Requests); errors++ {
		term := math.Exp(logChoose(all.Errors, errors) + logChoose(all.Requests-all.Errors, now.Requests-errors) - samples)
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
