package ingress

import (
	"iter"
	"math"
	"slices"
)

// groupCopies moves the copies of the route's newest container to the front. The others belong to a container that the route is leaving.
func (r *route) groupCopies() {
	if len(r.local) < 2 {
		return
	}
	newest := r.local[max(0, slices.IndexFunc(r.local, func(c replica) bool { return !c.Held }))].Group()
	isCopy := func(c replica) bool { return c.Group() == newest }
	others := slices.DeleteFunc(slices.Clone(r.local), isCopy)
	r.copies = len(r.local) - len(others)
	r.local = append(slices.DeleteFunc(r.local, func(c replica) bool { return !isCopy(c) }), others...)
}

// localReplicas yields the local replicas in the order in which a request tries them.
func (r *route) localReplicas() iter.Seq[replica] {
	return func(yield func(replica) bool) {
		first := r.leastBusyCopy()
		for i := range r.local {
			if i < r.copies {
				i = (first + i) % r.copies
			}
			if !yield(r.local[i]) {
				return
			}
		}
	}
}

// leastBusyCopy returns the index of the copy with the fewest requests in progress. Equally busy copies take turns. Plain round-robin
// would queue requests behind a slow one in a single-threaded server.
func (r *route) leastBusyCopy() (best int) {
	if r.copies < 2 {
		return 0
	}
	last, fewest := int(r.lastCopy.Load()), math.MaxInt
	for offset := 1; offset <= r.copies && fewest > 0; offset++ {
		i := (last + offset) % r.copies
		if requests := r.local[i].inProgress(); requests < fewest && r.local[i].Address != "" {
			best, fewest = i, requests
		}
	}
	r.lastCopy.Store(int32(best))
	return best
}

func (b *backend) inProgress() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.requests
}
