package removal

import (
	"context"
	"math"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/jobs"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
)

// ForgetRecords deletes the records that the plan does not keep.
func (p *Plan) ForgetRecords(ctx context.Context, c *extension.Context, tx pgx.Tx) error {
	if err := inventory.ForgetGrants(ctx, tx, p.Module); err != nil {
		return err
	}
	if p.KeepsRecords() {
		return inventory.ForgetDomains(ctx, c, tx, p.Module)
	}
	if err := secrets.DeleteModule(ctx, tx, p.Module); err != nil {
		return err
	}
	if err := Forget(ctx, c, tx, p.Module); err != nil {
		return err
	}
	if p.hasData() { // a module without data has no backups
		if err := moduledata.RecordRemoval(ctx, tx, p.Module); err != nil {
			return err
		}
	}
	if err := builds.ForgetModule(ctx, tx, p.Module); err != nil {
		return err
	}
	return pruneNodes(ctx, c, tx, p.Module)
}

// Forget deletes the records that a later module of the same name must not inherit, except the secrets and builds.
func Forget(ctx context.Context, c *extension.Context, tx pgx.Tx, module string) error {
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return err
	}
	for _, forget := range []func(context.Context, pgx.Tx, string) error{
		moduledata.ForgetPlace, inventory.ForgetManifest, releases.ForgetModule, jobs.ForgetModule, inventory.ForgetPasswords, capacity.ForgetOwners,
		delivery.ForgetKeptVersions, delivery.ForgetModule,
	} {
		if err := forget(ctx, tx, module); err != nil {
			return err
		}
	}
	if err := delivery.ForgetRejections(ctx, tx, module); err != nil {
		return err
	}
	if err := inventory.SetStopped(ctx, c, tx, module, false); err != nil {
		return err
	}
	return inventory.ForgetDomains(ctx, c, tx, module)
}

// pruneNodes has the hosts delete the module's images and logs. One that misses the command does so after its next push.
func pruneNodes(ctx context.Context, c *extension.Context, tx pgx.Tx, module string) error {
	nodes, err := nodesThatDeclared(ctx, tx, module, math.MaxInt32)
	if err != nil {
		return err
	}
	for _, node := range nodes {
		_, err := c.Commands.Enqueue(ctx, tx, extension.Command{
			Node: node, Kind: command.PruneModule.Name, Payload: command.ModuleIn{Module: module}, By: "mesh rm",
			NotAfter: c.Clock.Now().Add(command.PruneModuleWindow),
		})
		if err != nil {
			return err
		}
	}
	return nil
}
