package dispatch

import (
	"context"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/schema"
)

func listVolumes(ctx context.Context, c *extension.MethodContext, in api.VolumeListIn) (out api.VolumeListOut, err error) {
	if in.Node != "" {
		if err := inventory.RequireNode(ctx, c.Tx, in.Node); err != nil {
			return out, err
		}
	}
	err = c.Tx.QueryRow(ctx, `
SELECT ARRAY(SELECT n.name FROM mesh.nodes n LEFT JOIN mesh.reports r ON r.node = n.name
  WHERE $1 IN ('', n.name) AND (r.body->'inventory' ? $2) IS NOT TRUE ORDER BY n.name)`, in.Node, schema.InventoryVolumes).Scan(&out.Unknown)
	if err != nil {
		return out, fmt.Errorf("list nodes that do not report their volumes: %w", err)
	}
	out.Volumes, err = inventory.Volumes(ctx, c.Tx, in)
	return out, err
}

// iamResourcesForVolumeRemoval returns the volume's module and node. The caller's permission to remove the
// volume is checked against both.
func iamResourcesForVolumeRemoval(in api.VolumeRemoveIn) []extension.Resource {
	return []extension.Resource{{Type: "module", ID: in.Module}, {Type: "node", ID: in.Node}}
}

func removeVolume(ctx context.Context, c *extension.MethodContext, in api.VolumeRemoveIn) (api.CommandsOut, error) {
	if err := checkVolumeRemovable(ctx, c, in); err != nil {
		return api.CommandsOut{}, err
	}
	if in.DryRun {
		return api.CommandsOut{}, nil
	}
	out, err := enqueueCommandPerNode(ctx, c, command.RemoveVolume, in.Within, map[string]any{in.Node: command.RemoveVolumeIn{Module: in.Module, Name: in.Name}})
	if err != nil {
		return out, err
	}
	return out, c.Events.Publish(ctx, c.Tx, extension.Event{
		Type: "volume.remove", Subject: extension.Resource{Type: "module", ID: in.Module},
		Data: map[string]any{"by": c.Caller.Name, "node": in.Node, "volume": in.Name},
	})
}

// checkVolumeRemovable returns an error unless the node's last report shows that the volume exists and is
// unused. The host checks again before deleting the volume.
func checkVolumeRemovable(ctx context.Context, c *extension.MethodContext, in api.VolumeRemoveIn) error {
	if in.Module == "" || in.Name == "" || in.Node == "" {
		return &api.Error{Code: api.CodeInvalidInput, Message: "module, volume name and node are required", Remedy: "mesh volume rm MODULE/NAME --node NODE"}
	}
	list, err := listVolumes(ctx, c, api.VolumeListIn{Module: in.Module, Node: in.Node})
	if err != nil {
		return err
	}
	i := slices.IndexFunc(list.Volumes, func(v api.Volume) bool { return v.Name == in.Name })
	switch {
	case len(list.Unknown) > 0:
		return &api.Error{
			Code: api.CodeUnsupported, Message: "mesh-host on " + in.Node + " does not report volumes",
			Remedy: "check that its container engine runs",
		}
	case i < 0:
		return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no volume %s/%s on %s", in.Module, in.Name, in.Node), Remedy: "mesh volume ls"}
	case list.Volumes[i].InUse && list.Volumes[i].LaterUse == api.LaterUseUnknown:
		return &api.Error{
			Code: api.CodeConflict, Message: fmt.Sprintf("%s does not know yet that the volume %s/%s is superseded", in.Node, in.Module, in.Name),
			Remedy: moduledata.AdviseDeletion(api.LaterUseUnknown, in.Node, ""),
		}
	case list.Volumes[i].InUse:
		return &api.Error{
			Code: api.CodeConflict, Message: fmt.Sprintf("volume %s/%s on %s is in use", in.Module, in.Name, in.Node),
			Remedy: "remove the mount or unassign the module, then mesh push " + in.Node,
		}
	}
	return nil
}
