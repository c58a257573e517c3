package inventory_test

import (
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestAssignRejectsMissingCapability(t *testing.T) {
	m := newMesh(t)
	n := m.AddNode("n1")
	m.RecordBuilds(newManifest("builder", "1", func(m *schema.Manifest) { m.Capabilities = []string{"container-runtime"} }))
	expectAPIError(m, api.AssignmentAdd, api.AssignIn{Module: "builder", Node: "n1"}, api.CodeConflict, "container-runtime", "builder", "n1")
	n.Report(func(r *schema.Report) { r.Capabilities = []string{"container-runtime"} })
	waitUntil(t, "the node's capabilities are known", func() bool {
		return slices.Contains(m.Node("n1").Capabilities, "container-runtime")
	})
	m.Assign("builder", "n1")
}

func TestAssignRejectsConflictingClaim(t *testing.T) {
	m := newMesh(t)
	m.AddNode("n1")
	claiming := func(m *schema.Manifest) { m.Claims = []schema.Claim{{Role: "builder"}} }
	m.RecordBuilds(newManifest("builder", "1", claiming), newManifest("other", "1", claiming))
	m.Assign("builder", "n1")
	expectAPIError(m, api.AssignmentAdd, api.AssignIn{Module: "other", Node: "n1"}, api.CodeConflict, "builder", "other", "n1")
}

func TestAssignValidatesAndAddsDependencies(t *testing.T) {
	m := newMesh(t)
	m.AddNode("n1")
	m.RecordBuilds(
		newManifest("networking", "1", func(m *schema.Manifest) {
			m.Requires = []schema.Requirement{{Name: "private-network"}}
			m.Resources, m.Artifacts = nil, nil
		}),
		newManifest("wireguard", "1", func(m *schema.Manifest) {
			m.Provides = []schema.Provision{{Name: "private-network", Scope: "node"}}
			m.Settings = map[string]schema.Setting{"port": {Type: "integer", Default: []byte("51820")}}
		}),
	)
	expectAPIError(m, api.AssignmentAdd, api.AssignIn{Module: "nothing", Node: "n1"}, api.CodeNotFound, "nothing")
	expectAPIError(m, api.AssignmentAdd, api.AssignIn{Module: "networking", Node: "n9"}, api.CodeNotFound, "n9")
	expectAPIError(m, api.AssignmentAdd, api.AssignIn{Module: "wireguard", Node: "n1", Settings: map[string]string{"port": "many"}},
		api.CodeInvalidInput, "port", "integer")
	expectAPIError(m, api.AssignmentAdd, api.AssignIn{Module: "wireguard", Node: "n1", Settings: map[string]string{"colour": "red"}},
		api.CodeInvalidInput, "colour")
	out := m.Assign("networking", "n1")
	if len(out.Notes) != 1 || out.Notes[0] != "adds wireguard as a dependency" {
		t.Errorf("notes = %v, want one about wireguard", out.Notes)
	}
	all := mustCall(m, api.AssignmentList, api.None{}).Assignments
	if len(all) != 2 || all[0].Origin != "hand" || all[1].Module != "wireguard" || all[1].Origin != "brought" {
		t.Fatalf("assignments = %+v, want networking and its dependency wireguard", all)
	}
	if plan := m.PlanNode("n1"); !slices.ContainsFunc(plan.Changes, func(c api.Change) bool {
		return c.Resource == "wireguard/run" && c.Action == "create"
	}) {
		t.Errorf("plan = %+v, want it to create wireguard/run", plan)
	}
	if gone := mustCall(m, api.AssignmentRemove, api.UnassignIn{Module: "networking", Node: "n1"}); !slices.Equal(gone.Dropped, []string{"wireguard@n1"}) {
		t.Errorf("dropped = %q, want wireguard@n1", gone.Dropped)
	}
	if all = mustCall(m, api.AssignmentList, api.None{}).Assignments; len(all) != 0 {
		t.Errorf("assignments after unassign = %+v, want none", all)
	}
}

func TestReassignPreservesOtherSettings(t *testing.T) {
	m := newMesh(t)
	m.AddNode("n1")
	m.RecordBuilds(newManifest("catalogue", "1", func(m *schema.Manifest) {
		m.Settings = map[string]schema.Setting{"port": {Type: "integer"}, "hooks": {Type: "string"}}
	}))
	assign := func(in api.AssignIn) map[string]string {
		in.Module, in.Node = "catalogue", "n1"
		mustCall(m, api.AssignmentAdd, in)
		return mustCall(m, api.AssignmentList, api.None{}).Assignments[0].Settings
	}
	assign(api.AssignIn{Settings: map[string]string{"port": "7407"}})
	if got := assign(api.AssignIn{Settings: map[string]string{"hooks": "10.0.0.5:7482"}}); got["port"] != "7407" || got["hooks"] != "10.0.0.5:7482" {
		t.Errorf("settings after setting hooks = %v, want port and hooks", got)
	}
	if got := assign(api.AssignIn{}); len(got) != 2 {
		t.Errorf("settings after a plain assign = %v, want port and hooks", got)
	}
	if got := assign(api.AssignIn{Unset: []string{"port"}}); len(got) != 1 || got["hooks"] == "" {
		t.Errorf("settings after unsetting port = %v, want only hooks", got)
	}
}

func TestNodeAddRejectsNameOfAnotherMachine(t *testing.T) {
	m := newMesh(t)
	one := m.AddNode("n1")
	mustCall(m, api.NodeAdd, one.Keys) // adding a node again with the same keys must succeed
	expectAPIError(m, api.NodeAdd, m.Machine("n1").Keys, api.CodeConflict, "n1", "mesh node forget n1")
	mustCall(m, api.NodeLabel, api.NodeLabelIn{Node: "n1", Labels: map[string]string{"rack": "a"}})
	if labels := m.Node("n1").Labels; labels["rack"] != "a" {
		t.Errorf("labels = %v, want rack=a", labels)
	}
	mustCall(m, api.NodeForget, api.NodeRef{Node: "n1"})
	expectAPIError(m, api.NodeShow, api.NodeRef{Node: "n1"}, api.CodeNotFound, "n1")
}
