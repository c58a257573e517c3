package placement_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/mesh-control/mesh/reconcile/placement"
)

func drawRandomPeriod(t *rapid.T) placement.During {
	d := placement.During{From: now.Add(time.Duration(rapid.IntRange(-3, 3).Draw(t, "from")) * time.Hour)}
	if hours := rapid.IntRange(0, 4).Draw(t, "hours"); hours > 0 {
		d.To = d.From.Add(time.Duration(hours) * time.Hour)
	}
	return d
}

func drawRandomNode(t *rapid.T, i int) *placement.Node {
	held := func() placement.Held {
		return placement.Held{By: rapid.SampledFrom([]string{"x", "y"}).Draw(t, "by"), During: drawRandomPeriod(t)}
	}
	n := newNode(fmt.Sprintf("n%03d", i), nil)
	n.Labels["zone"] = rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "zone")
	n.Used = placement.Amounts{CPU: int64(rapid.IntRange(0, 8).Draw(t, "cpu")) * 1000, Memory: int64(rapid.IntRange(0, 16).Draw(t, "memory")) * gib}
	if rapid.IntRange(0, 9).Draw(t, "cordoned") == 0 {
		n.Closed = "cordoned"
	}
	withGPUs(rapid.IntRange(0, 4).Draw(t, "gpus"), int64(i)*10)(n)
	for a := range n.Atoms {
		if rapid.Bool().Draw(t, "held") {
			n.Atoms[a].Held = []placement.Held{held()}
		}
	}
	if rapid.IntRange(0, 3).Draw(t, "claimed") == 0 {
		n.Claims = []placement.Claim{{Name: "port 80", Held: held()}}
	}
	if rapid.IntRange(0, 3).Draw(t, "holds") == 0 {
		n.Holds = []placement.Hold{{Held: held(), Amounts: placement.Amounts{CPU: 2000}}, {Held: held(), Amounts: placement.Amounts{CPU: 3000}}}
		slices.SortFunc(n.Holds, func(a, b placement.Hold) int { return a.During.From.Compare(b.During.From) })
	}
	return n
}

func drawRandomNodes(t *rapid.T) []*placement.Node {
	nodes := make([]*placement.Node, rapid.IntRange(0, 150).Draw(t, "nodes"))
	for i := range nodes {
		nodes[i] = drawRandomNode(t, i)
	}
	return nodes
}

func drawRandomRequest(t *rapid.T) placement.Request {
	r := placement.Request{
		Pool: "default", During: drawRandomPeriod(t),
		Resources: placement.Amounts{
			CPU: int64(rapid.IntRange(0, 4).Draw(t, "wanted cpu")) * 1000, Memory: int64(rapid.IntRange(0, 8).Draw(t, "wanted memory")) * gib,
		},
	}
	if count := rapid.IntRange(0, 3).Draw(t, "wanted gpus"); count > 0 {
		r.Devices = []placement.DeviceRequest{{Class: "gpu", Count: count, Topology: rapid.SampledFrom([]string{"", "nvlink-all"}).Draw(t, "topology")}}
	}
	if rapid.Bool().Draw(t, "claims") {
		r.Claims = []string{"port 80"}
	}
	if rapid.Bool().Draw(t, "apart") {
		r.Apart, r.Peers = "zone", []string{"n000", "n003", "n004"}
	}
	if rapid.IntRange(0, 3).Draw(t, "gang") == 0 {
		r.Gang, r.Topology = &placement.Gang{Size: rapid.IntRange(1, 4).Draw(t, "size")}, rapid.SampledFrom([]string{"", "zone"}).Draw(t, "same")
	}
	return r
}

func drawRandomOptions(t *rapid.T) placement.Options {
	o := placement.Options{Seed: rapid.Uint64().Draw(t, "seed"), TopN: rapid.IntRange(0, 8).Draw(t, "topN")}
	if rapid.Bool().Draw(t, "filter") {
		o.Plugins = append(o.Plugins, filterPlugin("zone-a", func(_ placement.Request, n placement.NodeView) string {
			if n.Label("zone") == "a" {
				return "closed"
			}
			return ""
		}))
	}
	if rapid.Bool().Draw(t, "picker") {
		o.Plugins = append(o.Plugins, pickerPlugin("last", "gpu", pickLastFree)) // this plugin may pick GPUs that lack the requested interconnect
	}
	return o
}

func TestShortlistMatchesFullPlan(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		nodes, r, options := drawRandomNodes(t), drawRandomRequest(t), drawRandomOptions(t)
		short := placement.Plan(r, nodes, options)
		options.Full = true
		full := placement.Plan(r, nodes, options)
		if !reflect.DeepEqual(short.Chosen, full.Chosen) {
			t.Fatalf("shortlist chose %v, full plan chose %v", short.Chosen, full.Chosen)
		}
		topN := min(cmp.Or(options.TopN, placement.DefaultTopN), len(full.Ranked))
		if !reflect.DeepEqual(nodeIDs(short.Ranked)[:topN], nodeIDs(full.Ranked)[:topN]) {
			t.Fatalf("shortlist ranked %v, full plan ranked %v", nodeIDs(short.Ranked), nodeIDs(full.Ranked))
		}
	})
}

