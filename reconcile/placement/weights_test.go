package placement_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/placement"
)

func TestDefaultWeightsPreferFullerNodes(t *testing.T) {
	t.Parallel()
	expectEqual(t, "weights", placement.DefaultWeights(), map[string]float64{"binpack": 1, "spread": 0, "image-cached": 0.5})
	nodes := []*placement.Node{newNode("empty", nil), newNode("fuller", func(n *placement.Node) { n.Used.CPU = 4000 })}
	expectEqual(t, "by default", nodeIDs(planEvaluatingAllNodes(newRequest(nil), nodes).Ranked), []string{"fuller", "empty"})
}

func TestSpreadWeightPrefersEmptierNodes(t *testing.T) {
	t.Parallel()
	nodes := []*placement.Node{newNode("empty", nil), newNode("fuller", func(n *placement.Node) { n.Used.CPU = 4000 })}
	spread := placement.Plan(newRequest(nil), nodes, placement.Options{Weights: map[string]float64{"spread": 1, "binpack": 0}})
	expectEqual(t, "spread", nodeIDs(spread.Ranked), []string{"empty", "fuller"})
}

func TestScorerWeightPrecedence(t *testing.T) {
	t.Parallel()
	one := func(placement.NodeView) float64 { return 1 }
	for name, c := range map[string]struct {
		scorerWeight *float64
		configured   map[string]float64
		want         float64
	}{
		"option overrides scorer": {new(0.5), map[string]float64{"s": 0.75}, 0.75},
		"configured as 0":         {new(0.5), map[string]float64{"s": 0}, 0},
		"scorer weight":           {new(0.5), nil, 0.5},
		"scorer weight 0":         {placement.Weight(0), nil, 0},
		"neither":                 {nil, nil, 1},
	} {
		weights := map[string]float64{"binpack": 0}
		maps.Copy(weights, c.configured)
		result := placement.Plan(newRequest(nil), newNodes(1), placement.Options{
			Plugins: []placement.Plugin{scorerPlugin("s", c.scorerWeight, one)}, Weights: weights,
		})
		expectEqual(t, name, result.Ranked[0].Total, c.want)
	}
}

func TestPluginScorerReplacesBuiltIn(t *testing.T) {
	t.Parallel()
	result := planEvaluatingAllNodes(newRequest(nil), newNodes(1), scorerPlugin("binpack", nil, func(placement.NodeView) float64 { return 42 }))
	expectEqual(t, "scores", result.Ranked[0].Scores, map[string]float64{"binpack": 42, "spread": 1 - (1.0/8+1.0/16)/2})
}

func TestTiesBreakByNodeID(t *testing.T) {
	t.Parallel()
	nodes := newNodes(9)
	want := nodeIDs(planEvaluatingAllNodes(newRequest(nil), nodes).Ranked)
	expectEqual(t, "sorted", slices.IsSorted(want), true)
	slices.Reverse(nodes)
	expectEqual(t, "reversed", nodeIDs(planEvaluatingAllNodes(newRequest(nil), nodes).Ranked), want)
}

func TestSeedChoosesAmongTopN(t *testing.T) {
	t.Parallel()
	for topN, want := range map[int]int{0: 5, 1: 1, 3: 3} {
		drawn := map[string]bool{}
		for seed := range uint64(200) {
			options := placement.Options{TopN: topN, Seed: seed}
			chosen := placement.Plan(newRequest(nil), newNodes(20), options).Chosen[0].Node
			expectEqual(t, "the same seed again", placement.Plan(newRequest(nil), newNodes(20), options).Chosen[0].Node, chosen)
			drawn[chosen] = true
		}
		expectEqual(t, fmt.Sprintf("topN %d", topN), slices.Sorted(maps.Keys(drawn)), nodeIDs(planEvaluatingAllNodes(newRequest(nil), newNodes(20)).Ranked)[:want])
	}
}
