package placement

import (
	"encoding/json"
	"iter"
	"math"
	"slices"
	"sync"
	"time"
)

// Surveys is a cache of node rankings. When a placement request resembles an earlier one, only the nodes that
// have changed since are ranked again.
//
// The cache detects changes by comparing pointers, so callers must replace a [Node] instead of modifying it.
// It compares booking times at microsecond precision, as the database does. The zero value is ready to use
// and safe for concurrent use.
type Surveys struct {
	mu     sync.Mutex
	recent []*cachedRanking // most recently used first
}

// Forget clears the cache. Call it after reloading all nodes, so that the old ones can be garbage collected.
func (s *Surveys) Forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recent = nil
}

// maxCachedRankings limits the number of cached rankings. Each uses about 50 bytes per node, excluding the nodes
// themselves.
const maxCachedRankings = 16

// cachedRanking lists nodes from best to worst for a placement request. Similar requests share one ranking:
// the cache key ignores the requester, reservation period, existing replicas and excluded nodes.
type cachedRanking struct {
	key string

	mu      sync.Mutex
	entries []rankingEntry // entries[i] is for the i-th node passed to Plan
	// top lists the highest-ranked nodes that fit the request, best first. If truncated is true, the list
	// omits the nodes that rank below cutoff.
	top       []candidateNode
	truncated bool
	cutoff    candidateNode
}

// rankingEntry records when a node's cached rank can be reused. The node must be unchanged, and the requested
// reservation period must be one that the valid field allows.
type rankingEntry struct {
	node  *Node
	valid rankValidity
}

// rankingForRequest returns the cached node ranking for an equivalent placement request. On a cache miss, it
// stores and returns an empty ranking.
func (s *Surveys) rankingForRequest(r Request, weights map[string]float64) *cachedRanking {
	r.Tenant, r.Project, r.Reservation, r.Module, r.Node, r.Priority = "", "", "", "", "", 0
	r.During, r.Apart, r.Peers, r.ExcludeNodes = During{}, "", nil, nil
	text, err := json.Marshal(struct {
		Request Request
		Weights map[string]float64
	}{r, weights})
	if err != nil { // a NaN or infinite weight cannot be encoded as a cache key, so skip the cache
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	key := string(text)
	at := slices.IndexFunc(s.recent, func(cached *cachedRanking) bool { return cached.key == key })
	found := &cachedRanking{key: key}
	if at >= 0 {
		found = s.recent[at]
		s.recent = slices.Delete(s.recent, at, at+1)
	}
	s.recent = slices.Insert(s.recent, 0, found)
	if len(s.recent) > maxCachedRankings {
		s.recent = slices.Delete(s.recent, maxCachedRankings, len(s.recent))
	}
	return found
}

// spareFactor sizes the cached node ranking: if the scheduler needs n candidates, the cache holds
// n*spareFactor nodes. The spare nodes replace those that fill up, so the ranking rarely needs rebuilding.
const spareFactor = 4

// topNodes returns at most maxCount top-ranked nodes, skipping nodes that the request excludes.
func (s *cachedRanking) topNodes(p *planner, nodes []*Node, maxCount int) []candidateNode {
	s.mu.Lock()
	defer s.mu.Unlock()
	top := make([]candidateNode, 0, maxCount)
	fillTop := func() bool {
		top = top[:0]
		for _, r := range s.top {
			if len(top) < maxCount && p.excluded[r.node.ID] == "" {
				top = append(top, r)
			}
		}
		return len(top) == maxCount || !s.truncated
	}
	if !s.rerankChangedNodes(p, nodes) || !fillTop() {
		s.rebuild(p, nodes, spareFactor*maxCount+len(p.excluded))
		fillTop()
	}
	return top
}

// rebuild ranks all nodes from scratch.
func (s *cachedRanking) rebuild(p *planner, nodes []*Node, keep int) {
	from, to := p.request.During.unixMicros()
	s.entries = slices.Grow(s.entries[:0], len(nodes))
	for _, n := range nodes {
		s.entries = append(s.entries, rankingEntry{n, rankValidityAround(n, from, to)})
	}
	s.top = p.topCandidates(nodes, nil, keep, p.requestFitsNode)
	s.truncate(keep)
}

// truncate shortens the ranking to at most maxCount entries.
func (s *cachedRanking) truncate(maxCount int) {
	if s.truncated = len(s.top) >= maxCount; s.truncated {
		s.top = s.top[:maxCount]
		s.cutoff = s.top[maxCount-1]
	}
}

// rerankChangedNodes recomputes the stale entries of the cached node ranking. An entry is stale if its node
// has changed or the entry does not cover the requested time period. The result is false if nodes were added,
// removed or reordered, which makes the whole cache unusable.
func (s *cachedRanking) rerankChangedNodes(p *planner, nodes []*Node) bool {
	if len(s.entries) != len(nodes) {
		return false
	}
	from, to := p.request.During.unixMicros()
	for i, n := range nodes {
		m := &s.entries[i]
		if m.node == n && m.valid.isValidForPeriod(from, to) {
			continue
		}
		if m.node.ID != n.ID {
			return false
		}
		s.top = slices.DeleteFunc(s.top, func(r candidateNode) bool { return r.node == m.node })
		*m = rankingEntry{n, rankValidityAround(n, from, to)}
		r := candidateNode{node: n, total: p.totalScore(n)}
		if (s.truncated && r.compare(&s.cutoff) > 0) || !p.requestFitsNode(n) {
			continue
		}
		s.top = insertSorted(s.top, r)
	}
	if limit := 2 * spareFactor * max(Shortlisted, 8*p.topN); len(s.top) > limit {
		s.truncate(limit / 2)
	}
	return true
}

// unixMicro is a Unix time in microseconds.
type unixMicro int64

const never = unixMicro(math.MaxInt64)

func (d During) unixMicros() (from, to unixMicro) {
	if d.To.IsZero() {
		return unixMicro(d.From.UnixMicro()), never
	}
	return unixMicro(d.From.UnixMicro()), unixMicro(d.To.UnixMicro())
}

// rankValidity bounds the reservation periods for which a node's cached rank is valid.
//
// A node's rank depends on which of its existing reservations overlap the requested period. All periods
// within these bounds overlap the same reservations, and so give the same rank.
type rankValidity struct {
	fromAfter, fromBefore unixMicro // the rank is valid if the requested reservation starts in [fromAfter, fromBefore)
	toAfter, toBefore     unixMicro // bounds on the end of the requested reservation period: toAfter < end <= toBefore
}

func (s *rankValidity) isValidForPeriod(from, to unixMicro) bool {
	return s.fromAfter <= from && from < s.fromBefore && s.toAfter < to && to <= s.toBefore
}

// rankValidityAround returns how far the reservation period [from, to) can shift without changing node n's
// rank. A later request within those limits can reuse the cached rank.
//
// A node's free capacity changes only when a booking starts or ends. So each end of the period can move in
// either direction as far as the nearest such time.
func rankValidityAround(n *Node, from, to unixMicro) rankValidity {
	s := rankValidity{math.MinInt64, never, math.MinInt64, never}
	for at := range n.bookingBoundaries() {
		at := unixMicro(at.UnixMicro())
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
