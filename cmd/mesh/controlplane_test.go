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
