package placement_test

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/placement"
)

type pick = func(d placement.DeviceRequest, free []placement.Atom, node placement.NodeView) []placement.Atom

func pickerPlugin(id, class string, pick pick) placement.Plugin {
	return placement.Define(placement.Hooks{ID: id, PreferAllocation: []placement.Picker{{Class: class, Pick: pick}}})
}

func pickLastFree(d placement.DeviceRequest, free []placement.Atom, _ placement.NodeView) []placement.Atom {
	return free[len(free)-d.Count:]
}

func pickNothing(placement.DeviceRequest, []placement.Atom, placement.NodeView) []placement.Atom {
	return nil
}

func gpuRequest(count int, topology string) placement.Request {
	return newRequest(func(r *placement.Request) {
		r.Devices = []placement.DeviceRequest{{Class: "gpu", Count: count, Topology: topology}}
	})
}

func TestFirstNonNilPickerWins(t *testing.T) {
	t.Parallel()
	nodes := []*placement.Node{newNode("a", func(n *placement.Node) {
		withGPUs(4, 1)(n)
		n.Atoms = append(n.Atoms, placement.Atom{ID: 9, Class: "gpu-slice", Name: "s"})
	})}
	never := pickerPlugin("slices", "gpu-slice", func(placement.DeviceRequest, []placement.Atom, placement.NodeView) []placement.Atom {
		t.Error("the picker for gpu-slice was called for gpu")
		return nil
	})
	first := func(plugins ...placement.Plugin) int64 {
		return planEvaluatingAllNodes(gpuRequest(1, ""), nodes, plugins...).Chosen[0].Atoms[0].ID
	}
	expectEqual(t, "without plugins", first(), 1)
	expectEqual(t, "all pickers return nil", first(never, pickerPlugin("p", "gpu", pickNothing)), 1)
	expectEqual(t, "only the second picker chooses", first(pickerPlugin("p", "gpu", pickNothing), pickerPlugin("q", "gpu", pickLastFree)), 4)
	third := func(_ placement.DeviceRequest, free []placement.Atom, _ placement.NodeView) []placement.Atom {
		return free[2:3]
	}
	expectEqual(t, "both pickers choose", first(pickerPlugin("p", "gpu", third), pickerPlugin("q", "gpu", pickLastFree)), 3)

	both := gpuRequest(1, "")
	both.Devices = append(both.Devices, placement.DeviceRequest{Class: "gpu-slice", Count: 1})
	var classes []string
	note := func(d placement.DeviceRequest, _ []placement.Atom, _ placement.NodeView) []placement.Atom {
		classes = append(classes, d.Class)
		return nil
	}
	planEvaluatingAllNodes(both, nodes, placement.Define(placement.Hooks{
		ID: "p", PreferAllocation: []placement.Picker{{Class: "gpu", Pick: note}, {Class: "gpu-slice", Pick: note}},
	}))
	expectEqual(t, "one plugin with two classes", classes, []string{"gpu", "gpu-slice"})
}

