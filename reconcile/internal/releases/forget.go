package releases

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// ForgetModule deletes the finished releases of a module that has been removed, so that no later module of that name rolls
// back to one. The mesh's newest release only loses its module, because the next ID follows it.
func ForgetModule(ctx context.Context, tx pgx.Tx, module string) error {
	_, err := tx.Exec(ctx, `
WITH finished AS (SELECT id, id = (SELECT max(id) FROM mesh.releases) AS newest FROM mesh.releases WHERE module = $1 AND finished_at IS NOT NULL),
deleted AS (DELETE FROM mesh.releases WHERE id IN (SELECT id FROM finished WHERE NOT newest))
UPDATE mesh.releases SET module = '', locks = '{}', versions = '{}',
  status = status - '{module,version,manifest,previous,urls,message,warnings}'::text[] || '{"steps": []}'
WHERE id IN (SELECT id FROM finished WHERE newest)`, module)
	if err != nil {
		return fmt.Errorf("delete the releases of %s: %w", module, err)
	}
	return nil
}
