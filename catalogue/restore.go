package catalogue

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// RewriteRepositoryURLs replaces a prefix of the repositories' URLs. Restoring a backup calls it to point
// repositories served by the old control plane machine at the new one. tx must be allowed to write the
// catalogue's tables.
func RewriteRepositoryURLs(ctx context.Context, tx pgx.Tx, oldPrefix, newPrefix string) error {
	_, err := tx.Exec(ctx, `
UPDATE catalogue.repositories SET url = $2 || substr(url, length($1) + 1) WHERE starts_with(url, $1)`, oldPrefix, newPrefix)
	if err != nil {
		return fmt.Errorf("update repository URLs: %w", err)
	}
	return nil
}
