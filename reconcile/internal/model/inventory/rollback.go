package inventory

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/schema"
)

// Restore replaces a node's assignments during a rollback, and recomputes the affected declarations. The
// manifests argument maps each module to the digest of the version to restore. If that is not the module's
// newest version, the module stays pinned to it until its source changes.
//
// Data is not rolled back, so modules keep their providers, and a provider that is in use stays on the node.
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
	assignments, err = withPresentBindings(ctx, c.Tx, node, assignments)
	if err != nil {
		return err
	}
	kept, err := listKeptModules(ctx, c.Tx, node, assignments) // deleting their assignments would release their devices
	if err != nil {
		return err
	}
	if !slices.Contains(kept, RegistryModule) {
		if err := deleteRegistryRecord(ctx, c.Context, c.Tx, node); err != nil {
			return err
		}
	}
	if err := scheduleRecomposeOfNodeAndConsumers(ctx, c.Context, c.Tx, node); err != nil {
		return err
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

// withPresentBindings returns a node's earlier assignments with the bindings that lead to their modules' data.
func withPresentBindings(ctx context.Context, q Queryer, node string, earlier []api.Assignment) ([]api.Assignment, error) {
	current, err := AssignmentsOf(ctx, q, node)
	if err != nil {
		return nil, err
	}
	var mesh compose.Mesh
	if err := LoadDatabases(ctx, q, &mesh); err != nil {
		return nil, err
	}
	restored := slices.Clone(earlier)
	for i, a := range earlier {
		present := a.Bindings
		if j := slices.IndexFunc(current, func(other api.Assignment) bool { return other.Module == a.Module }); j >= 0 {
			present = current[j].Bindings
		}
		restored[i].Bindings = mergeBindings(a.Bindings, present, mesh.Databases[a.Module])
	}
	return restored, nil
}

// mergeBindings prefers the present bindings. A provision with a database stays bound only to a provider that has one, because
// without a binding the module gets the provider with its data.
func mergeBindings(earlier, present map[string]string, databases []compose.Database) map[string]string {
	merged := map[string]string{}
	maps.Copy(merged, earlier)
	maps.Copy(merged, present)
	for _, d := range databases {
		delete(merged, d.Provision)
	}
	for _, d := range databases {
		provider, node, _ := strings.Cut(present[d.Provision], "@")
		if provider == d.Provider && (node == d.Node || d.Node == dbcluster.AllMembers) {
			merged[d.Provision] = present[d.Provision]
		}
	}
	return merged
}

// listKeptModules returns the modules of a node's restored assignments, and its providers that they or other nodes' modules use.
func listKeptModules(ctx context.Context, q Queryer, node string, restored []api.Assignment) ([]string, error) {
	modules := []string{}
	for _, a := range restored {
		modules = append(modules, a.Module)
	}
	providers, err := store.Rows(ctx, q, pgx.RowTo[string], "list the providers in use on node "+node, `
SELECT provider FROM mesh.databases
WHERE node = $1 AND (module = ANY($2) OR module IN (SELECT module FROM mesh.assignments WHERE node <> $1))`, node, modules)
	if err != nil {
		return nil, err
	}
	for _, a := range restored {
		for _, bound := range a.Bindings {
			if provider, isLocal := strings.CutSuffix(bound, "@"+node); isLocal {
				providers = append(providers, provider)
			}
		}
	}
	return append(modules, providers...), nil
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
