package capacity

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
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
	return store.Rows(ctx, q, pgx.RowToStructByPos[ScheduledReplica], "list scheduled replicas", `
SELECT r.module, coalesce(a.node, ''), r.reason, r.heal FROM mesh.reservations r
LEFT JOIN mesh.allocations l ON l.reservation = r.id LEFT JOIN mesh.assignments a ON a.node = l.node AND a.module = r.module
WHERE r.module <> '' AND r.ended_at IS NULL AND (r.state = 'bound' OR r.starts_at <= mesh.mesh_now()) ORDER BY r.module, r.created_at, r.id`)
}

// HasReplicas reports whether the scheduler maintains replicas of a module in a pool, for the given tenant.
func HasReplicas(ctx context.Context, q extension.Queryer, module, pool, tenant string) (found bool, err error) {
	return store.Value[bool](ctx, q, "look up the replicas of module "+module, `
SELECT EXISTS (SELECT FROM mesh.reservations WHERE module = $1 AND module <> '' AND pool = $2 AND tenant = $3 AND replica AND ended_at IS NULL)`,
		module, pool, tenant)
}

// DelayedReplicas returns, by module, the start times of the replicas that [ScheduledReplicas] omits, earliest first.
func DelayedReplicas(ctx context.Context, q extension.Queryer) (starts map[string][]time.Time, err error) {
	return store.Value[map[string][]time.Time](ctx, q, "list delayed replicas", `
SELECT coalesce(jsonb_object_agg(module, starts), '{}') FROM (
  SELECT module, jsonb_agg(starts_at ORDER BY starts_at) AS starts FROM mesh.reservations
  WHERE module <> '' AND ended_at IS NULL AND state <> 'bound' AND starts_at > mesh.mesh_now() GROUP BY module) AS delayed`)
}
