package placement

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strings"
)

// DefaultTopN is the default number of top-ranked nodes from which one is chosen at random.
const DefaultTopN = 5

// Shortlisted is the minimum number of nodes on the shortlist that [Plan] tries first. The shortlist holds
// the max(Shortlisted, 8*TopN) top-scoring nodes. It avoids running expensive plugin filters and device
// selection on every node.
const Shortlisted = 48

// Options configures [Plan].
type Options struct {
	Plugins []Plugin           `json:"-"`
	Weights map[string]float64 `json:"weights,omitempty"` // weight overrides, keyed by [Scorer] ID
	TopN    int                `json:"topN,omitempty"`    // defaults to [DefaultTopN]
	Seed    uint64             `json:"seed,omitempty"`    // seeds the random choice among the top nodes
	Cached  map[string]bool    `json:"cached,omitempty"`  // nodes that have all the request's images cached
	Avoid   map[string]string  `json:"avoid,omitempty"`   // nodes to exclude, with the reason
	Full    bool               `json:"full,omitempty"`    // evaluate every node instead of only the top-scoring ones
	Surveys *Surveys           `json:"-"`                 // node rankings cached by earlier calls to Plan; may be nil
}

// Result is the outcome of [Plan].
type Result struct {
	// Chosen holds the selected node, or all selected nodes of a multi-node request. It is a subset of
	// Ranked, and empty if the request does not fit.
	Chosen []Ranked
	Ranked []Ranked // nodes that fit, best first; ties are ordered by node ID
	// Rejected lists the nodes that were evaluated and do not fit, sorted by ID. If Plan evaluated only the
	// top-scoring nodes, the others are in neither Ranked nor Rejected.
	Rejected []Rejected
	Weights  map[string]float64 // effective weight of each scorer
	Planned  int                // number of nodes fully evaluated
	Nodes    int                // total number of nodes
	// Lacks describes the shortfall, such as "2 of 4 nodes fit", when a multi-node request finds too few
	// suitable nodes. It is empty if no node fits at all.
	Lacks string
}

// Ranked is a node that satisfies the request, with its scores.
type Ranked struct {
	Node   string
	Peers  int // replicas in this node's group (nodes with the same [Request.Apart] label value); nodes rank by fewest Peers, then by Total
	Total  float64
	Scores map[string]float64 // unweighted scores, keyed by [Scorer] ID
	Atoms  []Atom             // devices that would be booked
}

// Rejected describes why a node does not fit.
type Rejected struct {
	Node   string
	Filter string // ID of the filter that rejected the node, or of the plugin or scorer that returned an invalid result for it
	Reason string // short description of why the node was rejected; the same input always gives the same text
	Detail string // additional information for the user, such as how much CPU or memory the node has free
}

// Plan chooses the best node for a request, or several nodes if request.Gang is set.
func Plan(request Request, nodes []*Node, options Options) Result {
	result := newPlanner(request, nodes, options).plan(nodes)
	if mayFitOvercommitted(request, nodes, result) {
		return newOvercommittingPlanner(request, nodes, options).plan(nodes)
	}
	return result
}

func (p *planner) plan(nodes []*Node) Result {
	if p.canShortlistNodes() {
		if result, found := p.chooseFromShortlist(nodes); found {
			return result
		}
	}
	result := Result{Nodes: len(nodes)}
	for _, node := range nodes {
		p.evaluateNodeInto(&result, node)
	}
	p.chooseFromRankedNodes(&result, nodes)
	return result
}

// compare orders nodes best first.
func (r Ranked) compare(other Ranked) int {
	return cmp.Or(cmp.Compare(r.Peers, other.Peers), cmp.Compare(other.Total, r.Total), strings.Compare(r.Node, other.Node))
}

