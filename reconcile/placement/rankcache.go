package placement

import (
	"encoding/json"
	"iter"
	"math"
	"slices"
	"sync"
	"time"
)

// Surveys caches node rankings across equivalent requests, so that only changed nodes are ranked again. Nodes
// are compared by pointer, so callers must replace a node instead of modifying it. Times have microsecond
// precision, as in the database. The zero value is ready to use and safe for concurrent use.
type Surveys struct {
	mu     sync.Mutex
	recent []*survey // most recently used first
}

// Forget clears the cache. Call it after reloading all nodes, so that the old ones can be garbage collected.
func (s *Surveys) Forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recent = nil
}

// maxSurveys limits the number of cached rankings. Each uses about 50 bytes per node, excluding the nodes
// themselves.
const maxSurveys = 16

// survey is the cached ranking for requests that differ only in requester, period, peers and exclusions.
type survey struct {
	key string

	mu      sync.Mutex
	entries []surveyEntry // parallel to the node list passed to Plan
	// top holds the best fitting nodes in rank order. If truncated is set, all other fitting nodes rank below
	// last.
	top       []candidate
	truncated bool
	last      candidate
}

// surveyEntry records the version of a node that was ranked, and the request periods for which the rank is
// valid.
type surveyEntry struct {
	node  *Node
	valid span
}

// forRequest returns the cached survey for an equivalent request, or adds an empty one.
func (s *Surveys) forRequest(r Request, weights map[string]float64) *survey {
	r.Tenant, r.Project, r.Reservation, r.Module, r.Node, r.Priority = "", "", "", "", "", 0
	r.During, r.Apart, r.Peers, r.ExcludeNodes = During{}, "", nil, nil
	text, err := json.Marshal(struct {
		Request Request
		Weights map[string]float64
	}{r, weights})
	if err != nil { // a weight is NaN or infinite
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	key := string(text)
	at := slices.IndexFunc(s.recent, func(cached *survey) bool { return cached.key == key })
	found := &survey{key: key}
	if at >= 0 {
		found = s.recent[at]
		s.recent = slices.Delete(s.recent, at, at+1)
	}
	s.recent = slices.Insert(s.recent, 0, found)
	if len(s.recent) > maxSurveys {
		s.recent = slices.Delete(s.recent, maxSurveys, len(s.recent))
	}
	return found
}

// spareFactor is the length of a cached ranking in multiples of the shortlist size. The extra entries replace
// nodes that drop out.
const spareFactor = 4

// shortlist returns up to size top-ranked nodes that the planner does not exclude.
func (s *survey) shortlist(p *planner, nodes []*Node, size int) []candidate {
	s.mu.Lock()
	defer s.mu.Unlock()
	top := make([]candidate, 0, size)
	fillTop := func() bool {
		top = top[:0]
		for _, r := range s.top {
			if len(top) < size && p.excluded[r.node.ID] == "" {
				top = append(top, r)
			}
		}
		return len(top) == size || !s.truncated
	}
	if !s.rerankChanged(p, nodes) || !fillTop() {
		s.rebuild(p, nodes, spareFactor*size+len(p.excluded))
		fillTop()
	}
	return top
}

// rebuild ranks all nodes from scratch.
func (s *survey) rebuild(p *planner, nodes []*Node, keep int) {
	from, to := p.request.During.unixMicros()
	s.entries = slices.Grow(s.entries[:0], len(nodes))
	for _, n := range nodes {
		s.entries = append(s.entries, surveyEntry{n, spanAround(n, from, to)})
	}
	s.top = p.topCandidates(nodes, nil, keep, p.fits)
	s.truncate(keep)
}

// truncate shortens the ranking to keep entries.
func (s *survey) truncate(keep int) {
	if s.truncated = len(s.top) >= keep; s.truncated {
		s.top = s.top[:keep]
		s.last = s.top[keep-1]
	}
}

// rerankChanged updates the rank of nodes that were replaced, or whose rank is not valid for the request's
// period. It returns false if the list contains different nodes than before.
func (s *survey) rerankChanged(p *planner, nodes []*Node) bool {
	if len(s.entries) != len(nodes) {
		return false
	}
	from, to := p.request.During.unixMicros()
	for i, n := range nodes {
		m := &s.entries[i]
		if m.node == n && m.valid.contains(from, to) {
			continue
		}
		if m.node.ID != n.ID {
			return false
		}
		s.top = slices.DeleteFunc(s.top, func(r candidate) bool { return r.node == m.node })
		*m = surveyEntry{n, spanAround(n, from, to)}
		r := candidate{node: n, total: p.totalScore(n)}
		if s.truncated && r.compare(&s.last) > 0 || !p.fits(n) {
			continue
		}
		s.top = insertSorted(s.top, r)
	}
	if limit := 2 * spareFactor * max(Shortlisted, 8*p.topN); len(s.top) > limit {
		s.truncate(limit / 2)
	}
	return true
}

// moment is a Unix time in microseconds.
type moment int64

const never = moment(math.MaxInt64)

func (d During) unixMicros() (from, to moment) {
	if d.To.IsZero() {
		return moment(d.From.UnixMicro()), never
	}
	return moment(d.From.UnixMicro()), moment(d.To.UnixMicro())
}

// span is a set of request periods for which a node ranks the same: moving the start or end within these
// bounds does not cross the start or end of any booking.
type span struct {
	fromAfter, fromBefore moment // fromAfter <= from < fromBefore
	toAfter, toBefore     moment // toAfter < to <= toBefore
}

func (s *span) contains(from, to moment) bool {
	return s.fromAfter <= from && from < s.fromBefore && s.toAfter < to && to <= s.toBefore
}

// spanAround returns the widest span of n that contains the period [from, to).
func spanAround(n *Node, from, to moment) span {
	s := span{math.MinInt64, never, math.MinInt64, never}
	for at := range n.bookingBoundaries() {
		at := moment(at.UnixMicro())
		if at <= from {
			s.fromAfter = max(s.fromAfter, at)
		} else {
			s.fromBefore = min(s.fromBefore, at)
		}
		if at < to {
			s.toAfter = max(s.toAfter, at)
		} else {
			s.toBefore = min(s.toBefore, at)
		}
	}
	return s
}

// bookingBoundaries yields the start and end times of all bookings on the node.
func (n *Node) bookingBoundaries() iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		yieldBounds := func(h *Held) bool {
			return yield(h.During.From) && (h.During.To.IsZero() || yield(h.During.To))
		}
		for i := range n.Holds {
			if !yieldBounds(&n.Holds[i].Held) {
				return
			}
		}
		for i := range n.Claims {
			if !yieldBounds(&n.Claims[i].Held) {
				return
			}
		}
		for i := range n.Atoms {
			for j := range n.Atoms[i].Held {
				if !yieldBounds(&n.Atoms[i].Held[j]) {
					return
				}
			}
		}
	}
}
