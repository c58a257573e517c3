package appbackup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/delivery"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/dbcluster"
	"github.com/mesh-control/mesh/reconcile/internal/moduledata"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/reconcile/nodes"
	"github.com/mesh-control/mesh/schema"
)

// systemModules store only what the mesh's own backup contains, or what can be rebuilt.
var systemModules = []string{"broker", "builder", "catalogue", "controller", "registry"}

// planner plans runs from one reading of the mesh.
type planner struct {
	q        extension.Queryer
	settings settings
	mesh     compose.Mesh
	volumes  map[string][]api.Volume // as reported, by module
	assigned map[string][]string     // nodes by module
	// deployed holds the manifests that were last pushed, by module and node.
	deployed    map[string]map[string]schema.Manifest
	unreachable []string
	cluster     inventory.Cluster
	conflicts   moduledata.Conflicts
	incomplete  moduledata.Incomplete
	removals    map[string]moduledata.Hold
	// restoresVersion is set while planning for the version of a backup, which has all of that backup's data.
	restoresVersion bool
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
	if p.deployed, err = readDeployed(ctx, q); err != nil {
		return nil, err
	}
	if p.incomplete, err = moduledata.ReadIncomplete(ctx, q); err != nil {
		return nil, err
	}
	if p.removals, err = moduledata.Removals(ctx, q); err != nil {
		return nil, err
	}
	if p.conflicts, err = moduledata.ReadConflicts(ctx, q); err != nil {
		return nil, err
	}
	if p.cluster, err = inventory.ReadCluster(ctx, q); err != nil {
		return nil, err
	}
	p.unreachable, err = nodes.Unreachable(ctx, q)
	return p, err
}

func readDeployed(ctx context.Context, q extension.Queryer) (map[string]map[string]schema.Manifest, error) {
	var byNode map[string]map[string]string
	err := q.QueryRow(ctx, `
SELECT coalesce(jsonb_object_agg(name, body->'modules'), '{}') FROM mesh.nodes,
  LATERAL (SELECT body FROM mesh.declarations WHERE node = name ORDER BY epoch DESC, generation DESC LIMIT 1) d`).Scan(&byNode)
	if err != nil {
		return nil, fmt.Errorf("list the deployed modules: %w", err)
	}
	digests := map[string]bool{}
	for _, modules := range byNode {
		for _, digest := range modules {
			digests[digest] = true
		}
	}
	documents, err := inventory.Documents(ctx, q, slices.Collect(maps.Keys(digests)))
	deployed := map[string]map[string]schema.Manifest{}
	for node, modules := range byNode {
		for module, digest := range modules {
			if deployed[module] == nil {
				deployed[module] = map[string]schema.Manifest{}
			}
			deployed[module][node] = documents[digest]
		}
	}
	return deployed, err
}

// manifestOn returns the version of a module that is deployed on a node, or else its newest build.
func (p *planner) manifestOn(module, node string) schema.Manifest {
	if manifest, deployed := p.deployed[module][node]; deployed {
		return manifest
	}
	return p.mesh.Manifests[module].Document
}

// checkNodes returns an error unless all the nodes can run a step now.
func (p *planner) checkNodes(names ...string) error {
	for _, name := range names {
		if name == dbcluster.AllMembers {
			if name = p.cluster.Contact(""); name == "" {
				return noMemberError()
			}
		}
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

// files returns the volumes and paths of a version of a module on a node.
func (p *planner) files(module, node string, manifest schema.Manifest) (parts []api.BackupPart) {
	if slices.Contains(systemModules, module) || servesDatabases(manifest) {
		return nil
	}
	storage := compose.LocalStorage(manifest)
	for _, name := range storage.Paths {
		contains := func(outer string) bool {
			return outer != name && strings.HasPrefix(name, strings.TrimSuffix(outer, "/")+"/")
		}
		if !slices.ContainsFunc(storage.Paths, contains) {
			parts = append(parts, api.BackupPart{Kind: api.PartPath, Name: name, Node: node})
		}
	}
	for _, name := range storage.Volumes {
		parts = append(parts, api.BackupPart{Kind: api.PartVolume, Name: name, Node: node})
	}
	for _, v := range p.volumes[module] {
		if !v.InUse && p.discards(module, v.Name) {
			continue
		}
		if name := imageVolumeName(manifest, v.Volume); v.Node == node && name != "" && !slices.ContainsFunc(storage.Volumes, v.HasName) {
			parts = append(parts, api.BackupPart{Kind: api.PartVolume, Name: name, Node: node})
		}
	}
	return parts
}

// imageVolumeName returns the name under which one of the manifest's containers gets a volume for a VOLUME, or "". It
// does not depend on v.InUse, which is false while the module is stopped.
func imageVolumeName(manifest schema.Manifest, v schema.Volume) string {
	for _, name := range v.Names() {
		for _, r := range manifest.Resources {
			target, isOwn := strings.CutPrefix(name, r.ID+":")
			if isOwn && !slices.ContainsFunc(r.Mounts, func(m schema.Mount) bool { return m.Target == target }) {
				return name
			}
		}
	}
	return ""
}

// modulesWithData returns the sorted names of the deployed modules that have files or a database.
func (p *planner) modulesWithData() []string {
	found := map[string]bool{}
	for module := range p.deployed {
		found[module] = found[module] || len(p.deployedData(module)) > 0
		for _, owner := range p.mesh.Shares[module] {
			found[owner] = found[owner] || len(p.databases(owner)) > 0
		}
	}
	maps.DeleteFunc(found, func(_ string, hasData bool) bool { return !hasData })
	return slices.Sorted(maps.Keys(found))
}

// deployedData returns all parts of a module. The databases come first, so that the files that their rows refer to are
// in the backup too.
func (p *planner) deployedData(module string) []api.BackupPart {
	parts := p.databases(module)
	for _, node := range slices.Sorted(maps.Keys(p.deployed[module])) {
		parts = append(parts, p.files(module, node, p.deployed[module][node])...)
	}
	return parts
}

func (p *planner) hasFiles(module string) bool {
	return slices.ContainsFunc(p.deployedData(module), isFile)
}

// uncoveredData returns the parts of a deployed module's last backup that still exist, but that a backup would now omit.
func (p *planner) uncoveredData(module string, last api.DataBackup) []api.BackupPart {
	covered := p.deployedData(module)
	return slices.DeleteFunc(slices.Clone(last.Parts), func(part api.BackupPart) bool {
		_, deployedThere := p.deployed[module][part.Node]
		isVolume := func(v api.Volume) bool {
			return part.Kind == api.PartVolume && v.Name == part.Name && v.Node == part.Node
		}
		isDatabase := func(d compose.Database) bool {
			return part.Kind == api.PartDatabase && d.Name == part.Name && d.Node == part.Node && d.Provider == part.Provider
		}
		hasVolume := deployedThere && slices.ContainsFunc(p.volumes[module], isVolume)
		exists := hasVolume || slices.ContainsFunc(p.mesh.Databases[module], isDatabase)
		return !exists || indexOfPart(covered, part) >= 0
	})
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
	if !slices.Contains(compose.LocalStorage(manifest).Paths, name) {
		return "", failure("the deployed version of " + module + " stores no data in " + name + "; roll it back to the version of the backup")
	}
	path, err := compose.ResolveDataPath(manifest, given, node, name)
	if err != nil {
		return "", failure(err.Error())
	}
	return path, nil
}
