package delivery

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
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/schema"
)

// errShown ends a transaction that was there to see what would come of it.
var errShown = errors.New("shown, and not done")

// earlier is a generation that a node can be put back to.
type earlier struct {
	generation  int64
	pushedAt    time.Time
	pushedBy    string
	modules     map[string]string
	assignments []api.Assignment
}

// restored is a node composed from the assignments of an earlier generation.
type restored struct {
	earlier
	now  *composed
	lock string
}

// rollbackPlan says what a rollback would change, by doing it in a transaction that is given up.
func (d *Delivery) rollbackPlan(ctx context.Context, c *extension.MethodContext, in api.RollbackIn) (api.RollbackPlan, error) {
	var out api.RollbackPlan
	if err := d.Await(ctx, c.Context, []string{in.Node}); err != nil {
		return out, err
	}
	err := d.restored(ctx, c, in, func(c *extension.MethodContext, back restored) error {
		all, err := readFacts(ctx, c.Tx, []string{in.Node})
		if err != nil {
			return err
		}
		plan, err := (&planner{q: c.Tx}).plan(ctx, all[0])
		if err != nil {
			return err
		}
		plan.Hash, plan.Behind = back.lock, true
		out = api.RollbackPlan{To: back.generation, PushedAt: back.pushedAt, PushedBy: back.pushedBy, Plan: *plan}
		return errShown
	})
	if errors.Is(err, errShown) {
		err = nil
	}
	return out, err
}

// rollback restores what an earlier generation followed from, if that still gives the plan that was
// shown, and pushes what follows from it now.
func (d *Delivery) rollback(ctx context.Context, c *extension.MethodContext, in api.RollbackIn) (api.PushOut, error) {
	var out api.PushOut
	err := d.restored(ctx, c, in, func(c *extension.MethodContext, back restored) error {
		if back.lock != in.Hash {
			return &api.Error{
				Code: api.CodeConflict, Message: "what the node should be changed after the plan was shown; nothing was pushed",
				Remedy: fmt.Sprintf("mesh rollback %s --to %d shows what it would be now", in.Node, back.generation),
			}
		}
		pushed, err := d.pushNode(ctx, c, in.Node, back.now.declaration.Hash)
		if err != nil {
			return err
		}
		if pushed.State != api.NodePushed { // suspended meanwhile: then nothing is restored either
			return &api.Error{Code: api.CodeConflict, Message: in.Node + " was not rolled back: " + pushed.Message}
		}
		out.Nodes = []api.NodePush{pushed}
		if !pushed.Again {
			_, err = c.Tx.Exec(ctx, `UPDATE mesh.declarations SET rolled_back_to = $4 WHERE node = $1 AND epoch = $2 AND generation = $3`,
				in.Node, d.config.Epoch, pushed.Generation, back.generation)
			if err != nil {
				return fmt.Errorf("record rollback of %s: %w", in.Node, err)
			}
		}
		return nil
	})
	return out, err
}

// restored runs fn in a transaction, the one of its context, in which a node is what follows from an
// earlier generation.
func (d *Delivery) restored(ctx context.Context, c *extension.MethodContext, in api.RollbackIn, fn func(*extension.MethodContext, restored) error) error {
	if err := inventory.RequireNode(ctx, c.Store, in.Node); err != nil {
		return err
	}
	why, err := suspended(ctx, c.Store, in.Node)
	if err != nil {
		return err
	}
	if why != "" {
		return &api.Error{Code: api.CodeBlocked, Message: in.Node + " is " + why, Remedy: "mesh node resume " + in.Node}
	}
	others, err := sections(ctx, c.Context, in.Node)
	if err != nil {
		return err
	}
	return c.Transact(ctx, func(tx pgx.Tx) error {
		within := &extension.MethodContext{Context: c.Context, Caller: c.Caller, Tx: tx}
		back, err := d.restore(ctx, within, others, in)
		if err != nil {
			return err
		}
		return fn(within, back)
	})
}

// restore makes a node's assignments those of an earlier generation, with the manifests of then, and
// composes it. Secrets are those of now.
func (d *Delivery) restore(ctx context.Context, c *extension.MethodContext, others extension.Section, in api.RollbackIn) (restored, error) {
	var back restored
	var err error
	if back.earlier, err = findEarlier(ctx, c.Tx, in.Node, in.To); err != nil {
		return back, err
	}
	if err := inventory.Restore(ctx, c, in.Node, back.assignments, back.modules); err != nil {
		return back, err
	}
	stale, err := Compose(ctx, c.Tx, d.config.Secrets, others, in.Node)
	if err == nil {
		err = c.Work.EnqueueMany(ctx, c.Tx, extension.ComposeKind, stale)
	}
	if err != nil {
		return back, err
	}
	if back.now, err = readComposed(ctx, c.Tx, in.Node, true); err != nil {
		return back, err
	}
	for _, blocked := range back.now.blocked {
		if back.modules[blocked.Module] != "" {
			return back, &api.Error{
				Code:    api.CodeBlocked,
				Message: fmt.Sprintf("%s cannot be what it was in generation %d: %s", blocked.Module, back.generation, blocked.Message),
				Remedy:  blocked.Remedy,
			}
		}
	}
	back.lock, err = lock(back.now.declaration)
	return back, err
}

// lock is the digest of what a plan shows of a declaration. Secrets that had to be made for it are
// made anew each time, and never shown.
func lock(declaration schema.Declaration) (string, error) {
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

// findEarlier finds a generation by its number, or with 0 the last one applied that wanted something
// else than the node was last told.
func findEarlier(ctx context.Context, tx pgx.Tx, node string, generation int64) (earlier, error) {
	var e earlier
	var told bool
	err := tx.QueryRow(ctx, `
WITH told AS (SELECT wanted FROM mesh.declarations WHERE node = $1 ORDER BY epoch DESC, generation DESC LIMIT 1)
SELECT d.generation, d.pushed_at, d.pushed_by, coalesce(d.body->'modules', '{}'), coalesce(d.assignments, '[]'), d.assignments IS NOT NULL
FROM mesh.declarations d, told
WHERE node = $1 AND CASE WHEN $2 > 0 THEN generation = $2 ELSE d.wanted <> told.wanted AND outcome = 'applied' AND assignments IS NOT NULL END
ORDER BY epoch DESC, generation DESC LIMIT 1`, node, generation).Scan(&e.generation, &e.pushedAt, &e.pushedBy, &e.modules, &e.assignments, &told)
	history := "mesh node history " + node
	switch {
	case errors.Is(err, pgx.ErrNoRows) && generation > 0:
		return e, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("generation %d of %s is not there, or not kept any more", generation, node), Remedy: history}
	case errors.Is(err, pgx.ErrNoRows):
		return e, &api.Error{Code: api.CodeNotFound, Message: node + " has applied nothing else that it could go back to", Remedy: history}
	case err != nil:
		return e, fmt.Errorf("find generation of %s: %w", node, err)
	case !told:
		return e, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("generation %d of %s is older than the record of what generations follow from", generation, node), Remedy: history}
	}
	return e, nil
}
