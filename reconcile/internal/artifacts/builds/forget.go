package builds

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// Source is where the catalogue has found a module. It is zero if the module.json is gone, or no longer watched.
type Source struct {
	URL, Path string
	Shared    bool // the repository also has other modules, environments or the mesh.json
}

// SourceOf returns a module's source.
func SourceOf(ctx context.Context, q inventory.Queryer, module string) (source Source, _ error) {
	err := q.QueryRow(ctx, `
SELECT url, path, modules > 1 OR r.decides OR EXISTS (SELECT FROM catalogue.repositories e WHERE e.parent_id = r.id AND NOT e.removed)
FROM catalogue.sources s JOIN catalogue.repositories r ON r.id = s.repository_id
WHERE module = $1 AND holder AND s.state <> 'removed' AND NOT r.removed`, module).Scan(&source.URL, &source.Path, &source.Shared)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return source, fmt.Errorf("look up the source of %s: %w", module, err)
	}
	return source, nil
}

// ActiveBuild returns the ID of one of a module's unfinished builds, or "".
func ActiveBuild(ctx context.Context, q inventory.Queryer, module string) (id string, err error) {
	return store.Value[string](ctx, q, "list the unfinished builds of "+module,
		`SELECT coalesce(min(id), '') FROM mesh.builds WHERE module = $1 AND outcome = ''`, module)
}

// ForgetModule deletes a module's builds, and stops watching its repository unless that is shared.
func ForgetModule(ctx context.Context, tx pgx.Tx, module string) error {
	source, err := SourceOf(ctx, tx, module)
	if err == nil && source.URL != "" && !source.Shared {
		err = RequestRepository(ctx, tx, "request_remove_repository", source.URL)
	}
	if err != nil {
		return err
	}
	if _, err := tx.Exec(ctx, `DELETE FROM mesh.suspended_modules WHERE module = $1`, module); err != nil {
		return fmt.Errorf("resume the builds of %s: %w", module, err)
	}
	if err := store.Exec(ctx, tx, "forget the source of "+module, `SELECT catalogue.request_forget_module($1)`, module); err != nil {
		return err
	}
	return ForgetBuilds(ctx, tx, module)
}
