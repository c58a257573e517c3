package removal

import (
	"context"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
)

func (p *Plan) add(d Data) {
	if d.Module = p.Module; !slices.Contains(p.Data, d) {
		p.Data = append(p.Data, d)
	}
}

func (p *Plan) addData(ctx context.Context, q extension.Queryer, mesh compose.Mesh) error {
	if err := p.addFiles(ctx, q, mesh); err != nil {
		return err
	}
	if err := p.addDatabases(ctx, q, mesh); err != nil {
		return err
	}
	return p.addExtras(ctx, q)
}

// addExtras reads every version that a node is known to have had, because an extra database stays when a later one omits it.
func (p *Plan) addExtras(ctx context.Context, q extension.Queryer) error {
	if p.Extras != nil || !slices.ContainsFunc(p.Data, func(d Data) bool { return d.Provider != "" }) {
		return nil
	}
	digests, err := store.Value[[]string](ctx, q, "list the past versions of "+p.Module,
		`SELECT ARRAY(SELECT DISTINCT body->'modules'->>$1::text FROM mesh.declarations WHERE body->'modules' ? $1)`, p.Module)
	if err != nil {
		return err
	}
	last, _, err := releases.LastDeployed(ctx, q, p.Module) // it outlives the declarations
	if err != nil {
		return err
	}
	for _, version := range last {
		digests = append(digests, version.Manifest)
	}
	documents, err := inventory.Documents(ctx, q, digests)
	if err != nil {
		return err
	}
	p.Extras = map[string][]string{}
	for _, document := range documents {
		for _, required := range document.Requires {
			names := slices.Concat(p.Extras[required.Name], required.ExtraDatabases())
			p.Extras[required.Name] = slices.Compact(slices.Sorted(slices.Values(names)))
		}
	}
	return nil
}

// addFiles adds the volumes and paths. It reads the deployed manifests too, because a node's report can lag behind them.
func (p *Plan) addFiles(ctx context.Context, q extension.Queryer, mesh compose.Mesh) error {
	reported, err := inventory.Volumes(ctx, q, api.VolumeListIn{Module: p.Module})
	if err != nil {
		return err
	}
	pending, err := inventory.PendingVolumes(ctx, q, p.Module)
	if err != nil {
		return err
	}
	for _, v := range slices.Concat(reported, pending) {
		p.add(Data{Kind: Volume, Name: v.Name, Node: v.Node})
	}
	digests, err := deployedDigests(ctx, q, p.Module)
	if err != nil {
		return err
	}
	documents, err := inventory.Documents(ctx, q, slices.Collect(maps.Values(digests)))
	if err != nil {
		return err
	}
	for _, node := range slices.Sorted(maps.Keys(digests)) {
		storage := compose.LocalStorage(documents[digests[node]])
		for _, name := range storage.Volumes {
			p.add(Data{Kind: Volume, Name: name, Node: node})
		}
		p.addPaths(storage.Paths, node)
	}
	// Nodes do not report paths. Any that has had the module may have them, or any at all if that is no longer known.
	nodes, err := nodesThatDeclared(ctx, q, p.Module, math.MaxInt32)
	if err != nil {
		return err
	}
	newest := compose.LocalStorage(mesh.Manifests[p.Module].Document)
	for _, node := range mesh.Nodes {
		if len(nodes) == 0 || slices.Contains(nodes, node.Name) {
			p.addPaths(newest.Paths, node.Name)
		}
	}
	return nil
}

func (p *Plan) addPaths(paths []string, node string) {
	for _, name := range paths {
		if slices.ContainsFunc(command.ProjectDirectories(p.Module), func(dir string) bool { return strings.HasPrefix(name+"/", dir+"/") }) {
			p.add(Data{Kind: ProjectPath, Name: name, Node: node})
		} else if !slices.Contains(p.HostPaths, name) {
			p.HostPaths = append(p.HostPaths, name)
		}
	}
}

func (p *Plan) addDatabases(ctx context.Context, q extension.Queryer, mesh compose.Mesh) error {
	for _, d := range mesh.Databases[p.Module] {
		p.add(Data{Kind: Database, Name: d.Name, Node: d.Node, Provider: d.Provider, Provision: d.Provision})
	}
	superseded, err := moduledata.Superseded(ctx, q)
	if err != nil {
		return err
	}
	for _, d := range superseded {
		if provider, node, _ := strings.Cut(d.Provider, "@"); d.Module == p.Module {
			p.add(Data{Kind: SupersededDatabase, Name: d.Name, Node: node, Provider: provider, Provision: d.Provision})
		}
	}
	return nil
}

// deployedDigests returns a module's manifest in the last declaration of each node that has it.
func deployedDigests(ctx context.Context, q extension.Queryer, module string) (byNode map[string]string, err error) {
	return store.Value[map[string]string](ctx, q, "list the deployed versions of "+module, `
SELECT coalesce(jsonb_object_agg(n.name, d.digest), '{}') FROM mesh.nodes n, LATERAL (
  SELECT body->'modules'->>$1::text AS digest FROM mesh.declarations WHERE node = n.name ORDER BY epoch DESC, generation DESC LIMIT 1) d
WHERE d.digest IS NOT NULL`, module)
}
