package main

import (
	"context"
	"maps"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestControlPlaneAddSkipsUnreachableAndHeldBackNodes(t *testing.T) {
	t.Parallel()
	o := scriptedController(t, respond(api.ControlPlaneAdd, api.ControlPlane{}),
		respond(api.NodeList, api.NodeListOut{Nodes: []api.Node{{Name: "down", State: api.NodeSilent}}}),
		respond(api.DeliveryPlan, api.PlanOut{Nodes: []api.NodePlan{
			{Node: "down", Behind: true},
			{Node: "held", Blocked: []api.Blocked{{Module: "shop", Message: "it has no database"}}},
			{Node: "n2", Behind: true},
		}}),
		script(api.DeliveryPush, func(_ context.Context, in api.PushIn) (api.PushOut, error) {
			if got, want := slices.Sorted(maps.Keys(in.Plans)), []string{"n2"}; !slices.Equal(got, want) {
				t.Errorf("pushed nodes = %q, want %q", got, want)
			}
			return api.PushOut{Nodes: []api.NodePush{{Node: "n2", State: api.NodeApplied}}}, nil
		}))
	o.run("control-plane", "add", "n2", "-y").wantExit(exitDone).wantStderr("down is skipped", "shop is held back from held: it has no database")
}

func TestControlPlaneAddIsBlockedOnlyByItsOwnModules(t *testing.T) {
	t.Parallel()
	held := func(module string) api.NodePlan {
		return api.NodePlan{Node: "n2", Blocked: []api.Blocked{{Module: module, Message: "it has no database"}}}
	}
	for name, c := range map[string]struct {
		nodes []api.NodePlan
		want  int
	}{
		"member":                  {[]api.NodePlan{held("controller")}, exitBlocked},
		"member and another node": {[]api.NodePlan{held("controller"), {Node: "n3", Behind: true}}, exitBlocked},
		"application":             {[]api.NodePlan{held("shop")}, exitDone},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := scriptedController(t, respond(api.ControlPlaneAdd, api.ControlPlane{}), respond(api.NodeList, api.NodeListOut{}),
				respond(api.DeliveryPlan, api.PlanOut{Nodes: c.nodes}),
				respond(api.DeliveryPush, api.PushOut{Nodes: []api.NodePush{{Node: "n3", State: api.NodeApplied}}}))
			o.run("control-plane", "add", "n2", "-y").wantExit(c.want)
		})
	}
}
