package releases

import (
	"context"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/reconcile/internal/release/jobs"
)

// replicaDatabases identifies the databases of each replica. It is empty if all replicas use the same ones.
type replicaDatabases map[replica]string

// readDatabases sets p.databases for a deploy that may run release jobs.
func (p *planner) readDatabases(ctx context.Context, q extension.Queryer) error {
	hasJobs := func(node string) bool { return len(jobs.ReleaseJobs(p.Module, p.Targets[node].state().Resources)) > 0 }
	if p.Kind != api.ReleaseDeploy || !slices.ContainsFunc(sortedKeys(p.Targets), hasJobs) {
		return nil
	}
	several, err := secrets.UsesSeveralDatabases(ctx, q, p.Module)
	if err != nil {
		return err
	}
	if !several {
		return nil
	}
	mesh, err := inventory.MeshOfDependencies(ctx, q)
	if err != nil {
		return err
	}
	p.databases = replicaDatabases{}
	for _, node := range mesh.Nodes {
		for _, placed := range compose.Resolve(mesh, node.Name).Modules {
			if placed.Assignment.Module != p.Module {
				continue
			}
			for _, provision := range sortedKeys(placed.Bindings) {
				if b := placed.Bindings[provision]; b.Grants != "" {
					p.databases[replica{Module: p.Module, Node: node.Name}] += fmt.Sprintln(b.Module, b.Node, b.Access.Database)
				}
			}
		}
	}
	return nil
}

// differ reports whether two replicas are known to use different databases.
func (d replicaDatabases) differ(module, node, other string) bool {
	a := d[replica{Module: module, Node: node}]
	b := d[replica{Module: module, Node: other}]
	return a != "" && b != "" && a != b
}

// group divides a module's nodes by their databases, and retains their order.
func (d replicaDatabases) group(module string, nodes []string) (groups [][]string) {
	for _, node := range nodes {
		i := slices.IndexFunc(groups, func(group []string) bool { return !d.differ(module, node, group[0]) })
		if i < 0 {
			groups = append(groups, []string{node})
			continue
		}
		groups[i] = append(groups[i], node)
	}
	return groups
}
