package placement

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/docker/go-units"
)

// IDs of the built-in filters, in the order in which they run.
const (
	FilterExcluded     = "excluded"
	FilterLabels       = "labels"
	FilterCapabilities = "capabilities"
	FilterCordoned     = "cordoned"
	FilterClaims       = "claims"
	FilterCapacity     = "capacity"
)

// IDs of the built-in scorers. Each returns a score between 0 and 1.
const (
	ScoreBinpack     = "binpack"      // how full the node will be
	ScoreSpread      = "spread"       // favours the nodes that will be emptiest after the placement
	ScoreImageCached = "image-cached" // 1 if the node has all the request's images cached
)

// DefaultWeights returns the default weights of the built-in scorers.
func DefaultWeights() map[string]float64 {
	return map[string]float64{ScoreBinpack: 1, ScoreSpread: 0, ScoreImageCached: 0.5}
}

// planner holds the state of one call to Plan.
type planner struct {
	request      Request
	plugins      []Plugin
	scorers      []scorer // sorted by ID
	pluginScores bool
	topN         int
	seed         uint64
	full         bool
	overcommits  bool // assumed amounts do not count against a node's capacity
	cached       map[string]bool

	survey       *cachedRanking    // node ranking reused from similar placement requests; may be nil
	excluded     map[string]string // excluded nodes, with the reason
	labels       []requiredLabel
	peersByLabel map[string]int // number of existing replicas for each value of the label named by Request.Apart
	counted      *Node          // the node that deviceCounts describes
	deviceCounts []deviceCount
	devices      []DeviceRequest // in allocation order: requests with the most specific selector come first
}

// requiredLabel is a label that a node must have, with a precomputed rejection reason.
type requiredLabel struct{ key, value, reason string }

// scorer is a weighted criterion for ranking nodes. Its score function receives a node and that node's
// precomputed utilisation (fullness).
type scorer struct {
	id     string
	weight float64
	score  func(n *Node, fullness float64) float64
}

func newPlanner(request Request, nodes []*Node, options Options) *planner {
	p := &planner{
		request: request, topN: options.TopN, seed: options.Seed, full: options.Full, cached: options.Cached,
		excluded: map[string]string{},
	}
	if p.topN <= 0 {
		p.topN = DefaultTopN
	}
	for _, plugin := range options.Plugins {
		if plugin.hooks != nil {
			p.plugins = append(p.plugins, plugin)
		}
	}
	for _, node := range request.Peers {
		p.excluded[node] = "already has the module"
	}
	for _, node := range request.ExcludeNodes {
		p.excluded[node] = "in the exclude list"
	}
	maps.Copy(p.excluded, options.Avoid)
	for _, key := range slices.Sorted(maps.Keys(request.NodeLabels)) {
		value := request.NodeLabels[key]
		p.labels = append(p.labels, requiredLabel{key, value, "not " + key + "=" + value})
	}
	if request.Apart != "" && len(request.Peers) > 0 {
		p.peersByLabel = map[string]int{}
		for _, node := range nodes {
			if slices.Contains(request.Peers, node.ID) {
				p.peersByLabel[node.Labels[request.Apart]]++
			}
		}
	}
	p.devices = slices.Clone(request.Devices)
	slices.SortStableFunc(p.devices, func(a, b DeviceRequest) int { return cmp.Compare(len(b.Selector), len(a.Selector)) })
	p.initScorers(options.Weights)
	// Use cached node rankings only for long node lists; short lists are cheap to scan. A request that lists
	// container images cannot use the cache. Its ranking depends on which nodes have pulled the images, and a
	// pull does not update the cache.
	if options.Surveys != nil && p.canShortlistNodes() && len(nodes) > Shortlisted && len(request.Images) == 0 {
		p.survey = options.Surveys.rankingForRequest(request, p.scorerWeights())
	}
	return p
}

