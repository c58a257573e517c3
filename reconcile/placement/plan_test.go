package placement_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/placement"
)

const gib = 1 << 30

// now is the start time of test requests. fromNow is the open-ended period that starts then.
var (
	now     = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)
	fromNow = placement.During{From: now}
)

// newNode returns a node with 8 cores and 16 GiB. editNode may be nil.
func newNode(id string, editNode func(*placement.Node)) *placement.Node {
	n := &placement.Node{ID: id, Labels: map[string]string{}, Platform: "linux/amd64", Total: placement.Amounts{CPU: 8000, Memory: 16 * gib}}
	if editNode != nil {
		editNode(n)
	}
	return n
}

func newNodes(n int) []*placement.Node {
	out := make([]*placement.Node, n)
	for i := range out {
		out[i] = newNode(fmt.Sprintf("n%04d", i), nil)
	}
	return out
}

func withLabel(key, value string) func(*placement.Node) {
	return func(n *placement.Node) { n.Labels[key] = value }
}

// withGPUs adds GPUs that are linked in pairs and numbered from firstID.
func withGPUs(count int, firstID int64) func(*placement.Node) {
	return func(n *placement.Node) {
		for i := range count {
			name := func(i int) string { return fmt.Sprintf("/dev/gpu%d", i) }
			n.Atoms = append(n.Atoms, placement.Atom{
				ID: firstID + int64(i), Class: "gpu", Name: name(i), Links: map[string][]string{"nvlink": {name(i ^ 1)}},
				Attributes: map[string]string{"slot": fmt.Sprint(i)},
			})
		}
	}
}

func newRequest(change func(*placement.Request)) placement.Request {
	r := placement.Request{Pool: "default", Reservation: "r1", During: fromNow, Resources: placement.Amounts{CPU: 1000, Memory: gib}}
	if change != nil {
		change(&r)
	}
	return r
}

func nodeIDs(ranked []placement.Ranked) []string {
	out := make([]string, len(ranked))
	for i, r := range ranked {
		out[i] = r.Node
	}
	return out
}

// nodeRejectionReason returns why the scheduler rejected node, as "filter: reason".
func nodeRejectionReason(t *testing.T, r placement.Result, node string) string {
	t.Helper()
	for _, rejected := range r.Rejected {
		if rejected.Node == node {
			return rejected.Filter + ": " + rejected.Reason
		}
	}
	t.Errorf("%s was not rejected: %+v", node, r)
	return ""
}

func expectEqual[T any](t *testing.T, name string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %v, want %v", name, got, want)
	}
}

func filterPlugin(id string, fn func(placement.Request, placement.NodeView) string) placement.Plugin {
	return placement.Define(placement.Hooks{ID: id + "-plugin", Filters: []placement.Filter{{ID: id, Filter: fn}}})
}

func scorerPlugin(id string, weight *float64, score func(placement.NodeView) float64) placement.Plugin {
	return placement.Define(placement.Hooks{ID: id + "-plugin", Scorers: []placement.Scorer{{
		ID: id, Weight: weight, Score: func(_ placement.Request, n placement.NodeView) float64 { return score(n) },
	}}})
}

func planEvaluatingAllNodes(r placement.Request, nodes []*placement.Node, plugins ...placement.Plugin) placement.Result {
	return placement.Plan(r, nodes, placement.Options{Plugins: plugins, Full: true})
}

// detailedRequest returns a request with most fields set.
func detailedRequest() placement.Request {
	return placement.Request{
		Tenant: "acme", Pool: "edge", Project: "shop", Reservation: "r7", Module: "web",
		Devices:   []placement.DeviceRequest{{Class: "gpu", Count: 1, Selector: map[string]string{"slot": "0"}, Topology: "nvlink-all", Sharing: ""}},
		Resources: placement.Amounts{CPU: 1, Memory: 2, Disk: 3}, Claims: []string{"port 80"}, Images: []string{"sha256:1"},
		Gang: &placement.Gang{Size: 1}, Topology: "rack", During: placement.During{From: now, To: now.Add(time.Hour)}, Priority: 4,
		ExcludeNodes: []string{"b"}, NodeLabels: map[string]string{"rack": "1"},
	}
}