// Cached rankings must not affect the result when nodes, periods or requests change.
func TestSurveysDoNotChangeResult(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		nodes, requests := drawRandomNodes(t), []placement.Request{drawRandomRequest(t), drawRandomRequest(t)}
		surveys := &placement.Surveys{}
		for range rapid.IntRange(2, 8).Draw(t, "plans") {
			r, options := rapid.SampledFrom(requests).Draw(t, "request"), drawRandomOptions(t)
			r.During = drawRandomPeriod(t)
			want := placement.Plan(r, nodes, options)
			options.Surveys = surveys
			if got := placement.Plan(r, nodes, options); !reflect.DeepEqual(got, want) {
				t.Fatalf("without cache: %+v\nwith cache: %+v", want, got)
			}
			nodes = slices.Clone(nodes)
			for range min(len(nodes), rapid.IntRange(0, 3).Draw(t, "changes")) {
				at := rapid.IntRange(0, len(nodes)-1).Draw(t, "at")
				if rapid.IntRange(0, 3).Draw(t, "gone") == 0 {
					nodes = slices.Delete(nodes, at, at+1)
					break
				}
				nodes[at] = drawRandomNode(t, at)
			}
		}
	})
}

// With many nodes, the ranking cache stores only the best-ranked ones. Placement must stay correct when
// updates move nodes into or out of the cached set.
func TestTruncatedSurveysDoNotChangeResult(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		random := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
		nodes, surveys := newFleet(rapid.IntRange(50, 900).Draw(t, "nodes"), 1), &placement.Surveys{}
		r := newRequest(nil)
		for plan := range 60 {
			if r.Peers, r.ExcludeNodes = nil, nil; random.IntN(4) == 0 {
				for range random.IntN(300) {
					r.ExcludeNodes = append(r.ExcludeNodes, nodes[random.IntN(len(nodes))].ID)
				}
			}
			options := placement.Options{Seed: random.Uint64()}
			want := placement.Plan(r, nodes, options)
			options.Surveys = surveys
			got := placement.Plan(r, nodes, options)
			if !reflect.DeepEqual(got, want) {
				t.Fatalf("plan %d without cache: %+v\nwith cache: %+v", plan, want, got)
			}
			next := slices.Clone(nodes)
			for range random.IntN(30) {
				at := random.IntN(len(next))
				if len(got.Chosen) > 0 && random.IntN(2) == 0 { // half the time, modify the node that the plan chose, to simulate booking capacity on it
					at = slices.IndexFunc(next, func(n *placement.Node) bool { return n.ID == got.Chosen[0].Node })
				}
				changed := *next[at]
				changed.Used.CPU = int64(random.IntN(9)) * 1000
				changed.Closed = []string{"", "", "", "cordoned"}[random.IntN(4)]
				next[at] = &changed
			}
			if random.IntN(10) == 0 {
				next = slices.Delete(next, 0, 1)
			}
			nodes = next
		}
	})
}

func TestPlanIgnoresNodeOrder(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		nodes, r, options := drawRandomNodes(t), drawRandomRequest(t), drawRandomOptions(t)
		want := placement.Plan(r, nodes, options)
		if got := placement.Plan(r, rapid.Permutation(nodes).Draw(t, "order"), options); !reflect.DeepEqual(got, want) {
			t.Fatalf("original order: %+v\nshuffled: %+v", want, got)
		}
	})
}

// Picked devices must be free, and every rejected node must have a reason.
func TestEveryNodeIsRankedOrRejected(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		nodes, r, options := drawRandomNodes(t), drawRandomRequest(t), drawRandomOptions(t)
		options.Full = true
		result := placement.Plan(r, nodes, options)
		seen := map[string]bool{}
		for _, rejected := range result.Rejected {
			if rejected.Reason == "" || rejected.Filter == "" {
				t.Fatalf("%s was rejected without a reason", rejected.Node)
			}
			seen[rejected.Node] = true
		}
		for _, ranked := range result.Ranked {
			seen[ranked.Node] = true
			if len(r.Devices) > 0 && len(ranked.Atoms) != r.Devices[0].Count {
				t.Fatalf("%s has %d devices, want %d", ranked.Node, len(ranked.Atoms), r.Devices[0].Count)
			}
			for _, a := range ranked.Atoms {
				if slices.ContainsFunc(a.Held, func(h placement.Held) bool { return h.During.Overlaps(r.During) }) {
					t.Fatalf("picked device %s is already held", a.Name)
				}
			}
		}
		if len(seen) != len(nodes) || len(result.Ranked)+len(result.Rejected) != len(nodes) {
			t.Fatalf("%d nodes, %d ranked and %d rejected", len(nodes), len(result.Ranked), len(result.Rejected))
		}
		if len(result.Chosen) == 0 && result.Unschedulable() == "" {
			t.Fatal("no node was chosen, but Unschedulable() is empty")
		}
	})
}
