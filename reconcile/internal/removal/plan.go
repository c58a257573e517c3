package removal

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/upload"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/builds"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/moduledata"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/reconcile/secrets"
)

// listData describes the volumes, directories and databases that --delete-data deletes.
func listData(ctx context.Context, tx pgx.Tx, mesh compose.Mesh, module string) (data []string, _ error) {
	volumes, volumesErr := inventory.Volumes(ctx, tx, api.VolumeListIn{Module: module})
	for _, v := range volumes {
		data = append(data, "the volume "+v.Name+" on "+v.Node)
	}
	project, _ := directories(mesh, module)
	for _, dir := range project {
		data = append(data, "the path "+dir+" on its nodes")
	}
	for _, d := range mesh.Databases[module] {
		data = append(data, "the "+d.Describe())
	}
	superseded, err := moduledata.Superseded(ctx, tx)
	for _, d := range superseded {
		if d.Module == module {
			data = append(data, "the superseded database "+d.Name+" on "+d.Provider)
		}
	}
	return data, errors.Join(volumesErr, err)
}

func describe(ctx context.Context, tx pgx.Tx, mesh compose.Mesh, in api.ModuleRemoveIn) (api.ModuleRemoval, error) {
	withData, dataErr := listData(ctx, tx, mesh, in.Module)
	nodes, nodesErr := DeployedNodes(ctx, tx, in.Module)
	names, namesErr := secrets.OwnSecretNames(ctx, tx, in.Module)
	source, err := builds.SourceOf(ctx, tx, in.Module)
	_, paths := directories(mesh, in.Module)
	plan := api.ModuleRemoval{Removed: []string{}, Kept: []string{}, HasData: len(withData)+len(paths) > 0}
	for _, node := range nodes {
		plan.Removed = append(plan.Removed, "the replica and its jobs on "+node)
	}
	for _, host := range slices.Sorted(maps.Keys(mesh.HostNames)) {
		name := mesh.HostNames[host]
		if name.Owner == in.Module || slices.ContainsFunc(name.Claims, func(c compose.RouteClaim) bool { return c.Module == in.Module }) {
			plan.Removed = append(plan.Removed, "the routes of "+host)
		}
	}
	for _, dir := range paths {
		plan.Kept = append(plan.Kept, "the path "+dir+" on its nodes, until you delete it there")
	}
	// Data is often useless without the keys and passwords that it was written with, so they stay together.
	withData = append(withData, "its builds and releases")
	if len(names) > 0 {
		withData = append(withData, "its secrets and config: "+strings.Join(names, ", "))
	}
	switch {
	case source.Shared:
		plan.Kept = append(plan.Kept, fmt.Sprintf("%s in %s; the module is listed until you delete that file", path.Join(source.Path, "module.json"), source.URL))
	case upload.ModuleOf(source.URL) != "":
		withData = append(withData, "its snapshot")
	case source.URL != "":
		withData = append(withData, "the watch on "+source.URL+", with its credential and build secrets")
	}
	if plan.HasData && !in.DeleteData {
		plan.Kept = append(withData, plan.Kept...)
	} else {
		plan.Removed = append(plan.Removed, withData...)
	}
	return plan, errors.Join(dataErr, nodesErr, namesErr, err)
}
