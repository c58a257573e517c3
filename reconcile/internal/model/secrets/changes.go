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

// DatabaseChanges returns a warning for each module whose replica a push would switch to another database. before may be nil.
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
SELECT DISTINCT ON (l.consumer, l.provision) l.consumer,
  format('%s on %s@%s', l.database, l.provider, l.provider_node), format('%s on %s@%s', o.database, o.provider, o.provider_node)
FROM mesh.logins l JOIN mesh.logins o USING (consumer, provision)
WHERE l.node = $1 AND l.credential_info = ANY($2) AND (l.database, l.provider, l.provider_node) <> (o.database, o.provider, o.provider_node)
  AND o.credential_info = ANY($3)
ORDER BY l.consumer, l.provision, o.node, o.version`, after.Node, added, old)
	if err != nil {
		return nil, fmt.Errorf("compare the databases used on node %s: %w", after.Node, err)
	}
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (w api.PlanWarning, err error) {
		var next, previous string
		err = row.Scan(&w.Module, &next, &previous)
		w.Message = fmt.Sprintf("%s switches from database %s to %s; no data is copied", w.Module, previous, next)
		w.Remedy = "mesh database ls"
		return w, err
	})
}
