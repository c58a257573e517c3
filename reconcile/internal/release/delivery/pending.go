package delivery

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/nodehealth"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
)

// ReadMesh returns the facts that the plans of one request share, without any nodes or running jobs.
func ReadMesh(ctx context.Context, q inventory.Queryer) (m plan.Mesh, err error) {
	if m.Holds, err = moduledata.Holds(ctx, q); err != nil {
		return m, err
	}
	if m.Incomplete, err = inventory.IncompleteData(ctx, q); err != nil {
		return m, err
	}
	if m.Conflicts, err = moduledata.ReadConflicts(ctx, q); err != nil {
		return m, err
	}
	if m.Rejections, err = readRejections(ctx, q); err != nil {
		return m, err
	}
	if m.Kept, err = readKeptVersions(ctx, q); err != nil {
		return m, err
	}
	if m.Stopped, err = inventory.Stopped(ctx, q); err != nil {
		return m, err
	}
	m.Unreachable, err = nodehealth.Unreachable(ctx, q)
	return m, err
}

// ReadPending returns what decides a push to some nodes, except for the unfinished releases and rollouts.
func ReadPending(ctx context.Context, q inventory.Queryer, nodes []string, retry bool) (p plan.Pending, err error) {
	if p.Mesh, err = ReadMesh(ctx, q); err != nil {
		return p, err
	}
	if p.Moves, err = readAddressMoves(ctx, q); err != nil {
		return p, err
	}
	if p.Replacements, err = readReplacements(ctx, q, retry); err != nil {
		return p, err
	}
	nodes = slices.Clone(nodes)
	for _, move := range p.Moves {
		nodes = append(nodes, move.InvolvedNodes()...)
	}
	for _, r := range p.Replacements {
		nodes = append(nodes, r.Nodes...)
	}
	if p.Nodes, err = ReadPushedBriefly(ctx, q, nodes); err != nil {
		return p, err
	}
	if p.LeftVolumes, err = findLeftVolumes(ctx, q, p.Nodes); err != nil {
		return p, err
	}
	if slices.ContainsFunc(nodes, func(node string) bool { return p.Nodes[node].IsAheadOfBackup() }) {
		p.Silent, err = inventory.SilentSinceRestore(ctx, q)
	}
	return p, err
}

func readReplacements(ctx context.Context, q inventory.Queryer, retry bool) (all []plan.Replacement, _ error) {
	successors, err := store.Value[[]string](ctx, q, "list the new modules that are held back", `
SELECT ARRAY(SELECT b->>'module' FROM mesh.node_state, jsonb_array_elements(blocked) b WHERE blocked <> '[]' AND b->>'reason' = ANY($1)
  UNION SELECT module FROM mesh.rejected_versions r JOIN mesh.node_state s USING (node) WHERE NOT $2 AND s.pushed > 0 AND NOT EXISTS (
    SELECT FROM mesh.node_parts p WHERE (node, kind, name) = (r.node, 'module', r.module) AND `+sentManifestSQL+` IS NOT NULL))`,
		[]string{compose.DataElsewhere, compose.RouteInvalid}, retry)
	if err != nil {
		return nil, err
	}
	if len(successors) == 0 {
		return nil, nil
	}
	mesh, err := inventory.Mesh(ctx, q)
	if err != nil {
		return nil, err
	}
	assigned := map[string][]string{}
	for _, a := range mesh.Assignments {
		assigned[a.Module] = append(assigned[a.Module], a.Node)
	}
	for _, successor := range successors {
		for module := range mesh.Manifests {
			if len(assigned[successor]) > 0 && len(assigned[module]) == 0 && replaces(mesh, successor, module) {
				all = append(all, plan.Replacement{Module: module, Successor: successor, Nodes: assigned[successor]})
			}
		}
	}
	return all, nil
}

func replaces(mesh compose.Mesh, successor, module string) bool {
	next, old := mesh.Manifests[successor].Document.Source, mesh.Manifests[module].Document.Source
	hasItsPlace := next.Repository == old.Repository && next.Path == old.Path && next.Environment == old.Environment
	return hasItsPlace || slices.ContainsFunc(mesh.Handovers[successor], func(h compose.Handover) bool { return h.Previous == module })
}

// NodesNeedingAttention returns those of the nodes that are behind, or on which a module is held back. It reads none of their parts.
func NodesNeedingAttention(ctx context.Context, q inventory.Queryer, nodes []string) (found []string, _ error) {
	all, err := readPushProgress(ctx, q, nodes)
	if err != nil {
		return nil, err
	}
	for _, f := range all {
		if f.isBehind() || len(f.Blocked) > 0 {
			found = append(found, f.Name)
		}
	}
	return found, nil
}

// ReadPins returns the pinned modules, by node.
func ReadPins(ctx context.Context, q inventory.Queryer, nodes []string) (map[string]map[string]api.Pin, error) {
	return store.Value[map[string]map[string]api.Pin](ctx, q, "read pinned modules",
		`SELECT jsonb_object_agg(name, `+pinsSQL+`) FROM unnest($1::text[]) n (name)`, nodes)
}

// ReadBlocked returns the distinct reasons for which composition holds modules back.
func ReadBlocked(ctx context.Context, q inventory.Queryer) ([]api.Blocked, error) {
	return store.Value[[]api.Blocked](ctx, q, "list the modules that are held back",
		`SELECT jsonb_agg(DISTINCT b) FROM mesh.node_state, jsonb_array_elements(blocked) b WHERE blocked <> '[]'`)
}
