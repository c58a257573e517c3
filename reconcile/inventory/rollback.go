package inventory

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// Restore replaces a node's assignments during a rollback, and recomputes the affected declarations. The
// manifests argument maps each module to the digest of the version to restore. If that is not the module's
// newest version, the module stays pinned to it until its source changes.
func Restore(ctx context.Context, c *extension.MethodContext, node string, assignments []api.Assignment, manifests map[string]string) error {
	if err := LockAssignments(ctx, c.Tx); err != nil {
		return err
	}
	if err := checkNoneHeld(ctx, c.Context, c.Tx, node, assignments...); err != nil {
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
	removed, err := store.Rows(ctx, c.Tx, pgx.RowTo[string], "roll back assignments on node "+node,
		`DELETE FROM mesh.assignments WHERE node = $1 AND module <> ALL($2) RETURNING module`, node, kept)
	if err != nil {
		return err
	}
	for _, module := range removed {
		if err := revokeTokensOfUnassigned(ctx, c.Context, c.Tx, module, node); err != nil {
			return err
		}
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

// endRollback removes a module's rollback pins if the manifest that is about to become current has another source than the
// current one, or is the pinned one. A build of the same source, as on a newer base image, still has the rejected code.
func endRollback(ctx context.Context, tx pgx.Tx, digest string, next schema.Manifest) error {
	return store.Exec(ctx, tx, "end the rollback of module "+next.Module, `
UPDATE mesh.assignments SET pinned = NULL, rolled_back = NULL WHERE module = $1 AND rolled_back <> $2
  AND (pinned = $2 OR NOT EXISTS (SELECT FROM mesh.manifests WHERE module = $1 AND document->'source'->>'tree' = nullif($3, '')))`,
		next.Module, digest, next.Source.Tree)
}

// RollbackHolds reports whether a stored copy of a rollback's pin is still valid, because the module's current manifest has
// the source of the rejected one. The assignments decide if registry cleanup has deleted that manifest.
func RollbackHolds(ctx context.Context, q Queryer, module, rejected string) (holds bool, err error) {
	return store.Value[bool](ctx, q, "check the rollback of module "+module, `
SELECT EXISTS (SELECT FROM mesh.assignments WHERE module = $1 AND rolled_back = $2) OR EXISTS (
  SELECT FROM mesh.manifests m JOIN mesh.manifest_documents d USING (module)
  WHERE module = $1 AND d.digest = $2 AND (m.digest = $2 OR m.document->'source'->>'tree' = nullif(d.document->'source'->>'tree', '')))`,
		module, rejected)
}
