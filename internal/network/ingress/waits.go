package ingress

import (
	"math"
	"time"
)

const (
	waitsPerDoubling = 4    // buckets
	maxWaitSamples   = 1024 // at which the earlier ones lose half of their weight
)

// waitHistogram counts recent waits in exponential buckets, from a millisecond to several minutes.
type waitHistogram struct {
	buckets [19 * waitsPerDoubling]uint16
	samples int
}

func (h *waitHistogram) add(wait time.Duration) {
	index := 0
	if wait > time.Millisecond {
		index = int(math.Ceil(waitsPerDoubling * math.Log2(float64(wait)/float64(time.Millisecond))))
	}
	h.buckets[min(index, len(h.buckets)-1)]++
	h.samples++
	if h.samples < maxWaitSamples {
		return
	}
	h.samples = 0
	for i := range h.buckets {
		h.buckets[i] /= 2
		h.samples += int(h.buckets[i])
	}
}

// p90 returns the upper bound of that percentile's bucket.
func (h *waitHistogram) p90() time.Duration {
	index := 0
	for covered := int(h.buckets[0]); 10*covered < 9*h.samples; covered += int(h.buckets[index]) {
		index++
	}
	return time.Duration(math.Exp2(float64(index)/waitsPerDoubling) * float64(time.Millisecond))
}
