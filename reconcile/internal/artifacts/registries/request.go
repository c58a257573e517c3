package registries

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// startCopy schedules a copy of all content to another registry. The request can also switch the mesh to that
// registry afterwards. Requesting an unfinished copy again retries it immediately.
func (r *Registries) startCopy(ctx context.Context, c *extension.Context, tx pgx.Tx, in api.RegistryCopyIn) (api.Registry, error) {
	if err := lockRegistryMoves(ctx, tx); err != nil {
		return api.Registry{}, err
	}
	to, used, err := resolveCopyTargetAndSource(ctx, tx, in)
	if err != nil {
		return api.Registry{}, err
	}
	switch {
	case !to.InUse:
		err = r.recordCopyRequest(ctx, c, tx, *to, *used, in)
	case in.Lost:
		err = skipFinalCopy(ctx, tx, *to)
	}
	if err != nil {
		return api.Registry{}, err
	}
	if err := c.Work.Enqueue(ctx, tx, workCopy, to.Name(), time.Time{}); err != nil {
		return api.Registry{}, err
	}
	return findRegistry(ctx, c, tx, to.Node)
}

// recordCopyRequest stores a request to copy or move to another registry, and resets its progress.
func (r *Registries) recordCopyRequest(ctx context.Context, c *extension.Context, tx pgx.Tx, to, active inventory.Registry, in api.RegistryCopyIn) error {
	source := active.Node
	if in.Lost {
		source = to.Node // the active registry is gone, so copy nothing and only check what the target registry lacks
		// Cancel unfinished moves to other registries. Otherwise a stalled move could finish later and
		// activate its own destination, overriding the registry chosen here.
		if _, err := tx.Exec(ctx, `DELETE FROM mesh.registry_copies WHERE use AND state <> 'done'`); err != nil {
			return fmt.Errorf("cancel the earlier, unfinished registry moves: %w", err)
		}
		if err := r.activateRegistry(ctx, c, tx, to.Node); err != nil {
			return err
		}
	}
	return store.Exec(ctx, tx, fmt.Sprintf("store request to copy content to registry %q", to.Name()), `
INSERT INTO mesh.registry_copies AS c (node, source, use, state) VALUES ($1, $2, $3, 'copying')
ON CONFLICT (node) DO UPDATE SET source = excluded.source, use = excluded.use, state = excluded.state, message = '',
  missing = '{}', done = 0, total = 0, bytes = 0, asked_at = excluded.asked_at`, to.Node, source, in.Use)
}

// skipFinalCopy cancels the last step of a registry move: copying leftover content from the old registry
// after the switch. This lets the move finish when the old registry is permanently unavailable.
func skipFinalCopy(ctx context.Context, tx pgx.Tx, to inventory.Registry) error {
	return store.Exec(ctx, tx, fmt.Sprintf("record the request to switch to registry %q without copying the remaining content", to.Name()), `
UPDATE mesh.registry_copies SET source = node, state = 'copying', message = '', asked_at = mesh.mesh_now() WHERE node = $1 AND state <> 'done'`, to.Node)
}

// lockRegistryMoves serialises requests for `mesh registry move` and changes of the active registry, until tx
// ends.
func lockRegistryMoves(ctx context.Context, tx pgx.Tx) error {
	_, err := tx.Exec(ctx, `SELECT pg_advisory_xact_lock(hashtext('mesh.registries'))`)
	return err
}

// resolveCopyTargetAndSource validates a copy request and returns the target and the active registry.
func resolveCopyTargetAndSource(ctx context.Context, tx pgx.Tx, in api.RegistryCopyIn) (target, active *inventory.Registry, err error) {
	refuse := func(code, remedy, format string, args ...any) (to, used *inventory.Registry, err error) {
		return nil, nil, &api.Error{Code: code, Message: fmt.Sprintf(format, args...), Remedy: remedy}
	}
	if target, err = inventory.RegistryOf(ctx, tx, registryNodeFromFlagValue(in.To)); err != nil {
		return nil, nil, err
	}
	if active, err = inventory.RegistryInUse(ctx, tx); err != nil {
		return nil, nil, err
	}
	switch {
	case target == nil:
		return refuse(api.CodeNotFound, "mesh registry issue --node "+in.To+", then mesh assign registry --node "+in.To+" and push",
			"there is no registry on %s", in.To)
	case target.InUse:
		moved, err := readRegistryCopyStatus(ctx, tx, target.Node)
		repeatsMove := err == nil && in.Use && moved != nil && moved.Use
		if err != nil || repeatsMove {
			return target, active, err
		}
		return refuse(api.CodeConflict, "mesh registry ls", "%s is the registry the mesh uses", target.Name())
	case active == nil:
		return refuse(api.CodeConflict, "mesh registry ls", "the mesh uses no registry yet")
	case in.Lost && !in.Use:
		return refuse(api.CodeInvalidInput, "mesh registry move --to "+in.To+" --lost", "nothing can be copied from a registry that is lost")
	case !in.Use || in.Lost:
		return target, active, nil
	}
	// Allow only one registry move at a time. If moves to registries B and C overlapped, content that
	// builders publish to B might never be copied to C.
	var other inventory.Registry
	err = tx.QueryRow(ctx, `SELECT node FROM mesh.registry_copies WHERE use AND state <> 'done' AND node <> $1`, target.Node).Scan(&other.Node)
	if errors.Is(err, pgx.ErrNoRows) {
		return target, active, nil
	}
	if err != nil {
		return nil, nil, fmt.Errorf("check whether a move to another registry is in progress: %w", err)
	}
	if other.Node == active.Node {
		return refuse(api.CodeConflict,
			"wait for it (mesh registry ls) or, if the previous registry is lost, run mesh registry move --to "+flagValueForRegistry(other)+" --lost",
			"the mesh has moved to %s and is still copying the last uploads from the previous registry", other.Name())
	}
	return refuse(api.CodeConflict,
		"wait for it (mesh registry ls), or cancel it: mesh registry copy --to "+flagValueForRegistry(other)+" turns it into a plain copy",
		"the mesh is moving to %s already", other.Name())
}
