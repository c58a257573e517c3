package dispatch

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"

	"github.com/mesh-control/mesh/internal/protocol/projectdir"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/schema"
)

// volumeName matches the volume of a mount, a container's ID with a kept path or the path of an image's VOLUME, or a project directory.
var volumeName = regexp.MustCompile(`^([A-Za-z0-9][\w.-]{0,62}((:kept)?:/\PC{0,1000})?|\./\PC{1,200})$`)

func createVolume(ctx context.Context, c *extension.MethodContext, in api.VolumeCreateIn) (api.CommandsOut, error) {
	return nameVolume(ctx, c, in.Node, command.NameVolumeIn{Module: in.Module, Name: in.Name})
}

func renameVolume(ctx context.Context, c *extension.MethodContext, in api.VolumeRenameIn) (api.CommandsOut, error) {
	if in.Name == "" {
		return api.CommandsOut{}, &api.Error{Code: api.CodeInvalidInput, Message: "the volume's name is required", Remedy: "mesh volume rename MODULE/NAME NEW"}
	}
	return nameVolume(ctx, c, in.Node, command.NameVolumeIn{Module: in.Module, Name: in.To, Existing: in.Name})
}

// nameVolume sends the command to each node whose last report lacks its effect. A repeated request therefore returns no
// command once a release can rely on the name.
func nameVolume(ctx context.Context, c *extension.MethodContext, node string, in command.NameVolumeIn) (out api.CommandsOut, _ error) {
	if in.Module == "" || !volumeName.MatchString(in.Name) {
		return out, &api.Error{
			Code: api.CodeInvalidInput, Message: fmt.Sprintf("%.100q is not a volume of a module", in.Module+"/"+in.Name),
			Remedy: "use at most 63 letters, digits, dashes, dots and underscores, CONTAINER:/PATH for an image's VOLUME, or ./DIRECTORY",
		}
	}
	if err := moduledata.CheckNotHeld(ctx, c.Tx, in.Module); err != nil {
		return out, err
	}
	list, err := listVolumes(ctx, c, api.VolumeListIn{Module: in.Module, Node: node})
	if err != nil {
		return out, err
	}
	if list.Volumes, err = withDirectories(ctx, c.Tx, list.Volumes, in.Module, node); err != nil {
		return out, err
	}
	payloads, found := map[string]any{}, false
	for _, v := range list.Volumes {
		if !v.Superseded.IsZero() || (in.Existing != "" && !v.HasName(in.Existing)) {
			continue
		}
		found = true
		switch taken := slices.ContainsFunc(list.Volumes, func(other api.Volume) bool { return other.Node == v.Node && other.HasName(in.Name) }); {
		case !taken:
			payloads[v.Node] = in
		case in.Existing != "" && !v.HasName(in.Name):
			return out, &api.Error{
				Code: api.CodeConflict, Message: fmt.Sprintf("%s already has another volume %s on %s", in.Module, in.Name, v.Node),
				Remedy: "choose another name, or delete that volume with mesh volume rm if you do not need its data",
			}
		case in.Existing == "" && v.HasName(in.Name) && v.OtherNames != nil:
			return out, &api.Error{
				Code: api.CodeConflict, Message: fmt.Sprintf("%s is a name of a renamed volume on %s", in.Name, v.Node), Remedy: "choose another name",
			}
		}
	}
	if !found {
		message := "there is no volume " + in.Module + "/" + in.Existing
		if in.Existing == "" {
			message = in.Module + " has no volume to leave behind; a release creates its first volumes"
		}
		return out, &api.Error{Code: api.CodeNotFound, Message: message, Remedy: "mesh volume ls " + in.Module}
	}
	if len(payloads) == 0 {
		return out, inventory.KeepPathOfVolume(ctx, c.Context, c.Tx, in.Module, in.Name)
	}
	return enqueueCommandPerNode(ctx, c, command.NameVolume, 0, payloads)
}

// withDirectories adds to a module's volumes the project directories that are not names of one. node may be empty.
func withDirectories(ctx context.Context, q extension.Queryer, volumes []api.Volume, module, node string) ([]api.Volume, error) {
	reported, err := store.Value[map[string]json.RawMessage](ctx, q, "list the project directories of "+module, `
SELECT jsonb_object_agg(node, list) FROM mesh.reports, jsonb_extract_path(body, 'inventory', $2) list WHERE $1 IN ('', node) AND list IS NOT NULL`,
		node, projectdir.InventoryKey)
	if err != nil {
		return nil, err
	}
	for node, list := range reported {
		var onNode []schema.Volume
		for _, v := range volumes {
			if v.Node == node && v.Module == module {
				onNode = append(onNode, v.Volume)
			}
		}
		for _, dir := range projectdir.WithVolumes(module, onNode, projectdir.Reported(list, module))[len(onNode):] {
			volumes = append(volumes, api.Volume{Node: node, Volume: dir})
		}
	}
	return volumes, nil
}
