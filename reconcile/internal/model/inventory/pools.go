package inventory

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// AssignForPool assigns a module as an operator would, and records that the assignment belongs to a pool. It copies the
// pin of the pool's other nodes, so that a new node does not get a build that was rolled back.
func AssignForPool(ctx context.Context, c *extension.Context, tx pgx.Tx, pool, module, node string) error {
	if _, err := assignModule(ctx, c, tx, api.AssignIn{Module: module, Node: node}, OriginHand); err != nil {
		return err
	}
	_, err := tx.Exec(ctx, `
UPDATE mesh.assignments SET pool = $1, (pinned, rolled_back) = (
  SELECT pinned, rolled_back FROM mesh.assignments
  WHERE module = $2 AND pinned IS NOT NULL AND (node = $3 OR pool = $1) ORDER BY node <> $3, node LIMIT 1)
WHERE module = $2 AND node = $3`, pool, module, node)
	return err
}

// UnassignForPool undoes [AssignForPool].
func UnassignForPool(ctx context.Context, c *extension.Context, tx pgx.Tx, module, node string) error {
	if err := lockModules(ctx, c, tx, module); err != nil {
		return err
	}
	_, err := unassignWithUnusedDependencies(ctx, c, tx, api.UnassignIn{Module: module, Node: node})
	return err
}

// refusePoolAssignment fails if a pool has assigned the module, because the pool would assign it again.
func refusePoolAssignment(ctx context.Context, tx pgx.Tx, in api.UnassignIn) error {
	found, err := queryAssignments(ctx, tx, `module = $1 AND node = $2 AND pool <> ''`, in.Module, in.Node)
	if err != nil {
		return err
	}
	if len(found) == 0 {
		return nil
	}
	return PoolAssignsError(found[0].Pool, in.Module, in.Node)
}

// PoolAssignsError refuses to take a pool's module off one of the pool's nodes.
func PoolAssignsError(pool, module, node string) error {
	return &api.Error{
		Code: api.CodeConflict, Message: "cannot take " + module + " off " + node + ": the pool " + pool + " would assign it again",
		Remedy: "change the pool's modules with mesh pool put, or the node's labels with mesh node label",
	}
}