func TestPluginsReceiveFullRequest(t *testing.T) {
	t.Parallel()
	var seen placement.Request
	nodes := []*placement.Node{newNode("a", func(n *placement.Node) { withLabel("rack", "1")(n); withGPUs(1, 1)(n) })}
	result := planEvaluatingAllNodes(detailedRequest(), nodes,
		filterPlugin("record", func(r placement.Request, _ placement.NodeView) string { seen = r; return "" }))
	expectEqual(t, "request", seen, detailedRequest())
	expectEqual(t, "chosen", nodeIDs(result.Chosen), []string{"a"})
}

func TestEndedHoldDoesNotBlockRequest(t *testing.T) {
	t.Parallel()
	full := placement.Hold{Held: placement.Held{
		By: "batch", During: placement.During{From: now.Add(-time.Hour), To: now.Add(time.Hour)},
	}, Amounts: placement.Amounts{CPU: 8000}}
	nodes := []*placement.Node{newNode("a", func(n *placement.Node) { n.Holds = []placement.Hold{full} })}
	expectEqual(t, "during the hold", nodeRejectionReason(t, planEvaluatingAllNodes(newRequest(nil), nodes), "a"), "capacity: not enough cpu")
	later := newRequest(func(r *placement.Request) { r.During.From = now.Add(time.Hour) })
	expectEqual(t, "after the hold", nodeIDs(planEvaluatingAllNodes(later, nodes).Chosen), []string{"a"})
}

func TestExcludedNodesAreNeverChosen(t *testing.T) {
	t.Parallel()
	r := newRequest(func(r *placement.Request) { r.ExcludeNodes = []string{"a"} })
	result := placement.Plan(r, []*placement.Node{newNode("a", nil)}, placement.Options{})
	expectEqual(t, "reason", nodeRejectionReason(t, result, "a"), "excluded: in the exclude list")
	expectEqual(t, "chosen", len(result.Chosen), 0)
}

func TestLabelsMatchExactlyBeforePluginsRun(t *testing.T) {
	t.Parallel()
	var seen []string
	nodes := []*placement.Node{
		newNode("good", withLabel("zone", "a")), newNode("missing", nil), newNode("other-case", withLabel("zone", "A")), newNode("longer", withLabel("zone", "ab")),
		newNode("other-key", withLabel("Zone", "a")),
	}
	result := planEvaluatingAllNodes(newRequest(func(r *placement.Request) { r.NodeLabels = map[string]string{"zone": "a"} }), nodes,
		filterPlugin("record", func(_ placement.Request, n placement.NodeView) string { seen = append(seen, n.ID()); return "" }))
	for _, node := range []string{"missing", "other-case", "longer", "other-key"} {
		expectEqual(t, node, nodeRejectionReason(t, result, node), "labels: not zone=a")
	}
	expectEqual(t, "nodes passed to the plugin", seen, []string{"good"})
}

