package placement

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strings"
)

// DefaultTopN is the default number of top-ranked nodes from which one is chosen at random.
const DefaultTopN = 5

// Shortlisted is the minimum size of the shortlist, the best candidates that are fully evaluated first. The
// actual size is max(Shortlisted, 8*TopN).
const Shortlisted = 48

// Options configures [Plan].
type Options struct {
	Plugins []Plugin           `json:"-"`
	Weights map[string]float64 `json:"weights,omitempty"` // by scorer; see [Scorer]
	TopN    int                `json:"topN,omitempty"`    // defaults to [DefaultTopN]
	Seed    uint64             `json:"seed,omitempty"`    // seeds the random choice among the top nodes
	Cached  map[string]bool    `json:"cached,omitempty"`  // nodes that have all the request's images cached
	Avoid   map[string]string  `json:"avoid,omitempty"`   // nodes to exclude, with the reason
	Full    bool               `json:"full,omitempty"`    // evaluate every node instead of a shortlist
	Surveys *Surveys           `json:"-"`                 // rankings cached from earlier plans; may be nil
}

// Result is the outcome of [Plan].
type Result struct {
	// Chosen holds the selected node, or all nodes of a gang. It is a subset of Ranked, and empty if the
	// request does not fit.
	Chosen []Ranked
	Ranked []Ranked // best first, ties by node id
	// Rejected lists the rejected nodes, sorted by ID. Unless a shortlist was used, every node is in Ranked
	// or Rejected.
	Rejected []Rejected
	Weights  map[string]float64 // effective weight of each scorer
	Planned  int                // number of nodes fully evaluated
	Nodes    int                // total number of nodes
	// Lacks describes the shortfall when some nodes fit but not enough for the gang. It is empty otherwise.
	Lacks string
}

// Ranked is a node that fits.
type Ranked struct {
	Node   string
	Peers  int // peers with the same value of the [Request.Apart] label; fewer peers outrank any score
	Total  float64
	Scores map[string]float64 // by scorer, unweighted
	Atoms  []Atom             // devices that would be booked
}

// Rejected describes why a node does not fit.
type Rejected struct {
	Node   string
	Filter string // ID of the filter, or of the plugin or scorer that returned an invalid result
	Reason string // short, and stable for the same input
	Detail string // additional information for the user, such as free amounts
}

// Plan chooses the node, or the gang of nodes, for a request.
func Plan(request Request, nodes []*Node, options Options) Result {
	p := newPlanner(request, nodes, options)
	if p.canShortlist() {
		if result, found := p.planShortlist(nodes); found {
			return result
		}
	}
	result := Result{Nodes: len(nodes)}
	for _, node := range nodes {
		p.addEvaluation(&result, node)
	}
	p.chooseNodes(&result, nodes)
	return result
}

// compare orders nodes best first.
func (r Ranked) compare(other Ranked) int {
	return cmp.Or(cmp.Compare(r.Peers, other.Peers), cmp.Compare(other.Total, r.Total), strings.Compare(r.Node, other.Node))
}

func (p *planner) chooseNodes(result *Result, nodes []*Node) {
	slices.SortFunc(result.Rejected, func(a, b Rejected) int { return strings.Compare(a.Node, b.Node) })
	slices.SortFunc(result.Ranked, Ranked.compare)
	result.Weights = p.weights()
	if p.request.Gang != nil {
		p.chooseGang(result, nodes)
		return
	}
	best := result.Ranked[:min(p.topN, len(result.Ranked))]
	for i, r := range best {
		if r.Peers > best[0].Peers {
			best = best[:i]
			break
		}
	}
	if len(best) > 0 {
		draw := rand.New(rand.NewPCG(p.seed, 0)) //nolint:gosec // must be reproducible
		result.Chosen = []Ranked{best[draw.IntN(len(best))]}
	}
}

// canShortlist reports whether the best nodes can be found without fully evaluating all of them. That
// requires built-in scorers only, and a request whose fit can mostly be decided by counting.
func (p *planner) canShortlist() bool {
	return !p.full && !p.pluginScores && p.request.Gang == nil &&
		!slices.ContainsFunc(p.request.Devices, func(d DeviceRequest) bool { return len(d.Selector) > 0 })
}

// candidate is a node with its preliminary rank, before full evaluation.
type candidate struct {
	node  *Node
	peers int
	total float64
}

// compare orders candidates best first. It is on the hot path, so it compares names only to break ties.
func (r *candidate) compare(other *candidate) int {
	switch {
	case r.peers != other.peers:
		return cmp.Compare(r.peers, other.peers)
	case r.total != other.total:
		return cmp.Compare(other.total, r.total)
	}
	return strings.Compare(r.node.ID, other.node.ID)
}

// planShortlist evaluates candidates, best first, until topN of them fit. It returns false if none fits; the
// caller then evaluates all nodes to collect their rejection reasons.
func (p *planner) planShortlist(nodes []*Node) (Result, bool) {
	result := Result{Nodes: len(nodes)}
	next := p.nextShortlist(nodes, nil)
	for len(next) > 0 && len(result.Ranked) < p.topN {
		for _, r := range next {
			p.addEvaluation(&result, r.node)
		}
		if len(result.Ranked) < p.topN {
			next = p.nextShortlist(nodes, &next[len(next)-1])
		}
	}
	p.chooseNodes(&result, nodes)
	return result, len(result.Chosen) > 0
}

// nextShortlist returns the best candidates that pass the built-in filters, in rank order. If after is not
// nil, it returns only candidates ranked below it.
func (p *planner) nextShortlist(nodes []*Node, after *candidate) []candidate {
	size := max(Shortlisted, 8*p.topN)
	if p.survey != nil && after == nil && p.peersByLabel == nil {
		return p.survey.shortlist(p, nodes, size)
	}
	return p.topCandidates(nodes, after, size, func(n *Node) bool { return p.excluded[n.ID] == "" && p.fits(n) })
}

// topCandidates scans all nodes and returns the best size candidates that fit. It discards the rest, because
// a second page is rarely needed.
func (p *planner) topCandidates(nodes []*Node, after *candidate, size int, fits func(*Node) bool) []candidate {
	top := make([]candidate, 0, size+1)
	for _, node := range nodes {
		r := candidate{node, p.peerCount(node), p.totalScore(node)}
		if after != nil && r.compare(after) <= 0 || len(top) == size && r.compare(&top[size-1]) > 0 {
			continue
		}
		if !fits(node) { // checked last, because it is more expensive than ranking
			continue
		}
		if top = insertSorted(top, r); len(top) > size {
			top = top[:size]
		}
	}
	return top
}

// insertSorted inserts r into the sorted slice top.
func insertSorted(top []candidate, r candidate) []candidate {
	at, _ := slices.BinarySearchFunc(top, r, func(a, b candidate) int { return a.compare(&b) })
	return slices.Insert(top, at, r)
}

// addEvaluation evaluates a node and appends it to result.Ranked or result.Rejected.
func (p *planner) addEvaluation(result *Result, node *Node) {
	result.Planned++
	ranked, rejected := p.evaluateNode(node)
	if rejected != nil {
		result.Rejected = append(result.Rejected, *rejected)
	} else {
		result.Ranked = append(result.Ranked, ranked)
	}
}
