package inventory

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// readReportedPaths returns the files outside volumes from the last reports of a module's nodes. An empty module selects all.
func readReportedPaths(ctx context.Context, q Queryer, module string) (all []api.WrittenPath, _ error) {
	reported, err := store.Value[map[string]json.RawMessage](ctx, q, "list the data outside volumes", `
SELECT jsonb_strip_nulls(jsonb_object_agg(node, body->'inventory'->$2::text->'paths')) FROM mesh.reports
WHERE $1 = '' OR node IN (SELECT node FROM mesh.assignments WHERE module = $1)`, module, written.InventoryKey)
	if err != nil {
		return nil, err
	}
	for _, node := range slices.Sorted(maps.Keys(reported)) {
		var paths []api.WrittenPath
		_ = json.Unmarshal(reported[node], &paths) // one node's malformed list must not hide the others
		for _, found := range paths {
			found.Node = node
			if module == "" || schema.ModuleOf(found.Resource) == module {
				all = append(all, found)
			}
		}
	}
	return all, nil
}

// PendingVolumes returns the data that is still in containers and is not discarded, as the volumes that would keep it. A host backs
// the data up under these names, and creates the volumes when the module stops. An empty module selects all.
func PendingVolumes(ctx context.Context, q Queryer, module string) (volumes []api.Volume, _ error) {
	reported, err := readReportedPaths(ctx, q, module)
	if err != nil {
		return nil, err
	}
	if len(reported) == 0 {
		return nil, nil
	}
	var rules map[string][]api.PathRule
	if err := q.QueryRow(ctx, `SELECT `+pathRulesSQL).Scan(&rules); err != nil {
		return nil, fmt.Errorf("list the kept and discarded paths: %w", err)
	}
	for _, found := range reported {
		owner, container, _ := strings.Cut(found.Resource, "/")
		discards := func(r api.PathRule) bool { return !r.Keep && ruleCovers(r, found) }
		isListed := func(v api.Volume) bool { // an update can report both of its containers
			return v.Node == found.Node && v.Module == owner && v.Name == written.VolumeName(container, found.Path)
		}
		if found.Storable && !slices.ContainsFunc(rules[owner], discards) && !slices.ContainsFunc(volumes, isListed) {
			v := schema.Volume{Module: owner, Name: written.VolumeName(container, found.Path), InUse: true}
			volumes = append(volumes, api.Volume{Node: found.Node, Volume: v})
		}
	}
	return volumes, nil
}

// UnsavedPoints returns, by node, the failed restore points whose containers the hosts retain.
func UnsavedPoints(ctx context.Context, q Queryer) (map[string][]written.Point, error) {
	var unsaved []struct {
		Node  string
		Point json.RawMessage
	}
	err := q.QueryRow(ctx, `
SELECT jsonb_agg(jsonb_build_object('node', node, 'point', point))
FROM mesh.reports, jsonb_path_query(body->'inventory'->$1::text, '$.points[*] ? (exists(@.container))') point`, written.InventoryKey).Scan(&unsaved)
	if err != nil {
		return nil, fmt.Errorf("list the containers with unsaved files: %w", err)
	}
	points := map[string][]written.Point{}
	for _, one := range unsaved {
		var point written.Point
		if json.Unmarshal(one.Point, &point) == nil { // one node's malformed list must not hide the others
			points[one.Node] = append(points[one.Node], point)
		}
	}
	return points, nil
}