func TestHooksRunInOrderUntilRejection(t *testing.T) {
	t.Parallel()
	var order []string
	note := func(name string) { order = append(order, name) }
	plugin := placement.Define(placement.Hooks{
		ID: "p",
		Filters: []placement.Filter{
			{ID: "first", Filter: func(placement.Request, placement.NodeView) string { note("first"); return "" }},
			{ID: "second", Filter: func(_ placement.Request, n placement.NodeView) string { note("second"); return n.Label("refuse") }},
			{ID: "third", Filter: func(placement.Request, placement.NodeView) string { note("third"); return "" }},
		},
		Scorers: []placement.Scorer{{ID: "score", Score: func(placement.Request, placement.NodeView) float64 { note("score"); return 0 }}},
		PreferAllocation: []placement.Picker{{Class: "gpu", Pick: func(placement.DeviceRequest, []placement.Atom, placement.NodeView) []placement.Atom {
			note("pick")
			return nil
		}}},
	})
	r := newRequest(func(r *placement.Request) { r.Devices = []placement.DeviceRequest{{Class: "gpu", Count: 1}} })
	planEvaluatingAllNodes(r, []*placement.Node{newNode("a", withGPUs(1, 1))}, plugin)
	expectEqual(t, "hooks for an accepted node", order, []string{"first", "second", "third", "pick", "score"})
	order = nil
	result := planEvaluatingAllNodes(r, []*placement.Node{newNode("a", func(n *placement.Node) { withGPUs(1, 1)(n); withLabel("refuse", "no")(n) })}, plugin)
	expectEqual(t, "hooks for a rejected node", order, []string{"first", "second"})
	expectEqual(t, "rejection", nodeRejectionReason(t, result, "a"), "second: no")

	order = nil
	for filter, mutate := range map[string]func(*placement.Node){
		"capabilities: no kvm": func(n *placement.Node) { n.Capabilities = nil },
		"cordoned: cordoned":   func(n *placement.Node) { n.Closed = "cordoned" },
		"claims: port 5432 held by postgres": func(n *placement.Node) {
			n.Claims = []placement.Claim{{"port 5432", placement.Held{By: "postgres", During: fromNow}}}
		},
		"capacity: not enough memory":         func(n *placement.Node) { n.Used.Memory = 16 * gib },
		"capacity: gpu held by trainer":       func(n *placement.Node) { n.Atoms[0].Held = []placement.Held{{By: "trainer", During: fromNow}} },
		"capabilities: not built for mips/le": func(n *placement.Node) { n.Platform = "mips/le" },
	} {
		node := newNode("a", func(n *placement.Node) { withGPUs(1, 1)(n); n.Capabilities = []string{"kvm"}; mutate(n) })
		strict := r
		strict.Capabilities, strict.Claims, strict.Platforms = []string{"kvm"}, []string{"port 5432"}, []string{"linux/amd64"}
		expectEqual(t, "rejection", nodeRejectionReason(t, planEvaluatingAllNodes(strict, []*placement.Node{node}, plugin), "a"), filter)
	}
	expectEqual(t, "hooks called after a built-in rejection", len(order), 0)
}

func TestUnschedulableSummarisesReasons(t *testing.T) {
	t.Parallel()
	nodes := newNodes(12)
	for i, n := range nodes {
		if i < 7 {
			withLabel("rack", "a")(n)
		} else {
			n.Claims = []placement.Claim{{"port 5432", placement.Held{By: "postgres", During: fromNow}}}
		}
	}
	r := newRequest(func(r *placement.Request) { r.Claims = []string{"port 5432"} })
	rack := filterPlugin("rack-a", func(_ placement.Request, n placement.NodeView) string {
		if n.Label("rack") == "a" {
			return "under repair"
		}
		return ""
	})
	result := placement.Plan(r, nodes, placement.Options{Plugins: []placement.Plugin{rack}})
	expectEqual(t, "message", result.Unschedulable(), "no node fits (12 nodes): 7 × rack-a: under repair, 5 × claims: port 5432 held by postgres")
	expectEqual(t, "one node",
		placement.Plan(r, nodes[11:], placement.Options{}).Unschedulable(), "no node fits (1 node): 1 × claims: port 5432 held by postgres")
	expectEqual(t, "no nodes", placement.Plan(r, nil, placement.Options{}).Unschedulable(), "no node fits (0 nodes)")
	for i, n := range nodes {
		n.Closed = "reason " + strings.Repeat("x", i)
	}
	if message := placement.Plan(r, nodes, placement.Options{}).Unschedulable(); !strings.HasSuffix(message, "7 × other reasons") {
		t.Errorf("message = %s, want it to end with 7 × other reasons", message)
	}
}

