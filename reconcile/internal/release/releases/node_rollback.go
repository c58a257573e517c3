package releases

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
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/desired"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
	"github.com/mesh-control/mesh/schema"
)

// errDryRun aborts a transaction that was run only to compute a plan.
var errDryRun = errors.New("dry run")

// earlierGeneration is a past generation that a node can be rolled back to.
type earlierGeneration struct {
	generation  int64
	pushedAt    time.Time
	pushedBy    string
	modules     map[string]string
	assignments []api.Assignment // nil if they were not recorded
	// These describe the node's desired state once it has those assignments again.
	chooser  *plan.Chooser
	planHash string
}

// planNodeRollback previews a rollback by performing it in a transaction that is then aborted.
func (s *service) planNodeRollback(ctx context.Context, c *extension.MethodContext, in api.RollbackIn) (api.RollbackPlan, error) {
	var out api.RollbackPlan
	if err := s.delivery.Await(ctx, c.Context, []string{in.Node}); err != nil {
		return out, err
	}
	err := s.withRolledBackAssignments(ctx, c, in, func(c *extension.MethodContext, state earlierGeneration) error {
		describer := nodePlanner{Chooser: state.chooser, q: c.Tx, connections: 1, skipsJobs: true}
		plans, _, err := describer.planNodes(ctx, []string{in.Node})
		if err != nil {
			return err
		}
		out = api.RollbackPlan{To: state.generation, PushedAt: state.pushedAt, PushedBy: state.pushedBy, Plan: plans[0]}
		out.Plan.Hash = state.planHash
		out.Plan.Behind = true
		return errDryRun
	})
	if errors.Is(err, errDryRun) {
		err = nil
	}
	return out, err
}

// rollBackNode restores the assignments that a node had at an earlier generation, and pushes the resulting
// declaration. It fails if that declaration differs from the one the operator previewed.
func (s *service) rollBackNode(ctx context.Context, c *extension.MethodContext, in api.RollbackIn) (api.PushOut, error) {
	var out api.PushOut
	err := s.withRolledBackAssignments(ctx, c, in, func(c *extension.MethodContext, state earlierGeneration) error {
		if state.planHash != in.Hash {
			return &api.Error{
				Code: api.CodeConflict, Message: "the node's desired state changed after the plan was shown; nothing was pushed",
				Remedy: fmt.Sprintf("mesh rollback %s --to %d shows the current plan", in.Node, state.generation),
			}
		}
		all, err := s.sendAtOnce(ctx, c, []plan.Reviewed{state.chooser.Admit(state.chooser.Choose(in.Node), true)})
		if err != nil {
			return err
		}
		pushed := all[0]
		if pushed.State != api.NodePushed { // the node was suspended concurrently; returning an error undoes the assignment changes
			return &api.Error{Code: api.CodeConflict, Message: in.Node + " was not rolled back: " + pushed.Message}
		}
		out.Nodes = []api.NodePush{pushed}
		if pushed.Again {
			return nil
		}
		return delivery.MarkRollback(ctx, c.Tx, in.Node, pushed.Generation, state.generation)
	})
	return out, err
}

// withRolledBackAssignments opens a transaction, resets the node's module assignments to those of an earlier
// push (generation), and calls fn in that transaction.
func (s *service) withRolledBackAssignments(
	ctx context.Context, c *extension.MethodContext, in api.RollbackIn, fn func(*extension.MethodContext, earlierGeneration) error,
) error {
	last, err := delivery.ReadPushed(ctx, c.Store, in.Node)
	if err != nil {
		return err
	}
	if last.Suspended != "" {
		return delivery.SuspendedError(last)
	}
	sections, err := desired.SectionsOfNode(ctx, c.Context, in.Node)
	if err != nil {
		return err
	}
	return c.Transact(ctx, func(tx pgx.Tx) error {
		txContext := &extension.MethodContext{Context: c.Context, Caller: c.Caller, Tx: tx}
		state, err := s.restoreGeneration(ctx, txContext, sections, in)
		if err != nil {
			return err
		}
		return fn(txContext, state)
	})
}

