package moduledata

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Incomplete holds, by module, the data that is lost, or that a restore or move has yet to put in place: [api.OnlyDatabase],
// [api.OnlyFiles] or both. Nothing may run on such data.
type Incomplete map[string][]string

// ReadIncomplete returns the modules whose data is incomplete.
func ReadIncomplete(ctx context.Context, q extension.Queryer) (all Incomplete, err error) {
	return store.Value[Incomplete](ctx, q, "list the modules whose data is incomplete",
		`SELECT coalesce(jsonb_object_agg(module, missing), '{}') FROM mesh.data_generations WHERE missing <> '{}'`)
}

// WithSharers returns the refusal for each module that owns or shares incomplete data. shares holds the owners of shared
// databases, by module and provision.
func (all Incomplete) WithSharers(shares map[string]map[string]string) map[string]*api.Error {
	refusals := map[string]*api.Error{}
	for module, owners := range shares {
		for _, owner := range owners {
			if slices.Contains(all[owner], api.OnlyDatabase) {
				refusals[module] = all.Refusal(owner)
			}
		}
	}
	for module := range all {
		refusals[module] = all.Refusal(module)
	}
	return refusals
}

// Refusal returns the error for a request that needs all of a module's data. It names no restore, which a recovery may be about to run.
func (all Incomplete) Refusal(module string) *api.Error {
	return &api.Error{
		Code:    api.CodeBlocked,
		Message: fmt.Sprintf("a recovery, restore or move has left the %s of %s incomplete", strings.Join(all[module], " and "), module),
		Remedy:  "mesh doctor shows how it gets its data back",
	}
}

// SetMissing records which of a module's data is incomplete, and reports whether it has thereby become complete.
func SetMissing(ctx context.Context, tx pgx.Tx, module string, missing []string) (completed bool, err error) {
	return store.Value[bool](ctx, tx, "record whether the data of "+module+" is complete", `
WITH before AS (SELECT FROM mesh.data_generations WHERE module = $1 AND missing <> '{}')
INSERT INTO mesh.data_generations (module, missing) VALUES ($1, ARRAY(SELECT DISTINCT unnest($2::text[]) ORDER BY 1))
ON CONFLICT (module) DO UPDATE SET missing = excluded.missing RETURNING missing = '{}' AND EXISTS (SELECT FROM before)`, module, missing)
}