func TestEmptyPluginChangesNothing(t *testing.T) {
	t.Parallel()
	nodes := newNodes(20)
	expectEqual(t, "plan", planEvaluatingAllNodes(newRequest(nil), nodes, placement.Define(placement.Hooks{ID: "idle"})),
		planEvaluatingAllNodes(newRequest(nil), nodes))
}

func TestResultUsesFilterAndScorerIDs(t *testing.T) {
	t.Parallel()
	one := func(placement.Request, placement.NodeView) float64 { return 1 }
	refuses := func(node string) func(placement.Request, placement.NodeView) string {
		return func(_ placement.Request, n placement.NodeView) string {
			if n.ID() == node {
				return "no"
			}
			return ""
		}
	}
	result := planEvaluatingAllNodes(newRequest(nil), []*placement.Node{newNode("a", nil), newNode("b", nil), newNode("c", nil)}, placement.Define(placement.Hooks{
		ID:      "p",
		Filters: []placement.Filter{{ID: "p.a", Filter: refuses("a")}, {ID: "p.b", Filter: refuses("b")}},
		Scorers: []placement.Scorer{{ID: "p.x", Score: one}, {ID: "p.y", Score: one}, {ID: "p.z", Score: one}},
	}))
	expectEqual(t, "a", nodeRejectionReason(t, result, "a"), "p.a: no")
	expectEqual(t, "b", nodeRejectionReason(t, result, "b"), "p.b: no")
	expectEqual(t, "scores", slices.Sorted(maps.Keys(result.Ranked[0].Scores)), []string{"binpack", "p.x", "p.y", "p.z", "spread"})
}

func TestDefineCopiesHooks(t *testing.T) {
	t.Parallel()
	hooks := placement.Hooks{
		ID:               "p",
		Filters:          []placement.Filter{{ID: "pass", Filter: func(placement.Request, placement.NodeView) string { return "" }}},
		Scorers:          []placement.Scorer{{ID: "s", Weight: placement.Weight(2), Score: func(placement.Request, placement.NodeView) float64 { return 1 }}},
		PreferAllocation: []placement.Picker{{Class: "gpu", Pick: pickLastFree}},
	}
	plugin := placement.Define(hooks)
	nodes := []*placement.Node{newNode("a", withGPUs(3, 1))}
	before := planEvaluatingAllNodes(gpuRequest(1, ""), nodes, plugin)
	hooks.Filters[0] = placement.Filter{ID: "refuse", Filter: func(placement.Request, placement.NodeView) string { return "no" }}
	*hooks.Scorers[0].Weight = 100
	hooks.Scorers[0].ID = "other"
	hooks.PreferAllocation[0].Pick = pickNothing
	expectEqual(t, "plan after the hooks were altered", planEvaluatingAllNodes(gpuRequest(1, ""), nodes, plugin), before)
}

