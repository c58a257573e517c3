package inventory

import (
	"context"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Restore replaces a node's assignments during a rollback, and recomputes the affected declarations. The
// manifests argument maps each module to the digest of the version to restore. If that is not the module's
// newest version, the module stays pinned to it until a new version is built.
func Restore(ctx context.Context, c *extension.MethodContext, node string, assignments []api.Assignment, manifests map[string]string) error {
	if err := LockAssignments(ctx, c.Tx); err != nil {
		return err
	}
	if err := checkNoneHeld(ctx, c.Tx, node, assignments...); err != nil {
		return err
	}
	newest, err := Manifests(ctx, c.Tx)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(assignments, func(a api.Assignment) bool { return a.Module == RegistryModule }) {
		if err := deleteRegistryRecord(ctx, c.Context, c.Tx, node); err != nil {
			return err
		}
	}
	if err := scheduleRecomposeOfNodeAndConsumers(ctx, c.Context, c.Tx, node); err != nil {
		return err
	}
	kept := make([]string, len(assignments)) // modules whose assignments must not be deleted, because that would release their devices
	for i, a := range assignments {
		kept[i] = a.Module
	}
	if _, err := c.Tx.Exec(ctx, `DELETE FROM mesh.assignments WHERE node = $1 AND module <> ALL($2)`, node, kept); err != nil {
		return fmt.Errorf("roll back assignments on node %s: %w", node, err)
	}
	for _, a := range assignments {
		target, latest := manifests[a.Module], newest[a.Module].Digest
		manualPin := a.At != "" && a.RolledBack == ""
		switch {
		case manualPin && (target == "" || target == a.At):
		case target == "" || target == latest: // no pin is needed; target is empty if the module was blocked in the push being rolled back to
			a.At, a.RolledBack = "", ""
		default:
			a.At, a.RolledBack = target, latest
		}
		if a.At != "" {
			if _, err := ResolvePin(ctx, c.Context, c.Tx, a.Module, a.At); err != nil {
				return err
			}
		}
		if err := upsertAssignment(ctx, c.Tx, a, true); err != nil {
			return err
		}
	}
	return scheduleRecomposeOfNodeAndConsumers(ctx, c.Context, c.Tx, node)
}
