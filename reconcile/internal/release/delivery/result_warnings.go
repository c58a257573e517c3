package delivery

import (
	"context"
	"encoding/json"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/effects"
	"github.com/mesh-control/mesh/schema"
)

// addResultWarnings adds to finished pushes what their plans could not predict: the restore points that hosts have written, and the
// VMs that did not start the agent. It also repeats the warning about ignored sections.
func addResultWarnings(ctx context.Context, q inventory.Queryer, pushes []api.NodePush) error {
	since := map[string]int64{}
	for _, push := range pushes {
		since[push.Node] = push.Generation
	}
	points, err := inventory.WrittenPoints(ctx, q, since)
	if err != nil {
		return err
	}
	type nodeFacts struct {
		Sections schema.Declaration
		NoAgent  json.RawMessage
	}
	facts, err := store.Value[map[string]nodeFacts](ctx, q, "read the pushed sections and the VMs without an agent", `
SELECT jsonb_object_agg(node, jsonb_build_object('NoAgent', r.body->'inventory'->$2::text, 'Sections', (
  SELECT (body - '{modules,resources}'::text[]) #- '{host,config}' FROM mesh.declarations WHERE node = r.node ORDER BY epoch DESC, generation DESC LIMIT 1)))
FROM mesh.reports r WHERE node IN (SELECT jsonb_object_keys($1))`, since, vm.InventoryNoAgent)
	if err != nil {
		return err
	}
	for i := range pushes {
		push := &pushes[i]
		for _, point := range points[push.Node] {
			push.Warnings = append(push.Warnings, api.PlanWarning{Module: point.Module, Message: point.Describe(push.Node)})
		}
		if push.State != api.NodeApplied {
			continue
		}
		push.Warnings = append(push.Warnings, effects.NoAgentWarnings(push.Node, facts[push.Node].NoAgent)...)
		if ignored := effects.DescribeIgnoredSections(facts[push.Node].Sections); ignored != "" && push.Message == "" {
			push.Message = "warning: " + ignored
		}
	}
	return nil
}
