package secrets

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// DatabaseChanges returns a warning for each module that a push would connect to other data than before: its
// replica switches databases, or is new and gets a separate one from an outdated postgres. before may be nil.
func DatabaseChanges(ctx context.Context, q extension.Queryer, before, after *schema.Declaration) ([]api.PlanWarning, error) {
	var old []string
	if before != nil {
		old, _ = sealedLogins(*before)
	}
	added, _ := sealedLogins(*after)
	if added = slices.DeleteFunc(added, func(info string) bool { return slices.Contains(old, info) }); len(added) == 0 {
		return nil, nil
	}
	rows, err := q.Query(ctx, `
SELECT DISTINCT ON (l.consumer, l.provision) l.consumer, coalesce(o.credential_info = ANY($3), false) AS replaced,
  format('%s on %s@%s', l.database, l.provider, l.provider_node), format('%s on %s@%s', o.database, o.provider, o.provider_node)
FROM mesh.logins l JOIN mesh.logins o USING (consumer, provision)
WHERE l.node = $1 AND l.credential_info = ANY($2) AND (l.database, l.provider, l.provider_node) <> (o.database, o.provider, o.provider_node)
  AND (o.credential_info = ANY($3) OR l.provider = 'postgres' AND NOT l.shared AND l.version = 1 AND o.node <> l.node)
ORDER BY l.consumer, l.provision, replaced DESC, o.node, o.version`, after.Node, added, old)
	if err != nil {
		return nil, fmt.Errorf("compare the databases used on node %s: %w", after.Node, err)
	}
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (w api.PlanWarning, err error) {
		var replaced bool
		var next, other string
		err = row.Scan(&w.Module, &replaced, &next, &other)
		if replaced {
			w.Message = fmt.Sprintf("%s switches from database %s to %s; no data is copied", w.Module, other, next)
			w.Remedy = "mesh database ls"
		} else {
			w.Message = fmt.Sprintf("%s gets the separate database %s, without the data in %s", w.Module, next, other)
			w.Remedy = "to give all replicas one database, first run mesh deploy postgres"
		}
		return w, err
	})
}
