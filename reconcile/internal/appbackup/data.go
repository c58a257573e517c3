package appbackup

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/delivery"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/reconcile/nodes"
	"github.com/mesh-control/mesh/schema"
)

// postgresProvision is the provision whose databases are dumped.
const postgresProvision = "postgresql"

// systemModules store only what the mesh's own backup contains, or what can be rebuilt.
var systemModules = []string{"broker", "builder", "catalogue", "controller", "registry"}

// planner plans runs from one reading of the mesh.
type planner struct {
	q           extension.Queryer
	settings    settings
	mesh        compose.Mesh
	volumes     map[string][]api.Volume // as reported, by module
	assigned    map[string][]string     // nodes by module
	unreachable []string
}

func newPlanner(ctx context.Context, q extension.Queryer, s settings) (p *planner, err error) {
	p = &planner{q: q, settings: s, volumes: map[string][]api.Volume{}, assigned: map[string][]string{}}
	if p.mesh, err = inventory.Mesh(ctx, q); err != nil {
		return nil, err
	}
	for _, a := range p.mesh.Assignments {
		p.assigned[a.Module] = append(p.assigned[a.Module], a.Node)
	}
	volumes, err := inventory.Volumes(ctx, q, api.VolumeListIn{})
	if err != nil {
		return nil, err
	}
	for _, v := range volumes {
		p.volumes[v.Module] = append(p.volumes[v.Module], v)
	}
	p.unreachable, err = nodes.Unreachable(ctx, q)
	return p, err
}

// checkNodes returns an error unless all the nodes can run a step now.
func (p *planner) checkNodes(names ...string) error {
	for _, name := range names {
		i := slices.IndexFunc(p.mesh.Nodes, func(n compose.Node) bool { return n.Name == name })
		switch {
		case i < 0:
			return api.NoNode(name)
		case slices.Contains(p.unreachable, name):
			return unreachableError(name)
		case !slices.Contains(p.mesh.Nodes[i].Capabilities, command.CapabilityBackups):
			return hostTooOldError(name)
		}
	}
	return nil
}

// anyNode chooses a node for a step that needs only the target. It prefers those that are known to reach it.
func (p *planner) anyNode(module string) (string, error) {
	candidates := slices.Concat([]string{p.settings.Node}, p.assigned[module], p.assigned["controller"])
	for _, n := range p.mesh.Nodes {
		candidates = append(candidates, n.Name)
	}
	for _, name := range candidates {
		if p.checkNodes(name) == nil {
			return name, nil
		}
	}
	return "", &api.Error{Code: api.CodeBlocked, Message: "no reachable node has a mesh-host that supports backups", Remedy: "mesh node ls; upgrade the hosts"}
}

// servesPostgres reports whether a module is a PostgreSQL server. Its files are not backed up: a copy of a running
// server's files is inconsistent, and each database is dumped with the module that owns it.
func servesPostgres(manifest schema.Manifest) bool {
	return slices.ContainsFunc(manifest.Provides, func(p schema.Provision) bool { return p.Name == postgresProvision && p.Grants != "" }) &&
		slices.ContainsFunc(manifest.Resources, func(r schema.Resource) bool { return r.ID == "server" && r.Type == schema.TypeContainer })
}

// databases returns a module's own PostgreSQL databases.
func (p *planner) databases(module string) (parts []api.BackupPart) {
	for _, d := range p.mesh.Databases[module] {
		if d.Provision == postgresProvision && servesPostgres(p.mesh.Manifests[d.Provider].Document) {
			parts = append(parts, api.BackupPart{Kind: api.PartDatabase, Name: d.Name, Node: d.Node, Provider: d.Provider})
		}
	}
	return parts
}

// files returns the volumes and paths of a version of a module on a node.
func (p *planner) files(module, node string, manifest schema.Manifest) (parts []api.BackupPart) {
	if slices.Contains(systemModules, module) || servesPostgres(manifest) {
		return nil
	}
	data := compose.LocalData(manifest)
	for _, name := range data {
		if volume, ok := strings.CutPrefix(name, "volume "); ok {
			parts = append(parts, api.BackupPart{Kind: api.PartVolume, Name: volume, Node: node})
		} else if !slices.ContainsFunc(data, func(outer string) bool {
			return outer != name && strings.HasPrefix(name, strings.TrimSuffix(outer, "/")+"/")
		}) {
			parts = append(parts, api.BackupPart{Kind: api.PartPath, Name: name, Node: node})
		}
	}
	for _, v := range p.volumes[module] {
		if v.Node == node && usesImageVolume(manifest, v.Volume) {
			parts = append(parts, api.BackupPart{Kind: api.PartVolume, Name: v.Name, Node: node})
		}
	}
	return parts
}

// usesImageVolume reports whether a volume comes from the VOLUME instruction of one of the manifest's containers. It
// does not depend on v.InUse, which is false while the module is stopped.
func usesImageVolume(manifest schema.Manifest, v schema.Volume) bool {
	return slices.ContainsFunc(manifest.Resources, func(r schema.Resource) bool {
		return v.Resource == v.Module+"/"+r.ID && !slices.ContainsFunc(r.Mounts, func(m schema.Mount) bool { return m.Target == v.Target })
	})
}

// modulesWithData returns the sorted names of the assigned modules that have files or a database.
func (p *planner) modulesWithData() []string {
	found := map[string]bool{}
	for _, a := range p.mesh.Assignments {
		if !found[a.Module] {
			manifest, _ := p.mesh.Manifest(a)
			found[a.Module] = len(p.databases(a.Module))+len(p.files(a.Module, a.Node, manifest.Document)) > 0
		}
		for _, owner := range p.mesh.Shares[a.Module] {
			found[owner] = found[owner] || len(p.databases(owner)) > 0
		}
	}
	maps.DeleteFunc(found, func(_ string, hasData bool) bool { return !hasData })
	return slices.Sorted(maps.Keys(found))
}

// deployedData returns all parts of a module. The databases come first, so that the files that their rows refer to are
// in the backup too.
func (p *planner) deployedData(ctx context.Context, module string) ([]api.BackupPart, error) {
	parts := p.databases(module)
	for _, node := range p.assigned[module] {
		manifest, _, err := deployedVersion(ctx, p.q, module, node)
		if err != nil {
			return nil, err
		}
		parts = append(parts, p.files(module, node, manifest)...)
	}
	return parts, nil
}

// deployedVersion returns the manifest and settings that were last pushed to a node. They are empty if it lacks the module.
func deployedVersion(ctx context.Context, q extension.Queryer, module, node string) (schema.Manifest, map[string]string, error) {
	pushed, err := delivery.ReadPushed(ctx, q, node)
	if err != nil || !pushed.Has(module) {
		return schema.Manifest{}, nil, err
	}
	version := pushed.Version(module)
	documents, err := inventory.Documents(ctx, q, []string{version.Manifest})
	return documents[version.Manifest], version.Settings, err
}

// resolvePath returns the path that a part has on a node. The deployed module must use it, so that a backup cannot
// direct a restore elsewhere.
func resolvePath(ctx context.Context, q extension.Queryer, module, node, name string) (string, error) {
	manifest, given, err := deployedVersion(ctx, q, module, node)
	if err != nil {
		return "", err
	}
	if !slices.Contains(compose.LocalData(manifest), name) {
		return "", failure("the deployed version of " + module + " stores no data in " + name + "; roll it back to the version of the backup")
	}
	path, err := compose.ResolveDataPath(manifest, given, node, name)
	if err != nil {
		return "", failure(err.Error())
	}
	return path, nil
}
