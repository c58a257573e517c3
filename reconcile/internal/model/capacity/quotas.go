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
	if err != nil {
		return nil, err
	}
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
