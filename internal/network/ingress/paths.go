package ingress

import (
	"hash/maphash"
	"math"
	"net/netip"
	"slices"
	"strings"
	"time"
)

const (
	pathBuckets    = 32
	pathsPerBucket = 8
	// popularWeight lets a popular page outlast the paths of a scan, also after ten days without a visitor.
	popularWeight = 1024
)

var pathSeed = maphash.MakeSeed()

// pathTable holds the paths that a route has answered most often. A new path replaces only the lightest one in its bucket, so the
// paths of a scan replace each other.
type pathTable [pathBuckets][]pathEntry

// pathEntry describes the successful responses for a path. Its counts and its wait halve each day.
type pathEntry struct {
	hash        uint64
	first       uint64 // the serial of the first container that answered
	longestWait time.Duration
	popular     *string   // the path, once a third address has viewed it; until then only its hash is stored
	viewers     [2]uint32 // hashes of the first addresses
	answers     float32
	views       float32
	day         int32 // of the last decay
	shared      bool  // a second container has answered
}

// find returns a path's entry, or nil.
func (t *pathTable) find(path string) *pathEntry {
	hash := maphash.String(pathSeed, path)
	bucket := t[hash%pathBuckets]
	for i := range bucket {
		if bucket[i].hash == hash {
			return &bucket[i]
		}
	}
	return nil
}

// obtain returns a path's entry, which it adds if necessary.
func (t *pathTable) obtain(path string, now time.Time) *pathEntry {
	if entry := t.find(path); entry != nil {
		entry.decay(now)
		return entry
	}
	hash := maphash.String(pathSeed, path)
	bucket := t[hash%pathBuckets]
	if len(bucket) == pathsPerBucket {
		bucket = withoutLightest(bucket, now)
	}
	bucket = append(bucket, pathEntry{hash: hash, day: dayOf(now)})
	t[hash%pathBuckets] = bucket
	return &bucket[len(bucket)-1]
}

// withoutLightest removes the oldest of the entries with the least weight.
func withoutLightest(bucket []pathEntry, now time.Time) []pathEntry {
	lightest := 0
	for i := range bucket {
		bucket[i].decay(now)
		if bucket[i].weight() < bucket[lightest].weight() {
			lightest = i
		}
	}
	return slices.Delete(bucket, lightest, lightest+1)
}

func (e *pathEntry) weight() float32 {
	if e.popular != nil {
		return popularWeight * e.answers
	}
	return e.answers
}

func (e *pathEntry) addAnswer(container uint64) {
	e.answers++
	if e.first == 0 {
		e.first = container
	}
	if e.first != container {
		e.shared = true
	}
}

func (e *pathEntry) addView(path string, viewer netip.Addr) {
	e.views++
	if e.popular != nil {
		return
	}
	hash := uint32(maphash.Comparable(pathSeed, viewer)) | 1 // 0 is a free slot
	if slices.Contains(e.viewers[:], hash) {
		return
	}
	if free := slices.Index(e.viewers[:], 0); free >= 0 {
		e.viewers[free] = hash
		return
	}
	e.popular = new(strings.Clone(path))
}

// decay lets the paths of earlier versions, and a wait during an incident, lose their influence.
func (e *pathEntry) decay(now time.Time) {
	days := dayOf(now) - e.day
	if days <= 0 {
		return
	}
	factor := float32(math.Exp2(-float64(days)))
	e.answers *= factor
	e.views *= factor
	e.longestWait >>= days
	e.day += days
}

func dayOf(t time.Time) int32 { return int32(t.Unix() / (24 * 60 * 60)) }
