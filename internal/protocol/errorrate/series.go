package errorrate

import (
	"slices"
	"time"
)

const (
	// minSpan is how long errors must continue to count.
	minSpan = 3 * time.Second
	// bucketLength and historyLength bound the retained counts. The next version is compared with that history.
	bucketLength  = 5 * time.Second
	historyLength = 10 * time.Minute
	recentLength  = 10 * time.Second
	// outageAfter is how long most requests must fail outside a release.
	outageAfter = time.Minute
)

// Sample counts the requests that one container has had between two readings of the ingress's counters.
type Sample struct {
	From, To time.Time
	Counts
	// Unavailable counts the errors that are the application's own 503 responses.
	Unavailable int64
}

// series holds the requests of one version of a container and its copies.
type series struct {
	total       Counts
	unavailable int64
	buckets     []bucket

	hard, all   errorSpan // without and with the application's 503 responses
	lastRequest time.Time
	last503     time.Time

	outage      Counts // since outageSince
	outageSince time.Time
}

type bucket struct {
	start time.Time
	Counts
}

func (s *series) add(sample Sample) {
	s.total = s.total.Plus(sample.Counts)
	s.unavailable += sample.Unavailable
	s.hard.add(sample, sample.Errors-sample.Unavailable)
	s.all.add(sample, sample.Errors)
	s.lastRequest = sample.To
	if sample.Unavailable > 0 {
		s.last503 = sample.To
	}
	if len(s.buckets) == 0 || sample.To.Sub(s.buckets[len(s.buckets)-1].start) >= bucketLength {
		s.buckets = slices.DeleteFunc(s.buckets, func(b bucket) bool { return sample.To.Sub(b.start) > historyLength })
		s.buckets = append(s.buckets, bucket{start: sample.To})
	}
	last := &s.buckets[len(s.buckets)-1]
	last.Counts = last.Plus(sample.Counts)
	s.followOutage(sample)
}

func (s *series) followOutage(sample Sample) {
	if !s.since(sample.To.Add(-2 * recentLength)).MostFail() {
		s.outage = Counts{}
		return
	}
	if s.outage.Requests == 0 {
		s.outageSince = sample.To
	}
	s.outage = s.outage.Plus(sample.Counts)
}

// currentOutage returns [Status.Outage]. It outlasts a pause in the requests, because nothing shows that the fault has ended.
func (s *series) currentOutage() Counts {
	if s.outage.Errors < minErrors || !s.outage.MostFail() || s.lastRequest.Sub(s.outageSince) < outageAfter {
		return Counts{}
	}
	return s.outage
}

func (s *series) since(start time.Time) (sum Counts) {
	for _, b := range slices.Backward(s.buckets) {
		if b.start.Before(start) {
			break
		}
		sum = sum.Plus(b.Counts)
	}
	return sum
}

// history returns the counts of the ten minutes before the last request.
func (s *series) history() Counts { return s.since(time.Time{}) }

func (s *series) judge(before Counts) Verdict {
	hard := Counts{Requests: s.total.Requests, Errors: s.total.Errors - s.unavailable}
	stillUnavailable := s.lastRequest.Sub(s.last503) < minSpan
	switch {
	case s.hard.lasts() && isWorse(hard, before):
		return Worse
	case stillUnavailable && s.all.lasts() && isWorse(s.total, before):
		return Unavailable
	}
	return ""
}

// errorSpan distinguishes lasting errors from one burst.
type errorSpan struct {
	first, last time.Time // no earlier than the first error, and no later than the last
	errors      int64
	burst       int64 // the most errors in two adjacent samples
	previous    Sample
}

func (e *errorSpan) add(sample Sample, errors int64) {
	if errors == 0 {
		return
	}
	if e.errors == 0 {
		e.first = sample.To
	}
	e.last = sample.From
	e.errors += errors
	burst := errors
	if !sample.From.After(e.previous.To) {
		burst += e.previous.Errors
	}
	e.burst = max(e.burst, burst)
	e.previous = Sample{To: sample.To, Errors: errors}
}

func (e *errorSpan) lasts() bool {
	return e.last.Sub(e.first) >= minSpan && e.errors-e.burst >= minErrors/2
}