func TestInvalidPickRejectsOnlyThatNode(t *testing.T) {
	t.Parallel()
	for reason, wrong := range map[string]pick{
		"picked 0 gpu instead of 2": func(placement.DeviceRequest, []placement.Atom, placement.NodeView) []placement.Atom {
			return []placement.Atom{}
		},
		"picked 1 gpu instead of 2": func(_ placement.DeviceRequest, free []placement.Atom, _ placement.NodeView) []placement.Atom {
			return free[:1]
		},
		"picked 3 gpu instead of 2": func(_ placement.DeviceRequest, free []placement.Atom, _ placement.NodeView) []placement.Atom {
			return free[:3]
		},
		"picked one gpu twice": func(_ placement.DeviceRequest, free []placement.Atom, _ placement.NodeView) []placement.Atom {
			return []placement.Atom{free[0], free[0]}
		},
		"picked a gpu that was not offered": func(_ placement.DeviceRequest, free []placement.Atom, _ placement.NodeView) []placement.Atom {
			return []placement.Atom{free[0], {ID: 99}}
		},
		"picked gpu that are not linked by nvlink": func(_ placement.DeviceRequest, free []placement.Atom, _ placement.NodeView) []placement.Atom {
			return free[1:3]
		},
		"the picker for gpu panicked": func(placement.DeviceRequest, []placement.Atom, placement.NodeView) []placement.Atom { panic("oops") },
	} {
		nodes := []*placement.Node{newNode("a", withGPUs(4, 1)), newNode("b", withGPUs(4, 5))}
		result := planEvaluatingAllNodes(gpuRequest(2, "nvlink-all"), nodes, pickerPlugin("faulty", "gpu", func(
			d placement.DeviceRequest, free []placement.Atom, n placement.NodeView,
		) []placement.Atom {
			if n.ID() == "a" {
				return wrong(d, free, n)
			}
			return nil
		}))
		expectEqual(t, "rejection", nodeRejectionReason(t, result, "a"), "faulty: "+reason)
		expectEqual(t, "chosen", nodeIDs(result.Chosen), []string{"b"})
	}
}

func TestHeldDevicesAreNotOffered(t *testing.T) {
	t.Parallel()
	nodes := []*placement.Node{newNode("a", withGPUs(3, 1))}
	nodes[0].Atoms[0].Held = []placement.Held{{By: "trainer", During: fromNow}}
	result := planEvaluatingAllNodes(gpuRequest(1, ""), nodes, pickerPlugin("p", "gpu", func(
		_ placement.DeviceRequest, free []placement.Atom, _ placement.NodeView,
	) []placement.Atom {
		expectEqual(t, "offered", len(free), 2)
		return []placement.Atom{nodes[0].Atoms[0]}
	}))
	expectEqual(t, "rejection", nodeRejectionReason(t, result, "a"), "p: picked a gpu that was not offered")
}

func TestPlanFindsLinkedDevices(t *testing.T) {
	t.Parallel()
	node := newNode("a", withGPUs(4, 1))
	node.Atoms[0].Held = []placement.Held{{By: "x", During: fromNow}} // book device 1, which leaves device 2 without a free NVLink partner
	result := planEvaluatingAllNodes(gpuRequest(2, "nvlink-all"), []*placement.Node{node})
	expectEqual(t, "first device", result.Chosen[0].Atoms[0].ID, 3)
	expectEqual(t, "three linked devices",
		nodeRejectionReason(t, planEvaluatingAllNodes(gpuRequest(3, "nvlink-all"), []*placement.Node{node}), "a"), "capacity: no 3 free gpu linked by nvlink")
}

// When one request needs a specific GPU and another accepts any, the specific request must pick first.
// Otherwise its GPU could already be taken.
func TestSelectiveDeviceRequestPicksFirst(t *testing.T) {
	t.Parallel()
	r := gpuRequest(1, "")
	r.Devices = append(r.Devices, placement.DeviceRequest{Class: "gpu", Count: 1, Selector: map[string]string{"slot": "0"}})
	result := planEvaluatingAllNodes(r, []*placement.Node{newNode("a", withGPUs(2, 1))})
	expectEqual(t, "chosen nodes", len(result.Chosen), 1)
}

func TestDeviceShortageReasons(t *testing.T) {
	t.Parallel()
	node := newNode("a", withGPUs(4, 1))
	for i, by := range []string{"d", "c", "b", "a"} {
		node.Atoms[i].Held = []placement.Held{{By: by, During: fromNow}}
	}
	for reason, r := range map[string]placement.Request{
		"capacity: gpu held by a, b, 2 more": gpuRequest(1, ""), "capacity: only 4 gpu": gpuRequest(5, ""),
		"capacity: no tpu": newRequest(func(r *placement.Request) { r.Devices = []placement.DeviceRequest{{Class: "tpu", Count: 1}} }),
	} {
		expectEqual(t, "rejection", nodeRejectionReason(t, planEvaluatingAllNodes(r, []*placement.Node{node}), "a"), reason)
	}
}
