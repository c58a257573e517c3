package releases

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Summary describes a module's releases, for monitoring.
type Summary struct {
	Module        string
	Unfinished    int
	UnfinishedFor time.Duration // age of the oldest unfinished release
	Last          *api.Release  // the last finished release that was not overruled, without its steps; may be nil
}

// Summaries describes the modules that have releases. It omits a module that has had neither an assignment nor a
// release for a day, so that removed modules disappear.
func Summaries(ctx context.Context, q extension.Queryer) ([]Summary, error) {
	return store.Rows(ctx, q, pgx.RowToStructByPos[Summary], "summarise releases", `
SELECT m.module, m.unfinished, coalesce(mesh.mesh_now() - m.oldest, '0'), (SELECT status - 'steps' FROM mesh.releases WHERE id = m.last)
FROM (
  SELECT module, count(*) FILTER (WHERE finished_at IS NULL) AS unfinished,
    min((status->>'created')::timestamptz) FILTER (WHERE finished_at IS NULL) AS oldest,
    max(id) FILTER (WHERE finished_at IS NOT NULL AND NOT status ? 'successor') AS last, max(finished_at) AS finished
  FROM mesh.releases WHERE module <> '' GROUP BY module) AS m
WHERE m.unfinished > 0 OR m.finished > mesh.mesh_now() - interval '1 day' OR m.module IN (SELECT module FROM mesh.assignments)`)
}
