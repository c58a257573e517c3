package capacity

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// reservedTotals returns a tenant's quota usage per resource. Every reservation that has not ended counts,
// including pending ones.
func reservedTotals(ctx context.Context, tx pgx.Tx, tenant string) (map[string]int64, error) {
	rows, err := tx.Query(ctx, `
SELECT key, least(sum(value::numeric), 4611686018427387904)::bigint FROM mesh.reservations, jsonb_each_text(demand)
  WHERE tenant = $1 AND ended_at IS NULL GROUP BY key`,
		tenant)
	if err != nil {
		return nil, fmt.Errorf("sum the capacity reserved by tenant %s: %w", tenant, err)
	}
	sums := map[string]int64{}
	var resource string
	var sum int64
	_, err = pgx.ForEachRow(rows, []any{&resource, &sum}, func() error { sums[resource] = sum; return nil })
	return sums, err
}

// checkDemandWithinQuota returns an error if demand would exceed the tenant's quota. It locks the quota row, which
// serialises the tenant's reservations.
func checkDemandWithinQuota(ctx context.Context, tx pgx.Tx, tenant string, demand map[string]int64) error {
	limits := map[string]int64{}
	err := tx.QueryRow(ctx, `SELECT limits FROM mesh.quotas WHERE tenant = $1 FOR UPDATE`, tenant).Scan(&limits)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the quota for tenant %s: %w", tenant, err)
	}
	sums, err := reservedTotals(ctx, tx, tenant)
	if err != nil {
		return err
	}
	for _, resource := range slices.Sorted(maps.Keys(demand)) {
		if limit, bounded := limits[resource]; bounded && sums[resource]+demand[resource] > limit {
			return &api.Error{
				Code: api.CodeConflict,
				Message: fmt.Sprintf("the quota of %s is %d %s: %d already reserved, %d more requested",
					tenantDisplayName(tenant), limit, resource, sums[resource], demand[resource]),
				Remedy: "release a reservation, or raise the limit with `mesh quota set`",
			}
		}
	}
	return nil
}

// demandsDevices reports whether the reservation counts any devices against its tenant's quota.
func (r *reservation) demandsDevices() bool {
	for resource := range r.demand {
		if !slices.Contains([]string{"cpu", "memory", "disk", "nodes", "reservations"}, resource) {
			return true
		}
	}
	return false
}

// retryDeviceClaimsIfTenantHasQuota retries modules' requests for devices, which the tenant's quota may have
// blocked earlier. It does nothing if no quota is set for the tenant.
func retryDeviceClaimsIfTenantHasQuota(ctx context.Context, ext *extension.Context, tx pgx.Tx, tenant string) error {
	limited, err := queryStrings(ctx, tx, `SELECT tenant FROM mesh.quotas WHERE tenant = $1`, tenant)
	if err != nil || len(limited) == 0 {
		return err
	}
	return recomposeNodesWithDeviceClaims(ctx, ext, tx, "")
}

func tenantDisplayName(tenant string) string {
	if tenant == "" {
		return "the mesh itself"
	}
	return tenant
}

// resourceCorrections maps common wrong resource names to the correct ones.
var resourceCorrections = map[string]string{
	"cpus": "cpu, in thousandths of a core", "cores": "cpu, in thousandths of a core", "mem": "memory", "ram": "memory", "storage": "disk", "node": "nodes",
	"reservation": "reservations",
}

func validateQuotaLimits(in api.Quota) error {
	for resource, limit := range in.Limits {
		if correct := resourceCorrections[resource]; correct != "" { // reject only known mistakes such as "ram"; any other name could be a device class
			return fmt.Errorf("limits: unknown resource %s; use %s", resource, correct)
		}
		if limit < 0 {
			return fmt.Errorf("limits: %s must not be negative, got %d", resource, limit)
		}
	}
	return nil
}

// Quotas returns every tenant's quota and current use.
func Quotas(ctx context.Context, tx pgx.Tx) ([]api.Quota, error) {
	out := []api.Quota{}
	rows, err := tx.Query(ctx, `SELECT tenant, limits FROM mesh.quotas ORDER BY tenant`)
	if err != nil {
		return out, fmt.Errorf("read quotas: %w", err)
	}
	quotas, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (q api.Quota, err error) { return q, row.Scan(&q.Tenant, &q.Limits) })
	for _, q := range quotas {
		if q.Used, err = reservedTotals(ctx, tx, q.Tenant); err != nil {
			break
		}
		out = append(out, q)
	}
	return out, err
}

