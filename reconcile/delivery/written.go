package delivery

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/inventory"
)

// warnAboutWrittenPoints names the restore points that hosts have written while they applied the pushes.
func warnAboutWrittenPoints(ctx context.Context, q inventory.Queryer, pushes []api.NodePush) error {
	since := map[string]int64{}
	for _, push := range pushes {
		since[push.Node] = push.Generation
	}
	points, err := inventory.WrittenPoints(ctx, q, since)
	if err != nil {
		return err
	}
	for i, push := range pushes {
		for _, point := range points[push.Node] {
			pushes[i].Warnings = append(pushes[i].Warnings, api.PlanWarning{Module: point.Module, Message: point.Describe(push.Node)})
		}
	}
	return nil
}
