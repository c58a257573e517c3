package ingress

import (
	"iter"
	"slices"
	"time"
)

// retained is a map whose entries outlast their use by a lifetime. It holds at most maxUnused unused ones, and needs no timer.
type retained[K comparable, V any] struct {
	lifetime time.Duration
	entries  map[K]*retainedEntry[V]
}

type retainedEntry[V any] struct {
	value    V
	released time.Time // zero while in use
}

func newRetained[K comparable, V any](lifetime time.Duration) retained[K, V] {
	return retained[K, V]{lifetime, map[K]*retainedEntry[V]{}}
}

func (r retained[K, V]) has(key K) bool {
	e := r.entries[key]
	return e != nil && (e.released.IsZero() || time.Since(e.released) < r.lifetime)
}

// get returns the zero value for a missing or expired key.
func (r retained[K, V]) get(key K) (value V) {
	if r.has(key) {
		value = r.entries[key].value
	}
	return value
}

func (r retained[K, V]) all() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for key, e := range r.entries {
			if r.has(key) && !yield(key, e.value) {
				return
			}
		}
	}
}

// obtain returns a key's value, which it creates if necessary, and marks it as in use.
func (r retained[K, V]) obtain(key K, create func() V) V {
	if !r.has(key) {
		r.entries[key] = &retainedEntry[V]{value: create()}
	}
	e := r.entries[key]
	e.released = time.Time{}
	return e.value
}

// releaseExcept starts the lifetime of the entries that are no longer in use, and deletes the expired and the surplus ones.
func (r retained[K, V]) releaseExcept(inUse map[K]bool) {
	var unused []K
	for key, e := range r.entries {
		if inUse[key] {
			continue
		}
		if e.released.IsZero() {
			e.released = time.Now()
		}
		unused = append(unused, key)
	}
	slices.SortFunc(unused, func(a, b K) int { return r.entries[b].released.Compare(r.entries[a].released) })
	for i, key := range unused {
		if i >= maxUnused || !r.has(key) {
			delete(r.entries, key)
		}
	}
}