func (p *planner) chooseFromRankedNodes(result *Result, nodes []*Node) {
	slices.SortFunc(result.Rejected, func(a, b Rejected) int { return strings.Compare(a.Node, b.Node) })
	slices.SortFunc(result.Ranked, Ranked.compare)
	result.Weights = p.scorerWeights()
	if p.request.Gang != nil {
		p.chooseGangNodes(result, nodes)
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

// canShortlistNodes reports whether the planner may evaluate only the top-scoring nodes instead of all nodes.
// Options.Full and scoring plugins rule this out. So do requests for several nodes, and requests that select
// devices by attribute.
func (p *planner) canShortlistNodes() bool {
	return !p.full && !p.pluginScores && p.request.Gang == nil &&
		!slices.ContainsFunc(p.request.Devices, func(d DeviceRequest) bool { return len(d.Selector) > 0 })
}

// candidateNode is a node with a preliminary score, which is used to select the nodes worth evaluating in
// full.
type candidateNode struct {
	node  *Node
	peers int
	total float64
}

// compare orders candidate nodes best first: by fewest replicas in the node's group (see [Ranked.Peers]),
// then by highest score, then by name. For speed, the name comparison runs only if the other two are equal.
func (r *candidateNode) compare(other *candidateNode) int {
	switch {
	case r.peers != other.peers:
		return cmp.Compare(r.peers, other.peers)
	case r.total != other.total:
		return cmp.Compare(other.total, r.total)
	}
	return strings.Compare(r.node.ID, other.node.ID)
}

// chooseFromShortlist evaluates nodes in ranked order, and stops once p.topN of them satisfy the placement
// request. It returns false if no node does. The caller then evaluates every node to find out why.
func (p *planner) chooseFromShortlist(nodes []*Node) (Result, bool) {
	result := Result{Nodes: len(nodes)}
	next := p.nextShortlist(nodes, nil)
	for len(next) > 0 && len(result.Ranked) < p.topN {
		for _, r := range next {
			p.evaluateNodeInto(&result, r.node)
		}
		if len(result.Ranked) < p.topN {
			next = p.nextShortlist(nodes, &next[len(next)-1])
		}
	}
	p.chooseFromRankedNodes(&result, nodes)
	return result, len(result.Chosen) > 0
}

// nextShortlist returns the best nodes that pass the built-in filters, in rank order. If lastSeen is not nil,
// it returns only nodes ranked below lastSeen.
func (p *planner) nextShortlist(nodes []*Node, lastSeen *candidateNode) []candidateNode {
	size := max(Shortlisted, 8*p.topN)
	if p.survey != nil && lastSeen == nil && p.peersByLabel == nil {
		return p.survey.topNodes(p, nodes, size)
	}
	return p.topCandidates(nodes, lastSeen, size, func(n *Node) bool { return p.excluded[n.ID] == "" && p.requestFitsNode(n) })
}

// topCandidates returns the maxCount best-ranked nodes for which fits returns true. To get the next page,
// pass the last result as lastSeen; pass nil for the first page. Paging avoids sorting all nodes, since the
// first page is usually enough.
func (p *planner) topCandidates(nodes []*Node, lastSeen *candidateNode, maxCount int, fits func(*Node) bool) []candidateNode {
	top := make([]candidateNode, 0, maxCount+1)
	for _, node := range nodes {
		r := candidateNode{node, p.replicasInSpreadGroup(node), p.totalScore(node)}
		if (lastSeen != nil && r.compare(lastSeen) <= 0) || (len(top) == maxCount && r.compare(&top[maxCount-1]) > 0) {
			continue
		}
		if !fits(node) { // checked last, because it is more expensive than ranking
			continue
		}
		if top = insertSorted(top, r); len(top) > maxCount {
			top = top[:maxCount]
		}
	}
	return top
}

// insertSorted inserts r into a sorted slice, keeping it in rank order.
func insertSorted(top []candidateNode, r candidateNode) []candidateNode {
	at, _ := slices.BinarySearchFunc(top, r, func(a, b candidateNode) int { return a.compare(&b) })
	return slices.Insert(top, at, r)
}

// evaluateNodeInto evaluates a node and appends it to result.Ranked or result.Rejected.
func (p *planner) evaluateNodeInto(result *Result, node *Node) {
	result.Planned++
	ranked, rejected := p.evaluateNode(node)
	if rejected != nil {
		result.Rejected = append(result.Rejected, *rejected)
	} else {
		result.Ranked = append(result.Ranked, ranked)
	}
}
