package appbackup

import (
	"context"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
	"github.com/mesh-control/mesh/reconcile/internal/release/restorepoint"
	"github.com/mesh-control/mesh/schema"
)

// CheckRemoval implements [restorepoint.Service].
func (Points) CheckRemoval(ctx context.Context, q extension.Queryer, module string) (saves bool, err error) {
	p, err := newPlanner(ctx, q, settings{})
	if err != nil {
		return false, err
	}
	in := restorepoint.Request{Module: module}
	if err := p.selectRemovedData(ctx, &in); err != nil {
		return false, err
	}
	parts := slices.Concat(in.Parts, in.Leftovers)
	return len(parts) > 0, p.CheckHostsCurrent(parts)
}

// PlanRemoval implements [restorepoint.Service].
func (p Points) PlanRemoval(ctx context.Context, c *extension.Context, tx pgx.Tx, module string) (restorepoint.Request, error) {
	in := restorepoint.Request{ID: newRunID(), Module: module, Reason: "before the removal", Removal: true}
	s := service{Config: *p.Config}
	if err := s.captureVersion(ctx, tx, module, in.ID); err != nil {
		return in, err
	}
	versions, err := readSummaries(ctx, tx, module)
	if err != nil {
		return in, err
	}
	in.HasVersion = versions[in.ID] != nil
	return in, nil
}

// selectRemovedData selects all that a removal deletes, except disposable volumes.
func (p *planner) selectRemovedData(ctx context.Context, in *restorepoint.Request) error {
	superseded, err := moduledata.Superseded(ctx, p.q)
	if err != nil {
		return err
	}
	superseded = slices.DeleteFunc(superseded, func(d api.Database) bool { return d.Module != in.Module })
	if in.Leftovers, err = p.droppedParts(ctx, locateDatabases(superseded)); err != nil {
		return err
	}
	if in.Parts, err = p.droppedParts(ctx, p.Mesh.Databases[in.Module]); err != nil {
		return err
	}
	files, _, err := p.lastFiles(ctx, in.Module)
	if err != nil {
		return err
	}
	for _, part := range files {
		if part.Kind == api.PartVolume || isProjectPath(in.Module, part.Name) { // other paths stay
			in.Parts = append(in.Parts, part)
		}
	}
	for _, v := range p.Volumes[in.Module] {
		selected := slices.ContainsFunc(files, func(part api.BackupPart) bool { return part.Node == v.Node && v.HasName(part.Name) })
		if !selected && !isDisposable(p.ManifestOn(in.Module, v.Node), v.Volume) {
			in.Leftovers = append(in.Leftovers, api.BackupPart{Kind: api.PartVolume, Name: v.Name, Node: v.Node})
		}
	}
	return nil
}

func isProjectPath(module, name string) bool {
	return slices.ContainsFunc(command.ProjectDirectories(module), func(dir string) bool { return strings.HasPrefix(path.Clean(name)+"/", dir+"/") })
}

func isDisposable(manifest schema.Manifest, v schema.Volume) bool {
	return slices.ContainsFunc(manifest.Resources, func(r schema.Resource) bool {
		return slices.ContainsFunc(r.Mounts, func(m schema.Mount) bool { return m.Disposable && v.HasName(m.Volume) })
	})
}

func locateDatabases(described []api.Database) (databases []compose.Database) {
	for _, d := range described {
		provider, node, found := strings.Cut(d.Provider, "@")
		if !found {
			node = dbcluster.AllMembers
		}
		databases = append(databases, compose.Database{Module: d.Module, Provision: d.Provision, Provider: provider, Node: node, Name: d.Name})
	}
	return databases
}

// droppedParts returns those of the databases that Mesh can delete. It fails if one of them cannot be dumped.
func (p *planner) droppedParts(ctx context.Context, databases []compose.Database) (parts []api.BackupPart, err error) {
	for _, d := range databases {
		drop, err := secrets.DropCommand(ctx, p.q, p.Mesh, d)
		if err != nil {
			return nil, err
		}
		if drop == nil {
			continue
		}
		if provision, _ := survey.DumpedProvision(p.ManifestOn(d.Provider, d.Node)); provision != d.Provision {
			return nil, &api.Error{Code: api.CodeUnsupported, Message: "the provider cannot back up the " + d.Describe()}
		}
		parts = append(parts, api.BackupPart{Kind: api.PartDatabase, Name: d.Name, Node: d.Node, Provider: d.Provider})
	}
	return parts, nil
}

// lastFiles returns the files of a module's deployed version, or else of the one that ran last. hasRun is false if no version
// is known to have run; the files are then those of its newest build.
func (p *planner) lastFiles(ctx context.Context, module string) (parts []api.BackupPart, hasRun bool, err error) {
	if len(p.Deployed[module]) > 0 {
		return slices.DeleteFunc(p.DeployedData(module), func(part api.BackupPart) bool { return !survey.IsFile(part) }), true, nil
	}
	last, _, err := releases.LastDeployed(ctx, p.q, module)
	if err != nil {
		return nil, false, err
	}
	digests := map[string]string{} // by node, which is "" if it is unknown
	for node, version := range last {
		digests[node] = version.Manifest
	}
	if hasRun = len(digests) > 0; !hasRun {
		digests[""] = p.Mesh.Manifests[module].Digest
	}
	documents, err := inventory.Documents(ctx, p.q, slices.Collect(maps.Values(digests)))
	if err != nil {
		return nil, false, err
	}
	for _, node := range p.Mesh.Nodes {
		digest, ranHere := digests[node.Name]
		if !ranHere {
			digest = digests[""]
		}
		for _, part := range p.Files(module, node.Name, documents[digest]) {
			isCurrent := func(v api.Volume) bool { return v.Node == node.Name && v.HasName(part.Name) && v.Superseded.IsZero() }
			if ranHere || part.Kind == api.PartPath || slices.ContainsFunc(p.Volumes[module], isCurrent) {
				parts = append(parts, part)
			}
		}
	}
	return parts, hasRun, nil
}