// initScorers collects the scorers and their weights. A plugin's scorer replaces a built-in one with the same
// ID.
func (p *planner) initScorers(weights map[string]float64) {
	all := map[string]scorer{
		ScoreBinpack: {score: func(_ *Node, fullness float64) float64 { return fullness }},
		ScoreSpread:  {score: func(_ *Node, fullness float64) float64 { return 1 - fullness }},
	}
	if len(p.request.Images) > 0 {
		all[ScoreImageCached] = scorer{score: func(n *Node, _ float64) float64 {
			if p.cached[n.ID] {
				return 1
			}
			return 0
		}}
	}
	defaults := DefaultWeights()
	for id, s := range all {
		s.weight = defaults[id]
		all[id] = s
	}
	for _, plugin := range p.plugins {
		for _, hook := range plugin.hooks.Scorers {
			p.pluginScores = true
			s := scorer{weight: 1, score: func(n *Node, _ float64) float64 { return hook.Score(p.request.clone(), View(n)) }}
			if hook.Weight != nil {
				s.weight = *hook.Weight
			}
			all[hook.ID] = s
		}
	}
	for _, id := range slices.Sorted(maps.Keys(all)) {
		s := all[id]
		s.id = id
		if weight, ok := weights[id]; ok {
			s.weight = weight
		}
		p.scorers = append(p.scorers, s)
	}
}

func (p *planner) scorerWeights() map[string]float64 {
	weights := make(map[string]float64, len(p.scorers))
	for _, s := range p.scorers {
		weights[s.id] = s.weight
	}
	return weights
}

// replicasInSpreadGroup counts the module's existing replicas in the same group as n, for example the same
// zone. Request.Apart names the node label that defines the groups.
func (p *planner) replicasInSpreadGroup(n *Node) int {
	if p.peersByLabel == nil {
		return 0
	}
	return p.peersByLabel[n.Labels[p.request.Apart]]
}

// totalScore returns the weighted sum of a node's scores. The scorers always run in the same order, so that
// floating-point rounding is reproducible.
func (p *planner) totalScore(n *Node) (total float64) {
	fullness := p.utilisationAfterPlacement(n)
	for _, s := range p.scorers {
		total += s.weight * s.score(n, fullness)
	}
	return total
}

// utilisationAfterPlacement returns how full n would be, from 0 to 1, if the request were placed on it. The
// result is the average utilisation of CPU, memory, disk and each requested device class at the request's
// start time. Capacities that the node does not report are left out.
func (p *planner) utilisationAfterPlacement(n *Node) float64 {
	sum, parts := 0.0, 0.0
	amounts := n.usageAt(p.request.During.From).Plus(p.request.Resources).toArray()
	for i, total := range n.Total.toArray() {
		if total > 0 {
			sum, parts = sum+min(1, float64(amounts[i])/float64(total)), parts+1
		}
	}
	for i, count := range p.countDevices(n) {
		if count.all > 0 {
			sum, parts = sum+float64(count.all-count.free+p.request.Devices[i].Count)/float64(count.all), parts+1
		}
	}
	if parts == 0 {
		return 0
	}
	return sum / parts
}

// evaluateNode runs all filters, pickers and scorers on a node.
func (p *planner) evaluateNode(n *Node) (Ranked, *Rejected) {
	if filter, reason := p.runBuiltInFilters(n); filter != "" {
		return Ranked{}, &Rejected{Node: n.ID, Filter: filter, Reason: reason, Detail: p.rejectionDetail(n, filter)}
	}
	for _, plugin := range p.plugins {
		for _, hook := range plugin.hooks.Filters {
			reason, panicked := callPlugin(func() string { return hook.Filter(p.request.clone(), View(n)) })
			if panicked != "" {
				return Ranked{}, &Rejected{Node: n.ID, Filter: plugin.ID(), Reason: hook.ID + " panicked", Detail: panicked}
			}
			if reason != "" {
				return Ranked{}, &Rejected{Node: n.ID, Filter: hook.ID, Reason: reason}
			}
		}
	}
	ranked := Ranked{Node: n.ID, Peers: p.replicasInSpreadGroup(n), Scores: make(map[string]float64, len(p.scorers))}
	var rejected *Rejected
	if ranked.Atoms, rejected = p.pickDevices(n); rejected != nil {
		return Ranked{}, rejected
	}
	fullness := p.utilisationAfterPlacement(n)
	for _, s := range p.scorers {
		score, panicked := callPlugin(func() float64 { return s.score(n, fullness) })
		if panicked != "" {
			return Ranked{}, &Rejected{Node: n.ID, Filter: s.id, Reason: "panicked", Detail: panicked}
		}
		if math.IsNaN(score) || math.IsInf(score, 0) {
			return Ranked{}, &Rejected{Node: n.ID, Filter: s.id, Reason: fmt.Sprintf("invalid score %v", score)}
		}
		ranked.Scores[s.id] = score
		ranked.Total += s.weight * score
	}
	return ranked, nil
}

