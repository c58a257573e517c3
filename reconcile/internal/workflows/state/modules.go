package state

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

var shares = list[schema.MeshShare]{
	kind: "share", identity: []string{"module", "provision"}, removal: "returns to its own database, which may be empty",
	module: func(e schema.MeshShare) string { return e.Module },
	name:   func(s schema.MeshShare) string { return s.Module + " " + s.Provision },
	put:    putShare,
	remove: func(ctx context.Context, c *extension.MethodContext, s schema.MeshShare) error {
		return putShare(ctx, c, schema.MeshShare{Module: s.Module, Provision: s.Provision})
	},
}

func putShare(ctx context.Context, c *extension.MethodContext, s schema.MeshShare) error {
	return inventory.SetShares(ctx, c.Context, c.Tx, s.Module, map[string]string{s.Provision: s.Owner})
}

func (s *snapshot) readModules(ctx context.Context, tx pgx.Tx) error {
	all, err := inventory.Shares(ctx, tx)
	if err != nil {
		return err
	}
	for module, owners := range all {
		for provision, owner := range owners {
			s.shares = append(s.shares, schema.MeshShare{Module: module, Provision: provision, Owner: owner})
		}
	}
	if s.suspended, err = builds.SuspendedModules(ctx, tx); err != nil {
		return err
	}
	s.stopped, err = inventory.Stopped(ctx, tx)
	return err
}

func (d *changeSet) diffShares(current, wanted []schema.MeshShare) {
	for _, share := range wanted {
		if !slices.Contains(current, share) {
			d.modules = append(d.modules, share.Module, share.Owner)
		}
	}
	shares.diff(d, current, wanted)
}

// diffStopped starts an unlisted module of the file even without --prune, because that removes nothing.
func (d *changeSet) diffStopped(current, wanted []string) {
	if wanted == nil {
		return
	}
	set := func(module string, stopped bool, detail string) {
		d.addModuleChange(module, api.StateUpdate, "module", module, detail)
		d.puts = append(d.puts, func(ctx context.Context, c *extension.MethodContext) error {
			return inventory.SetStopped(ctx, c.Context, c.Tx, module, stopped)
		})
	}
	d.owner.addList("module")
	for _, module := range wanted {
		d.owner.markStated("module", module)
	}
	for _, module := range without(wanted, current) {
		d.modules = append(d.modules, module)
		set(module, true, "stops with the next push")
	}
	for _, module := range without(current, wanted) {
		if d.mayRemove(module, "module", module) {
			set(module, false, "starts with the next push")
		}
	}
}
