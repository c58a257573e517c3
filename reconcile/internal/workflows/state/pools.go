package state

import (
	"cmp"
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/schema"
)

var pools = list[schema.MeshPool]{
	kind: "pool", identity: []string{"name"}, removal: "archived; its reservations stay",
	name: func(p schema.MeshPool) string { return p.Name },
	put: func(ctx context.Context, c *extension.MethodContext, p schema.MeshPool) error {
		_, err := capacity.PutPool(ctx, c, api.Pool{
			Name: p.Name, Tenant: p.Tenant, Where: p.Where, Class: p.Class, Sharing: p.Sharing, Policy: p.Policy,
		})
		return err
	},
	remove: func(ctx context.Context, c *extension.MethodContext, p schema.MeshPool) error {
		_, err := capacity.ArchivePool(ctx, c, api.PoolRef{Name: p.Name})
		return err
	},
}

var quotas = list[schema.MeshQuota]{
	kind: "quota", identity: []string{"tenant"},
	name: func(q schema.MeshQuota) string { return cmp.Or(q.Tenant, "(no tenant)") },
	put: func(ctx context.Context, c *extension.MethodContext, q schema.MeshQuota) error {
		_, err := capacity.SetQuota(ctx, c, api.Quota{Tenant: q.Tenant, Limits: q.Limits})
		return err
	},
	remove: func(ctx context.Context, c *extension.MethodContext, q schema.MeshQuota) error {
		_, err := capacity.SetQuota(ctx, c, api.Quota{Tenant: q.Tenant})
		return err
	},
}

func (s *snapshot) readPoolsAndQuotas(ctx context.Context, tx pgx.Tx) error {
	all, err := capacity.Pools(ctx, tx)
	if err != nil {
		return err
	}
	for _, p := range all {
		if p.Archived.IsZero() {
			s.pools = append(s.pools, schema.MeshPool{
				Name: p.Name, Tenant: p.Tenant, Where: p.Where, Class: p.Class, Sharing: p.Sharing, Policy: p.Policy,
			})
		}
	}
	limits, err := capacity.Quotas(ctx, tx)
	if err != nil {
		return err
	}
	for _, q := range limits {
		s.quotas = append(s.quotas, schema.MeshQuota{Tenant: q.Tenant, Limits: q.Limits})
	}
	return nil
}

func isDefaultPool(p schema.MeshPool) bool { return p.Name == schema.DefaultPool }

// configuredPools omits the default pool unless an operator has changed it.
func (s snapshot) configuredPools() []schema.MeshPool {
	return reject(s.pools, func(p schema.MeshPool) bool { return isDefaultPool(p) && len(flatten(p, "name")) == 0 })
}

// diffPools never removes the default pool.
func (d *changeSet) diffPools(current, wanted []schema.MeshPool) {
	if !slices.ContainsFunc(wanted, isDefaultPool) {
		current = reject(current, isDefaultPool)
	}
	for _, p := range wanted {
		modules, _ := capacity.PolicyModules(p.Policy) // PutPool refuses a malformed list
		d.modules = append(d.modules, modules...)
	}
	pools.diff(d, current, wanted)
}
