package secrets

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
)

// dropTimeout limits the wait for a provider to delete one database.
const dropTimeout = 20 * time.Second

// dropDatabases deletes an unassigned module's own databases, or those that a module has left. The provider also refuses
// while it has a grant for the database, which protects replicas whose removal or switch has not been pushed.
func dropDatabases(ctx context.Context, c *extension.MethodContext, in api.DatabaseDropIn) (out api.DatabaseDropOut, err error) {
	if err := c.Transact(ctx, func(tx pgx.Tx) error { return moduledata.CheckNotHeld(ctx, tx, in.Module) }); err != nil {
		return out, err
	}
	mesh, err := inventory.Mesh(ctx, c.Store)
	if err != nil {
		return out, err
	}
	databases := mesh.Databases[in.Module]
	if in.Superseded {
		databases, err = supersededDatabases(ctx, c.Store, in.Module)
	} else {
		err = checkDroppable(mesh, in.Module)
	}
	if err != nil {
		return out, err
	}
	for _, d := range databases {
		deleted, err := dropDatabase(ctx, c, mesh, d, in.DryRun)
		if err != nil {
			return out, err
		}
		if deleted {
			out.Dropped = append(out.Dropped, describeDatabase(d))
		} else {
			out.Skipped = append(out.Skipped, describeDatabase(d))
		}
		if in.DryRun {
			continue
		}
		err = c.Transact(ctx, func(tx pgx.Tx) error {
			if in.Superseded { // also if it was skipped, because Mesh will never be able to delete it
				return moduledata.ForgetSuperseded(ctx, tx, describeDatabase(d))
			}
			if !deleted {
				return nil
			}
			return inventory.ForgetDatabase(ctx, tx, d)
		})
		if err != nil {
			return out, err
		}
	}
	return out, nil
}

// dropDatabase does nothing if there is no [DropCommand].
func dropDatabase(ctx context.Context, c *extension.MethodContext, mesh compose.Mesh, d compose.Database, dryRun bool) (deleted bool, err error) {
	drop, err := DropCommand(ctx, c.Store, mesh, d)
	if err != nil {
		return false, err
	}
	if drop == nil {
		return false, nil
	}
	if dryRun {
		return true, nil
	}
	d.Node = drop.Node
	return true, sendDrop(ctx, c, d, *drop)
}

// DropCommand returns the command that deletes a database, without its sender and deadline. It returns nil if the database's
// node has left the mesh, or its provider cannot delete databases.
func DropCommand(ctx context.Context, q extension.Queryer, mesh compose.Mesh, d compose.Database) (*extension.Command, error) {
	if members := mesh.ProviderNodes(d.Node); d.Node == dbcluster.AllMembers && len(members) > 0 {
		cluster, err := inventory.ReadCluster(ctx, q)
		if err != nil {
			return nil, err
		}
		d.Node = cmp.Or(cluster.Contact(""), members[0])
	}
	grants := mesh.SharedGrants(d.Provider, d.Node, d.Provision)
	if grants == "" || !slices.ContainsFunc(mesh.Nodes, func(n compose.Node) bool { return n.Name == d.Node }) {
		return nil, nil
	}
	return &extension.Command{
		Node: d.Node, Kind: command.DropDatabase.Name, Payload: command.DropDatabaseIn{Grants: grants, Owner: d.Module, Database: d.Name},
	}, nil
}

// supersededDatabases fails while one of them may be the module's only good copy.
func supersededDatabases(ctx context.Context, q extension.Queryer, module string) (databases []compose.Database, err error) {
	conflicts, err := moduledata.ReadConflicts(ctx, q)
	if err != nil {
		return nil, err
	}
	if conflict := conflicts.Of(module); conflict != nil {
		return nil, conflict.Refusal()
	}
	if err := inventory.CheckDataComplete(ctx, q, module); err != nil {
		return nil, err
	}
	all, err := moduledata.Superseded(ctx, q)
	if err != nil {
		return nil, err
	}
	for _, d := range all {
		if provider, node, _ := strings.Cut(d.Provider, "@"); d.Module == module {
			databases = append(databases, compose.Database{Module: module, Provision: d.Provision, Provider: provider, Node: node, Name: d.Name})
		}
	}
	return databases, nil
}

func checkDroppable(mesh compose.Mesh, module string) error {
	for _, d := range mesh.Databases[module] {
		for _, a := range mesh.Assignments {
			if cmp.Or(mesh.Shares[a.Module][d.Provision], a.Module) == module {
				return &api.Error{
					Code: api.CodeConflict, Message: fmt.Sprintf("cannot drop database %s: %s on %s uses it", d.Name, a.Module, a.Node),
					Remedy: "remove " + a.Module + " from all nodes with mesh rm " + a.Module,
				}
			}
		}
	}
	return nil
}

// sendDrop sends the command to the provider's host and waits for its result.
func sendDrop(ctx context.Context, c *extension.MethodContext, d compose.Database, drop extension.Command) error {
	drop.NotAfter = c.Clock.Now().Add(dropTimeout)
	drop.By = "extension secrets" // the caller's name in c.API, because only a command's sender may watch it
	watch := api.CommandWatchIn{IDs: make([]string, 1)}
	err := c.Transact(ctx, func(tx pgx.Tx) (err error) {
		watch.IDs[0], err = c.Commands.Enqueue(ctx, tx, drop)
		return err
	})
	if err != nil {
		return err
	}
	failure := &api.Error{
		Code: api.CodeUnavailable, Message: fmt.Sprintf("drop database %s on %s: ", d.Name, d.Location()),
		Remedy: fmt.Sprintf("run mesh assign %s --node %s and %s, and try again", d.Provider, d.Node, hint.Apply(d.Provider)),
	}
	ctx, cancel := c.Linger(ctx, dropTimeout)
	defer cancel()
	for {
		out, err := api.CommandWatch.Do(ctx, c.API, watch)
		switch {
		case ctx.Err() != nil:
			failure.Message += "timed out"
			return failure
		case err != nil:
			return err
		case len(out.Commands) == 0 || !out.Commands[0].Ended:
			watch.Known = out.Known
		case out.Commands[0].State == "succeeded":
			return nil
		default:
			failure.Message += cmp.Or(out.Commands[0].Message, out.Commands[0].State)
			return failure
		}
	}
}

// DeleteModule deletes an unassigned module's own secrets, and its access to other modules' databases.
// [api.DatabaseDrop] deletes its own databases.
func DeleteModule(ctx context.Context, tx pgx.Tx, module string) error {
	_, err := tx.Exec(ctx, `WITH own AS (DELETE FROM mesh.secrets WHERE module = $1) DELETE FROM mesh.shared_secrets WHERE module IN ($1, $2)`,
		module, previewsKey(module, "").module)
	if err != nil {
		return fmt.Errorf("delete the secrets of module %s: %w", module, err)
	}
	return errors.Join(deleteModuleConfig(ctx, tx, module), inventory.DeleteShares(ctx, tx, module))
}
