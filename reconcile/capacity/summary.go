package capacity

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/extension"
)

// ScheduledReplica is the scheduler's view of one replica.
type ScheduledReplica struct {
	Module string
	Node   string // empty unless the module is assigned there
	Reason string // why the replica has no node, or cannot leave an unusable one
	Heal   bool
}

// ScheduledReplicas lists the replicas whose start time has passed, sorted by module.
func ScheduledReplicas(ctx context.Context, q extension.Queryer) ([]ScheduledReplica, error) {
	rows, err := q.Query(ctx, `
SELECT r.module, coalesce(a.node, ''), r.reason, r.heal FROM mesh.reservations r
LEFT JOIN mesh.allocations l ON l.reservation = r.id LEFT JOIN mesh.assignments a ON a.node = l.node AND a.module = r.module
WHERE r.module <> '' AND r.ended_at IS NULL AND (r.state = 'bound' OR r.starts_at <= mesh.mesh_now()) ORDER BY r.module, r.created_at, r.id`)
	if err != nil {
		return nil, fmt.Errorf("list scheduled replicas: %w", err)
	}
	return pgx.CollectRows(rows, pgx.RowToStructByPos[ScheduledReplica])
}

// HasReplicas reports whether the scheduler maintains replicas of a module in a pool, for the given tenant.
func HasReplicas(ctx context.Context, q extension.Queryer, module, pool, tenant string) (found bool, err error) {
	err = q.QueryRow(ctx, `
SELECT EXISTS (SELECT FROM mesh.reservations WHERE module = $1 AND module <> '' AND pool = $2 AND tenant = $3 AND replica AND ended_at IS NULL)`,
		module, pool, tenant).Scan(&found)
	if err != nil {
		return false, fmt.Errorf("look up the replicas of module %s: %w", module, err)
	}
	return found, nil
}

// DelayedReplicas returns, by module, the start times of the replicas that [ScheduledReplicas] omits, earliest first.
func DelayedReplicas(ctx context.Context, q extension.Queryer) (starts map[string][]time.Time, err error) {
	err = q.QueryRow(ctx, `
SELECT coalesce(jsonb_object_agg(module, starts), '{}') FROM (
  SELECT module, jsonb_agg(starts_at ORDER BY starts_at) AS starts FROM mesh.reservations
  WHERE module <> '' AND ended_at IS NULL AND state <> 'bound' AND starts_at > mesh.mesh_now() GROUP BY module) AS delayed`).Scan(&starts)
	if err != nil {
		return nil, fmt.Errorf("list delayed replicas: %w", err)
	}
	return starts, nil
}