// restoreGeneration resets a node's assignments and manifests to those of an earlier push, and recomputes the
// node's declaration. Secrets keep their current values, and routes their deployed protection.
func (s *service) restoreGeneration(
	ctx context.Context, c *extension.MethodContext, sections extension.Section, in api.RollbackIn,
) (earlierGeneration, error) {
	state, err := findGeneration(ctx, c.Tx, in.Node, in.To)
	if err != nil {
		return state, err
	}
	if err := inventory.Restore(ctx, c, in.Node, state.assignments, state.modules); err != nil {
		return state, err
	}
	stale, err := s.composer.ComposeRollback(ctx, c.Tx, c.Devices, sections, in.Node)
	if err != nil {
		return state, err
	}
	// The node itself is composed again, so that a kept protection shows as pending.
	if err := c.Work.EnqueueMany(ctx, c.Tx, extension.ComposeKind, append(stale, in.Node)); err != nil {
		return state, err
	}
	selection := plan.Selection{Nodes: []string{in.Node}, Retry: true, RollsBack: true}
	state.chooser, _, err = newChooser(ctx, c.Tx, selection, false) // composing the node has locked it
	if err != nil {
		return state, err
	}
	node := state.chooser.Nodes[in.Node]
	for _, blocked := range node.Blocked {
		if state.modules[blocked.Module] != "" {
			return state, &api.Error{
				Code:    api.CodeBlocked,
				Message: fmt.Sprintf("cannot roll back %s to generation %d: %s", blocked.Module, state.generation, blocked.Message),
				Remedy:  blocked.Remedy,
			}
		}
	}
	state.planHash, err = hashWithoutSecrets(node.Wanted.Declaration())
	return state, err
}

// hashWithoutSecrets hashes a declaration, so that a rollback can verify that it pushes what the operator
// previewed.
//
// Secret values are left out. Missing secrets are generated at random for the preview and again for the push,
// so the two hashes would differ. The preview does not show secret values anyway.
func hashWithoutSecrets(declaration schema.Declaration) (string, error) {
	declaration.Resources = slices.Clone(declaration.Resources)
	for i, resource := range declaration.Resources {
		if resource.Sealed != nil {
			declaration.Resources[i].Sealed = &schema.Sealed{Recipient: resource.Sealed.Recipient}
		}
		declaration.Resources[i].Secrets = maps.Clone(resource.Secrets)
		for key, sealed := range resource.Secrets {
			declaration.Resources[i].Secrets[key] = schema.Sealed{Recipient: sealed.Recipient}
		}
	}
	return schema.HashDeclaration(declaration)
}

// findGeneration returns the generation to roll a node back to.
//
// Passing 0 selects the newest generation that was applied successfully and differs from the last push. Only
// manifests and assignments are compared.
func findGeneration(ctx context.Context, tx pgx.Tx, node string, generation int64) (earlierGeneration, error) {
	var e earlierGeneration
	err := tx.QueryRow(ctx, `
WITH latest AS (SELECT wanted FROM mesh.declarations WHERE node = $1 ORDER BY epoch DESC, generation DESC LIMIT 1)
SELECT d.generation, d.pushed_at, d.pushed_by, coalesce(d.body->'modules', '{}'), d.assignments
FROM mesh.declarations d, latest
WHERE node = $1 AND CASE WHEN $2 > 0 THEN generation = $2 ELSE d.wanted <> latest.wanted AND outcome = 'applied' AND assignments IS NOT NULL END
ORDER BY epoch DESC, generation DESC LIMIT 1`, node, generation).Scan(&e.generation, &e.pushedAt, &e.pushedBy, &e.modules, &e.assignments)
	history := "mesh node history " + node
	switch {
	case errors.Is(err, pgx.ErrNoRows) && generation > 0:
		return e, &api.Error{
			Code: api.CodeNotFound, Remedy: history,
			Message: fmt.Sprintf("generation %d of %s does not exist or is no longer retained", generation, node),
		}
	case errors.Is(err, pgx.ErrNoRows):
		return e, &api.Error{Code: api.CodeNotFound, Message: node + " has no earlier applied configuration to roll back to", Remedy: history}
	case err != nil:
		return e, fmt.Errorf("find the generation to roll node %s back to: %w", node, err)
	case e.assignments == nil:
		return e, &api.Error{
			Code: api.CodeNotFound, Remedy: history,
			Message: fmt.Sprintf("generation %d of %s is too old to roll back to: its assignments were not recorded", generation, node),
		}
	}
	return e, nil
}
