package builds

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// Confirm exempts builds of a module from [Withdraw]: those with the given IDs, and those that produced a manifest.
func Confirm(ctx context.Context, tx pgx.Tx, module string, ids []string, manifest string) error {
	return store.Exec(ctx, tx, "confirm the builds of module "+module, `
UPDATE mesh.builds SET purpose = 'push' WHERE module = $1 AND purpose = 'deploy' AND (id = ANY($2) OR digest = nullif($3, ''))`, module, ids, manifest)
}

// Withdraw turns the unconfirmed builds of a module's deploys into candidates, and restores the manifest that they replaced.
// The caller must have locked the assignments, and the module must have no other unfinished deploy.
func Withdraw(ctx context.Context, c *extension.Context, tx pgx.Tx, module string) error {
	for {
		withdrawn, err := withdrawCurrent(ctx, c, tx, module)
		if err != nil {
			return err
		}
		if !withdrawn {
			break
		}
	}
	return store.Exec(ctx, tx, "withdraw the builds of module "+module,
		`UPDATE mesh.builds SET purpose = 'candidate' WHERE module = $1 AND purpose = 'deploy'`, module)
}

// withdrawCurrent undoes the build of the current manifest, if that is unconfirmed. It confirms the build instead if a push has
// sent it meanwhile, or if there is no manifest to return to.
func withdrawCurrent(ctx context.Context, c *extension.Context, tx pgx.Tx, module string) (bool, error) {
	manifests, err := inventory.Manifests(ctx, tx)
	if err != nil {
		return false, err
	}
	current := manifests[module]
	var replaced *inventory.ManifestCheckpoint
	err = tx.QueryRow(ctx, `UPDATE mesh.builds SET purpose = 'candidate' WHERE id = $1 AND purpose = 'deploy' RETURNING replaced`, current.Build).Scan(&replaced)
	if errors.Is(err, pgx.ErrNoRows) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("withdraw build %s: %w", current.Build, err)
	}
	var pushed []string
	if declarations, ok := c.Declarations.(pushedManifests); ok {
		if pushed, err = declarations.PushedManifests(ctx, tx, module); err != nil {
			return false, err
		}
	}
	var restored bool
	if replaced != nil && !slices.Contains(pushed, current.Digest) {
		if restored, err = restoreCheckpoint(ctx, c, tx, module, *replaced); err != nil {
			return false, err
		}
	}
	if !restored {
		return false, addPurpose(ctx, tx, current.Build, purposePush)
	}
	return true, nil
}

// ResumeRollback restores the rollback that was ended by a rebuild of the deployed commit, which is no change of the source.
// If the rebuilt manifest was released, the pins move to it. The caller must have locked the assignments.
func ResumeRollback(ctx context.Context, c *extension.Context, tx pgx.Tx, module, rebuilt string, released bool) error {
	manifests, err := inventory.Manifests(ctx, tx)
	if err != nil {
		return err
	}
	var replaced inventory.ManifestCheckpoint
	err = tx.QueryRow(ctx, `SELECT replaced FROM mesh.builds WHERE id = $1 AND digest = $2 AND replaced ? 'pins'`, manifests[module].Build, rebuilt).
		Scan(&replaced)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the earlier rollback of module %s: %w", module, err)
	}
	if released {
		for node, pin := range replaced.Pins {
			pin.At = rebuilt
			replaced.Pins[node] = pin
		}
	}
	_, err = restoreCheckpoint(ctx, c, tx, module, replaced)
	return err
}

func restoreCheckpoint(ctx context.Context, c *extension.Context, tx pgx.Tx, module string, replaced inventory.ManifestCheckpoint) (bool, error) {
	restored, err := replaced.Restore(ctx, tx, module)
	if err != nil {
		return false, err
	}
	if !restored {
		return false, nil
	}
	if err := restoreToolchainImages(ctx, tx, replaced.Build); err != nil {
		return false, err
	}
	if err := enqueueTagRepair(ctx, c, tx, module); err != nil {
		return false, err
	}
	return true, inventory.InvalidateUsers(ctx, c, tx, module)
}

// saveReplaced stores the state that a deploy's build is about to replace.
func saveReplaced(ctx context.Context, tx pgx.Tx, id string, current inventory.ManifestRow) error {
	checkpoint, err := current.Checkpoint(ctx, tx)
	if err != nil {
		return err
	}
	return store.Exec(ctx, tx, "store the manifest that build "+id+" replaces", `UPDATE mesh.builds SET replaced = $2 WHERE id = $1`, id, checkpoint)
}

func restoreToolchainImages(ctx context.Context, tx pgx.Tx, build string) error {
	var result schema.Result
	if err := tx.QueryRow(ctx, `SELECT coalesce((SELECT result FROM mesh.builds WHERE id = $1), '{}')`, build).Scan(&result); err != nil {
		return fmt.Errorf("read the result of build %s: %w", build, err)
	}
	return recordToolchainImages(ctx, tx, result)
}
