package inventory

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// Volumes returns the volumes in the nodes' last reports, sorted by module, name and node.
func Volumes(ctx context.Context, q Queryer, filter api.VolumeListIn) ([]api.Volume, error) {
	rows, err := q.Query(ctx, `
SELECT node, received_at, body->'inventory'->$2::text, (
  SELECT jsonb_object_agg(module || '/' || name, jsonb_build_object('superseded', vacated_at, 'laterUse', later_use))
  FROM mesh.vacated_nodes v, unnest(volumes) AS name
  WHERE v.node = r.node AND NOT EXISTS (SELECT FROM mesh.assignments a WHERE (a.module, a.node) = (v.module, v.node)))
FROM mesh.reports r WHERE $1 IN ('', node) AND body->'inventory' ? $2
  AND ($3 = '' OR body->'inventory'->$2::text @> jsonb_build_array(jsonb_build_object('module', $3::text)))`,
		filter.Node, schema.InventoryVolumes, filter.Module)
	if err != nil {
		return nil, fmt.Errorf("list volumes: %w", err)
	}
	all := []api.Volume{}
	var volume api.Volume
	var text []byte
	var vacated map[string]api.Volume // by module/name
	_, err = pgx.ForEachRow(rows, []any{&volume.Node, &volume.Reported, &text, &vacated}, func() error {
		var reported []schema.Volume
		_ = json.Unmarshal(text, &reported) // ignore a malformed list, so that one node cannot break `mesh plan` for all nodes
		for _, volume.Volume = range reported {
			if volume.Name != "" && (filter.Module == "" || volume.Module == filter.Module) {
				left := vacated[volume.Module+"/"+volume.Name]
				volume.Superseded, volume.LaterUse = left.Superseded, left.LaterUse
				all = append(all, volume)
			}
		}
		vacated = nil
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list volumes: %w", err)
	}
	slices.SortFunc(all, func(a, b api.Volume) int {
		return cmp.Or(cmp.Compare(a.Module, b.Module), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Node, b.Node))
	})
	return all, nil
}
