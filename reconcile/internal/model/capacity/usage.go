package capacity

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// hourlyUsageRetention is how long usage is stored by the hour. Hours and days are those of UTC.
const hourlyUsageRetention = 7 * 24 * time.Hour

// recordUsageSQL adds each reservation's usage since counted_at to the totals of the hours in which it occurred.
// The %s is a condition that selects reservations. Locked rows are skipped: the transaction that locked them, or
// the next periodic run, records their usage.
const recordUsageSQL = `
WITH counted AS (
  UPDATE mesh.reservations r SET counted_at = least(mesh.mesh_now(), r.ends_at)
  FROM (SELECT id, counted_at AS since FROM mesh.reservations
    WHERE booked_at IS NOT NULL AND ended_at IS NULL AND counted_at < least(mesh.mesh_now(), ends_at) AND %s FOR UPDATE SKIP LOCKED) before
  WHERE r.id = before.id
  RETURNING r.tenant, r.demand, before.since, r.counted_at AS until
)
INSERT INTO mesh.capacity_usage AS u (tenant, what, at, amount)
SELECT tenant, key, hour, sum(value::numeric * extract(epoch FROM least(until, hour + interval '1 hour') - greatest(since, hour)))
FROM counted, generate_series(date_trunc('hour', since, 'UTC'), until, interval '1 hour') AS hours (hour), jsonb_each_text(demand)
WHERE hour < until GROUP BY tenant, key, hour ORDER BY tenant, hour, key
ON CONFLICT (tenant, at, what) DO UPDATE SET amount = u.amount + excluded.amount`

// recordUsage adds the capacity that a reservation has used so far to its tenant's total. Call it before
// changing the reservation's allocations.
func recordUsage(ctx context.Context, tx pgx.Tx, id string) error {
	return store.Exec(ctx, tx, "record capacity usage for reservation "+id, fmt.Sprintf(recordUsageSQL, `id = $1`), id)
}

// recordAllUsage is the reconciler that periodically records every active reservation's usage, and publishes the hours
// that are complete.
func recordAllUsage(ctx context.Context, run *extension.Run, _ string) (string, error) {
	err := run.Tx(ctx, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, fmt.Sprintf(recordUsageSQL, `true`))
		return err
	})
	if err != nil {
		return "", fmt.Errorf("record capacity usage: %w", err)
	}
	return publishCompletedHours(ctx, run)
}

// rollUpUsage merges hourly usage records older than a week into daily totals, once they have been published. It deletes
// daily totals after two years, and ended reservations after 30 days.
func rollUpUsage(ctx context.Context, run *extension.Run, _ string) (string, error) {
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error {
		batch := &pgx.Batch{}
		batch.Queue(`
WITH old AS (
  DELETE FROM mesh.capacity_usage WHERE at <> date_trunc('day', at, 'UTC')
    AND at < date_trunc('day', least(mesh.mesh_now() - $1::interval, (SELECT until FROM mesh.usage_published)), 'UTC') RETURNING *)
INSERT INTO mesh.capacity_usage AS u (tenant, what, at, amount) SELECT tenant, what, date_trunc('day', at, 'UTC'), sum(amount) FROM old GROUP BY 1, 2, 3
ON CONFLICT (tenant, at, what) DO UPDATE SET amount = u.amount + excluded.amount`, hourlyUsageRetention)
		batch.Queue(`DELETE FROM mesh.capacity_usage WHERE at < mesh.mesh_now() - interval '2 years'`)
		batch.Queue(`DELETE FROM mesh.reservations WHERE ended_at < mesh.mesh_now() - interval '30 days'`)
		if err := tx.SendBatch(ctx, batch).Close(); err != nil {
			return fmt.Errorf("merge and prune old capacity usage records: %w", err)
		}
		return nil
	})
}

func queryTenantCapacityUsage(ctx context.Context, c *extension.MethodContext, in api.UsageIn) (api.UsageOut, error) {
	out := api.UsageOut{Tenant: in.Tenant, From: in.From, To: in.To, Used: map[string]float64{}}
	if out.To.IsZero() {
		out.To = c.Clock.Now()
	}
	if out.From.IsZero() {
		out.From = out.To.Add(-24 * time.Hour)
	}
	rows, err := c.Tx.Query(ctx, `
SELECT what, (sum(amount) / 3600)::float8 FROM mesh.capacity_usage WHERE tenant = $1 AND at >= date_trunc('hour', $2::timestamptz, 'UTC') AND at < $3
GROUP BY what`,
		out.Tenant, out.From, out.To)
	if err != nil {
		return out, fmt.Errorf("read capacity usage records: %w", err)
	}
	var resource string
	var amount float64
	_, err = pgx.ForEachRow(rows, []any{&resource, &amount}, func() error { out.Used[resource] = amount; return nil })
	return out, err
}