func TestHooksCannotMutateInputs(t *testing.T) {
	t.Parallel()
	mutate := func(r placement.Request, n placement.NodeView) {
		r.NodeLabels["rack"], r.Devices[0].Selector["slot"], r.Devices[0].Count, r.Gang.Size = "9", "9", 9, 9
		r.Claims[0], r.Images[0], r.ExcludeNodes[0] = "", "", "a"
		n.Labels()["rack"] = "9"
		for _, a := range n.Atoms("gpu") {
			a.Attributes["slot"], a.Links["nvlink"][0] = "9", "9"
		}
	}
	fresh := func() []*placement.Node {
		return []*placement.Node{newNode("a", func(n *placement.Node) { withLabel("rack", "1")(n); withGPUs(2, 1)(n); n.Capabilities = []string{"x"} })}
	}
	nodes, r := fresh(), detailedRequest()
	result := planEvaluatingAllNodes(r, nodes, placement.Define(placement.Hooks{
		ID: "mutator",
		Filters: []placement.Filter{{ID: "f", Filter: func(r placement.Request, n placement.NodeView) string {
			mutate(r, n)
			n.Capabilities()[0] = ""
			return ""
		}}},
		Scorers: []placement.Scorer{{ID: "s", Score: func(r placement.Request, n placement.NodeView) float64 { mutate(r, n); return 0 }}},
		PreferAllocation: []placement.Picker{{Class: "gpu", Pick: func(d placement.DeviceRequest, free []placement.Atom, _ placement.NodeView) []placement.Atom {
			d.Selector["slot"], free[0].Attributes["slot"], free[0].Name = "9", "9", "other"
			return free[:1]
		}}},
	}))
	expectEqual(t, "request", r, detailedRequest())
	expectEqual(t, "nodes", nodes, fresh())
	expectEqual(t, "booked", result.Chosen[0].Atoms[0].Name, "/dev/gpu0")
}

func TestPlanReplaysFromJSON(t *testing.T) {
	t.Parallel()
	type recorded struct {
		Request placement.Request
		Nodes   []*placement.Node
		Options placement.Options
	}
	original := recorded{detailedRequest(), newNodes(30), placement.Options{Seed: 7, Weights: map[string]float64{"spread": 1}}}
	for i, n := range original.Nodes {
		withLabel("rack", fmt.Sprint(i%3))(n)
		withGPUs(2, int64(10*i))(n)
	}
	text, err := json.Marshal(original)
	var decoded recorded
	if err == nil {
		err = json.Unmarshal(text, &decoded)
	}
	if err != nil {
		t.Fatal(err)
	}
	slices.Reverse(decoded.Nodes)
	expectEqual(t, "replay",
		placement.Plan(decoded.Request, decoded.Nodes, decoded.Options), placement.Plan(original.Request, original.Nodes, original.Options))
}

func TestPlanAppliesPluginFiltersAndScores(t *testing.T) {
	t.Parallel()
	nodes := []*placement.Node{
		newNode("a", nil), newNode("b", withLabel("power-tier", "low")), newNode("c", withLabel("power-tier", "draining")),
	}
	result := placement.Plan(newRequest(nil), nodes, placement.Options{Plugins: []placement.Plugin{powerTier}, Weights: map[string]float64{"spread": 2}})
	expectEqual(t, "ranked", nodeIDs(result.Ranked), []string{"b", "a"})
	best := result.Ranked[0]
	expectEqual(t, "score", best.Scores["power-tier.low"], 1)
	expectEqual(t, "total", best.Total, 1*best.Scores["binpack"]+0.5*1+2*best.Scores["spread"])
	expectEqual(t, "draining", nodeRejectionReason(t, result, "c"), "power-tier.no-drain: rack is draining")
	expectEqual(t, "all are ranked or rejected", len(result.Ranked)+len(result.Rejected), len(nodes))
}

func TestZeroScoreDoesNotRejectNode(t *testing.T) {
	t.Parallel()
	expectEqual(t, "chosen", len(planEvaluatingAllNodes(newRequest(nil), newNodes(3), powerTier).Chosen), 1)
}

func TestZeroWeightDisablesPluginScorer(t *testing.T) {
	t.Parallel()
	nodes := []*placement.Node{newNode("a", nil), newNode("b", withLabel("power-tier", "low"))}
	low := placement.Plan(newRequest(nil), nodes, placement.Options{Plugins: []placement.Plugin{powerTier}, TopN: 1})
	expectEqual(t, "with the plugin", nodeIDs(low.Chosen), []string{"b"})
	off := placement.Plan(newRequest(nil), nodes, placement.Options{
		Plugins: []placement.Plugin{powerTier}, Weights: map[string]float64{"power-tier.low": 0}, TopN: 1,
	})
	expectEqual(t, "with weight 0", nodeIDs(off.Chosen), []string{"a"})
}

