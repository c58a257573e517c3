package dispatch

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/schema"
)

// findTargetResources returns the containers and services that match t in each node's last pushed declaration.
func findTargetResources(ctx context.Context, q inventory.Queryer, t api.Target) ([]api.NodeResources, error) {
	return findDeclaredResources(ctx, q, t, 0)
}

// findEndedResources also finds the resources that the last push has removed, as after a failed first deploy. Hosts retain their logs.
// A stopped module is refused regardless.
func findEndedResources(ctx context.Context, q inventory.Queryer, t api.Target) ([]api.NodeResources, error) {
	found, err := findTargetResources(ctx, q, t)
	if err != nil && inventory.CheckNotStopped(ctx, q, t.Module) == nil {
		if removed, earlierErr := findDeclaredResources(ctx, q, t, 1); earlierErr == nil {
			return removed, nil
		}
	}
	return found, err
}

// findDeclaredResources searches one declaration of each node, after skipping the newest ones.
func findDeclaredResources(ctx context.Context, q inventory.Queryer, t api.Target, skip int) ([]api.NodeResources, error) {
	rows, err := q.Query(ctx, `
SELECT d.node, r->>'id', r->>'type', r->'entrypoint' IS NOT DISTINCT FROM $4
FROM mesh.nodes n, LATERAL (SELECT node, body FROM mesh.declarations WHERE node = n.name ORDER BY epoch DESC, generation DESC OFFSET $3 LIMIT 1) d,
  jsonb_array_elements(d.body->'resources') WITH ORDINALITY AS e(r, place)
WHERE $1 IN ('', n.name) AND split_part(r->>'id', '/', 1) = $2 ORDER BY d.node, place`, t.Node, t.Module, skip, []string{vm.Program, vm.CommandRun})
	if err != nil {
		return nil, fmt.Errorf("look up the module's containers and services in the nodes' last pushed declarations: %w", err)
	}
	var node, id, kind string
	var isVM bool
	found, others := []api.NodeResources{}, map[string]string{}
	_, err = pgx.ForEachRow(rows, []any{&node, &id, &kind, &isVM}, func() error {
		runs := kind == schema.TypeContainer || kind == schema.TypeService
		_, name, _ := strings.Cut(id, "/")
		if !runs || (t.Resource != "" && !copies.Selects(t.Resource, name)) {
			others[name] = kind
			return nil
		}
		if len(found) == 0 || found[len(found)-1].Node != node {
			found = append(found, api.NodeResources{Node: node})
		}
		last := &found[len(found)-1]
		last.Resources = append(last.Resources, api.RunningResource{ID: id, Type: kind, VM: isVM})
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("find the module's resources in pushed declarations: %w", err)
	}
	if len(found) == 0 {
		if _, exists := others[t.Resource]; !exists {
			if err := inventory.CheckNotStopped(ctx, q, t.Module); err != nil {
				return nil, err
			}
		}
		pushed := len(others) > 0
		if !pushed { // the module may have been pushed without any resources
			err = q.QueryRow(ctx, `
SELECT EXISTS (SELECT FROM (SELECT DISTINCT ON (node) body FROM mesh.declarations WHERE $1 = '' OR node = $1 ORDER BY node, epoch DESC, generation DESC) d
  WHERE d.body->'modules' ? $2)`, t.Node, t.Module).Scan(&pushed)
			if err != nil {
				return nil, fmt.Errorf("check whether the command's target module has been pushed to a node: %w", err)
			}
		}
		return nil, targetNotFoundError(t, pushed, others)
	}
	return found, nil
}

// targetNotFoundError explains why t matches no container or service. modulePushed says whether the module is
// deployed on any of the targeted nodes. otherResources holds the types of the module's resources, keyed by
// name.
func targetNotFoundError(t api.Target, modulePushed bool, otherResources map[string]string) error {
	problem := &api.Error{Code: api.CodeNotFound, Remedy: "mesh status lists modules and the nodes that have them"}
	kind, exists := otherResources[t.Resource]
	switch {
	case !modulePushed && t.Node != "":
		problem.Message = "module " + t.Module + " is not deployed on node " + t.Node
	case !modulePushed:
		problem.Message = "module " + t.Module + " is not deployed on any node"
	case t.Resource == "" || len(otherResources) == 0:
		problem.Message = "module " + t.Module + " has neither containers nor services"
		problem.Remedy = "mesh graph shows the modules that it requires"
	case kind == schema.TypeJob:
		problem.Message = fmt.Sprintf("%s/%s is a job", t.Module, t.Resource)
		problem.Remedy = fmt.Sprintf("mesh job logs %s/%s prints its output, and mesh run starts it", t.Module, t.Resource)
	case exists && kind != schema.TypeContainer && kind != schema.TypeService:
		problem.Message = fmt.Sprintf("%s/%s is not a container or service: its type is %s", t.Module, t.Resource, kind)
	default:
		problem.Message = fmt.Sprintf("module %s has no resource %q", t.Module, t.Resource)
		problem.Remedy = "available resources: " + strings.Join(slices.Sorted(maps.Keys(otherResources)), ", ")
	}
	return problem
}

func resourceIDs(resources []api.RunningResource) []string {
	ids := make([]string, len(resources))
	for i, resource := range resources {
		ids[i] = resource.ID
	}
	return ids
}
