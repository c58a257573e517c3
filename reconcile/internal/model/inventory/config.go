package inventory

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
)

// SelectConfig makes a revision of a config the current one. Zero selects none. The caller must hold [LockAssignments], and
// recomposes the nodes.
func SelectConfig(ctx context.Context, tx pgx.Tx, owner string, revision int) error {
	return store.Exec(ctx, tx, "select the config of "+owner, `
WITH emptied AS (DELETE FROM mesh.current_configs WHERE owner = $1 AND $2 = 0)
INSERT INTO mesh.current_configs (owner, revision) SELECT $1, $2 WHERE $2 <> 0 ON CONFLICT (owner) DO UPDATE SET revision = $2`, owner, revision)
}

// CurrentConfig returns the revision of a config that the next deploy uses, or zero.
func CurrentConfig(ctx context.Context, q Queryer, owner string) (revision int, _ error) {
	return store.Value[int](ctx, q, "look up the config of "+owner,
		`SELECT coalesce(max(revision), 0) FROM mesh.current_configs WHERE owner = $1`, owner)
}

// RequireModule returns an [api.Error] unless a module has been built or the catalogue knows its source.
func RequireModule(ctx context.Context, q Queryer, module string) error {
	var known, ready bool
	err := q.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.manifests WHERE module = $1)`, module).Scan(&known)
	if err == nil && !known {
		ready, err = hasCatalogue(ctx, q)
	}
	if ready {
		err = q.QueryRow(ctx, `SELECT EXISTS (SELECT FROM catalogue.sources WHERE module = $1 AND holder)`, module).Scan(&known)
	}
	if err != nil {
		return fmt.Errorf("look up module %s: %w", module, err)
	}
	if !known {
		return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no module %.70s", module), Remedy: "mesh module ls"}
	}
	return nil
}