func TestImageCachedScorer(t *testing.T) {
	t.Parallel()
	r := newRequest(func(r *placement.Request) { r.Images = []string{"sha256:1"} })
	result := placement.Plan(r, newNodes(2), placement.Options{Cached: map[string]bool{"n0001": true}})
	expectEqual(t, "ranked", nodeIDs(result.Ranked), []string{"n0001", "n0000"})
	for i, cached := range []float64{1, 0} {
		expectEqual(t, "image-cached", result.Ranked[i].Scores["image-cached"], cached)
	}
	expectEqual(t, "binpack", result.Ranked[0].Scores["binpack"], result.Ranked[1].Scores["binpack"])
	without := placement.Plan(newRequest(nil), newNodes(2), placement.Options{Cached: map[string]bool{"n0001": true}})
	if _, scored := without.Ranked[0].Scores["image-cached"]; scored {
		t.Error("request without images has an image-cached score")
	}
}

func TestShortlistEligibilityAndSize(t *testing.T) {
	t.Parallel()
	nodes := newNodes(1000)
	for _, n := range nodes {
		withGPUs(1, 1)(n)
	}
	gpu := func(r *placement.Request) { r.Devices = []placement.DeviceRequest{{Class: "gpu", Count: 1}} }
	pass := filterPlugin("f", func(placement.Request, placement.NodeView) string { return "" })
	picker := placement.Define(placement.Hooks{ID: "p", PreferAllocation: []placement.Picker{{Class: "gpu", Pick: func(
		_ placement.DeviceRequest, free []placement.Atom, _ placement.NodeView,
	) []placement.Atom {
		return free[:1]
	}}}})
	for name, c := range map[string]struct {
		change  func(*placement.Request)
		options placement.Options
		planned int
	}{
		"plain":              {nil, placement.Options{}, 48},
		"topN 10":            {nil, placement.Options{TopN: 10}, 80},
		"a filter, a picker": {gpu, placement.Options{Plugins: []placement.Plugin{pass, picker}}, 48},
		"a selector": {func(r *placement.Request) {
			r.Devices = []placement.DeviceRequest{{Class: "gpu", Count: 1, Selector: map[string]string{"slot": "0"}}}
		}, placement.Options{}, 1000},
		"a gang": {func(r *placement.Request) { r.Gang = &placement.Gang{Size: 2} }, placement.Options{}, 1000},
		"a scorer of weight 0": {nil, placement.Options{Plugins: []placement.Plugin{
			scorerPlugin("s", placement.Weight(0), func(placement.NodeView) float64 { return 1 }),
		}}, 1000},
	} {
		result := placement.Plan(newRequest(c.change), nodes, c.options)
		expectEqual(t, name, result.Planned, c.planned)
		if len(result.Chosen) == 0 {
			t.Errorf("%s: nothing chosen: %s", name, result.Unschedulable())
		}
	}
	last := filterPlugin("f", func(_ placement.Request, n placement.NodeView) string {
		if n.ID() < "n0990" {
			return "no"
		}
		return ""
	})
	result := placement.Plan(newRequest(nil), nodes, placement.Options{Plugins: []placement.Plugin{last}, TopN: 1})
	expectEqual(t, "chosen after the first shortlist is rejected", nodeIDs(result.Chosen), []string{"n0990"})
}