// callPlugin runs a plugin hook. If the hook panics, it returns the panic message.
func callPlugin[T any](call func() T) (result T, panicMessage string) {
	defer func() {
		if r := recover(); r != nil {
			panicMessage = fmt.Sprint(r)
		}
	}()
	return call(), ""
}

// runBuiltInFilters returns the first built-in filter that rejects n, if any. To stay fast, it checks only
// that n has enough devices; the specific devices are chosen later.
func (p *planner) runBuiltInFilters(n *Node) (filter, reason string) {
	if reason := p.excluded[n.ID]; reason != "" {
		return FilterExcluded, reason
	}
	return p.checkRequirements(n)
}

// requestFitsNode reports whether n meets the placement request's requirements. It ignores plugin filters and
// the list of excluded nodes.
func (p *planner) requestFitsNode(n *Node) bool {
	filter, _ := p.checkRequirements(n)
	return filter == ""
}

// checkRequirements returns the first built-in filter that rejects n, and the reason. Both are empty if n
// passes. It does not check the request's list of excluded nodes.
func (p *planner) checkRequirements(n *Node) (filter, reason string) {
	r := &p.request
	for _, label := range p.labels {
		if value, ok := n.Labels[label.key]; !ok || value != label.value {
			return FilterLabels, label.reason
		}
	}
	for _, capability := range r.Capabilities {
		if !slices.Contains(n.Capabilities, capability) {
			return FilterCapabilities, "no " + capability
		}
	}
	if len(r.Platforms) > 0 && !slices.Contains(r.Platforms, n.Platform) {
		return FilterCapabilities, "not built for " + n.Platform
	}
	if n.Closed != "" {
		return FilterCordoned, n.Closed
	}
	for i := range n.Claims {
		if len(r.Claims) == 0 {
			break
		}
		if claim := &n.Claims[i]; slices.Contains(r.Claims, claim.Name) && claim.During.Overlaps(r.During) {
			return FilterClaims, claim.Name + " held by " + claim.By
		}
	}
	if reason := p.describeCapacityShortage(n); reason != "" {
		return FilterCapacity, reason
	}
	return "", ""
}

// describeCapacityShortage returns the reason why n has no room for the request, or "" if it has.
func (p *planner) describeCapacityShortage(n *Node) string {
	r := &p.request
	holds := n.possiblyOverlappingBookings(r.During)
	for i := range holds {
		if h := &holds[i]; (h.Whole || r.WholeNode) && h.During.Overlaps(r.During) {
			return "held by " + h.By
		}
	}
	if r.WholeNode {
		for _, claim := range n.Claims {
			if claim.During.Overlaps(r.During) {
				return "held by " + claim.By
			}
		}
		for _, a := range n.Atoms {
			if by := a.holderDuring(r.During); by != "" {
				return "held by " + by
			}
		}
		if n.Used != (Amounts{}) {
			return "in use"
		}
	}
	if resource := r.Resources.firstInsufficientResource(n.usageUpperBound(r.During), n.Total); resource != "" {
		wanted, held := p.amountsToFit(n)
		if resource = wanted.firstInsufficientResource(held, n.Total); resource != "" {
			return "not enough " + resource
		}
	}
	for i, count := range p.countDevices(n) {
		if d := &r.Devices[i]; count.free < d.Count {
			return p.describeDeviceShortage(n, d, count)
		}
	}
	return ""
}

// rejectionDetail describes the free and requested amounts behind a capacity rejection.
func (p *planner) rejectionDetail(n *Node, filter string) string {
	if !p.full || filter != FilterCapacity {
		return ""
	}
	wanted, used := p.amountsToFit(n)
	held, wants := used.toArray(), wanted.toArray()
	var parts []string
	for i, total := range n.Total.toArray() {
		if wants[i] == 0 || total == 0 {
			continue
		}
		text := func(amount int64) string { return units.BytesSize(float64(amount)) }
		if resourceNames[i] == "cpu" {
			text = func(thousandths int64) string { return fmt.Sprintf("%.4g", float64(thousandths)/1000) }
		}
		parts = append(parts, fmt.Sprintf("%s: %s of %s free, %s wanted", resourceNames[i], text(total-held[i]), text(total), text(wants[i])))
	}
	return strings.Join(parts, "; ")
}