// SetQuota replaces a tenant's quota, or removes it if the request has no limits. Booked reservations are
// not affected.
func SetQuota(ctx context.Context, c *extension.MethodContext, in api.Quota) (api.Quota, error) {
	if err := validateQuotaLimits(in); err != nil {
		return in, &api.Error{Code: api.CodeInvalidInput, Message: err.Error()}
	}
	sql, args := `DELETE FROM mesh.quotas WHERE tenant = $1`, []any{in.Tenant}
	if len(in.Limits) > 0 {
		sql = `INSERT INTO mesh.quotas (tenant, limits) VALUES ($1, $2) ON CONFLICT (tenant) DO UPDATE SET limits = excluded.limits`
		args = append(args, in.Limits)
	}
	_, err := c.Tx.Exec(ctx, sql, args...)
	if err == nil {
		err = recomposeNodesWithDeviceClaims(ctx, c.Context, c.Tx, "") // modules that exceeded the old device quota may fit now
	}
	if err == nil {
		err = scheduleReconcile(ctx, c.Context, c.Tx, time.Time{}) // a pending reservation may be within the quota now
	}
	if err == nil {
		in.Used, err = reservedTotals(ctx, c.Tx, in.Tenant)
	}
	return in, err
}

// recordUsageSQL adds each reservation's usage since counted_at to the current hour's total. The %s is a
// condition that selects reservations. Locked rows are skipped: the transaction that locked them, or the next
// periodic run, records their usage.
const recordUsageSQL = `
WITH counted AS (
  UPDATE mesh.reservations r SET counted_at = least(mesh.mesh_now(), r.ends_at)
  FROM (SELECT id, counted_at AS since FROM mesh.reservations
    WHERE booked_at IS NOT NULL AND ended_at IS NULL AND counted_at < least(mesh.mesh_now(), ends_at) AND %s FOR UPDATE SKIP LOCKED) before
  WHERE r.id = before.id
  RETURNING r.tenant, r.demand, extract(epoch FROM r.counted_at - before.since) AS seconds
)
INSERT INTO mesh.capacity_usage AS u (tenant, what, at, amount)
SELECT tenant, key, date_trunc('hour', mesh.mesh_now()), sum(value::numeric * seconds) FROM counted, jsonb_each_text(demand) GROUP BY tenant, key
ON CONFLICT (tenant, at, what) DO UPDATE SET amount = u.amount + excluded.amount`

// recordUsage adds the capacity that a reservation has used so far to its tenant's total. Call it before
// changing the reservation's allocations.
func recordUsage(ctx context.Context, tx pgx.Tx, id string) error {
	if _, err := tx.Exec(ctx, fmt.Sprintf(recordUsageSQL, `id = $1`), id); err != nil {
		return fmt.Errorf("record capacity usage for reservation %s: %w", id, err)
	}
	return nil
}

// recordAllUsage is the reconciler that periodically adds every active reservation's usage to its tenant's
// hourly total.
func recordAllUsage(ctx context.Context, run *extension.Run, _ string) (string, error) {
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, fmt.Sprintf(recordUsageSQL, `true`))
		return err
	})
}

// rollUpUsage merges hourly usage records older than a week into daily totals. It deletes daily totals after
// two years, and ended reservations after 30 days.
func rollUpUsage(ctx context.Context, run *extension.Run, _ string) (string, error) {
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error {
		for _, sql := range []string{`
WITH old AS (DELETE FROM mesh.capacity_usage WHERE at < date_trunc('day', mesh.mesh_now()) - interval '7 days' AND at <> date_trunc('day', at) RETURNING *)
INSERT INTO mesh.capacity_usage AS u (tenant, what, at, amount) SELECT tenant, what, date_trunc('day', at), sum(amount) FROM old GROUP BY 1, 2, 3
ON CONFLICT (tenant, at, what) DO UPDATE SET amount = u.amount + excluded.amount`,
			`DELETE FROM mesh.capacity_usage WHERE at < mesh.mesh_now() - interval '2 years'`,
			`DELETE FROM mesh.reservations WHERE ended_at < mesh.mesh_now() - interval '30 days'`,
		} {
			if _, err := tx.Exec(ctx, sql); err != nil {
				return fmt.Errorf("merge and prune old capacity usage records: %w", err)
			}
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
SELECT what, (sum(amount) / 3600)::float8 FROM mesh.capacity_usage WHERE tenant = $1 AND at >= date_trunc('hour', $2::timestamptz) AND at < $3 GROUP BY what`,
		out.Tenant, out.From, out.To)
	if err != nil {
		return out, fmt.Errorf("read capacity usage records: %w", err)
	}
	var resource string
	var amount float64
	_, err = pgx.ForEachRow(rows, []any{&resource, &amount}, func() error { out.Used[resource] = amount; return nil })
	return out, err
}