func TestGangRespectsSizeAndTopology(t *testing.T) {
	t.Parallel()
	nodes := newNodes(6)
	for i, n := range nodes {
		withLabel("rack", fmt.Sprint(i/3))(n)
	}
	nodes[0].Closed = "cordoned"
	gang := func(size int, topology string) placement.Request {
		return newRequest(func(r *placement.Request) { r.Gang, r.Topology = &placement.Gang{Size: size}, topology })
	}
	expectEqual(t, "three in one rack", nodeIDs(planEvaluatingAllNodes(gang(3, "rack"), nodes).Chosen), []string{"n0003", "n0004", "n0005"})
	expectEqual(t, "five anywhere", len(planEvaluatingAllNodes(gang(5, ""), nodes).Chosen), 5)
	expectEqual(t, "unknown topology label", planEvaluatingAllNodes(gang(2, "row"), nodes).Unschedulable(),
		"only nodes without a label row fit (6 nodes): 1 × cordoned")
	expectEqual(t, "four in one rack", planEvaluatingAllNodes(gang(4, "rack"), nodes).Unschedulable(),
		"only 3 of 4 nodes fit with one rack (6 nodes): 1 × cordoned")
}

func TestApartSpreadsReplicas(t *testing.T) {
	t.Parallel()
	nodes := newNodes(6)
	for i, n := range nodes {
		withLabel("zone", string("abc"[i%3]))(n)
	}
	nodes[2].Used.CPU, nodes[5].Used.CPU = 100, 50 // zone c has no replica; make its nodes the fullest, so that bin packing also prefers them
	r := newRequest(func(r *placement.Request) { r.Apart, r.Peers = "zone", []string{"n0000", "n0001"} })
	for seed := range uint64(20) {
		if node := placement.Plan(r, nodes, placement.Options{Seed: seed}).Chosen[0].Node; node != "n0002" && node != "n0005" {
			t.Fatalf("third replica is on %s, want a node in zone c", node)
		}
	}
	r.Peers = []string{"n0000", "n0001", "n0002", "n0005"}
	expectEqual(t, "rejection of a peer", nodeRejectionReason(t, planEvaluatingAllNodes(r, nodes), "n0000"), "excluded: already has the module")
	expectEqual(t, "ranking with four peers", nodeIDs(planEvaluatingAllNodes(r, nodes).Ranked), []string{"n0003", "n0004"})
}

func TestWholeNodeIsExclusive(t *testing.T) {
	t.Parallel()
	whole := newRequest(func(r *placement.Request) { r.WholeNode = true })
	held := func(by string) placement.Held { return placement.Held{By: by, During: fromNow} }
	nodes := []*placement.Node{
		newNode("a", func(n *placement.Node) { n.Used.CPU = 1 }),
		newNode("b", func(n *placement.Node) { n.Claims = []placement.Claim{{"port 80", held("web")}} }),
		newNode("c", func(n *placement.Node) { withGPUs(2, 1)(n); n.Atoms[1].Held = []placement.Held{held("trainer")} }),
		newNode("d", withGPUs(2, 3)),
	}
	result := planEvaluatingAllNodes(whole, nodes)
	expectEqual(t, "chosen", nodeIDs(result.Chosen), []string{"d"})
	expectEqual(t, "devices", len(result.Chosen[0].Atoms), 2)
	expectEqual(t, "c", nodeRejectionReason(t, result, "c"), "capacity: held by trainer")
	nodes[3].Holds = []placement.Hold{{Held: held("r9"), Whole: true}}
	expectEqual(t, "rejection of a fully reserved node", nodeRejectionReason(t, planEvaluatingAllNodes(newRequest(nil), nodes), "d"), "capacity: held by r9")
}

func TestNonFiniteScoreRejectsNode(t *testing.T) {
	t.Parallel()
	for _, score := range []float64{math.NaN(), math.Inf(1), math.Inf(-1)} {
		result := planEvaluatingAllNodes(newRequest(nil), newNodes(2), scorerPlugin("s", nil, func(n placement.NodeView) float64 {
			if n.ID() == "n0000" {
				return score
			}
			return 1
		}))
		expectEqual(t, "rejection", nodeRejectionReason(t, result, "n0000"), fmt.Sprintf("s: invalid score %v", score))
		expectEqual(t, "chosen", nodeIDs(result.Chosen), []string{"n0001"})
	}
}
