package catalogue

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// RewriteRepositoryURLs replaces oldPrefix with newPrefix in the repositories' URLs. A restore calls it
// because the repositories that the control plane itself serves move to the address of the machine being
// restored to. tx must be allowed to write the catalogue's tables.
func RewriteRepositoryURLs(ctx context.Context, tx pgx.Tx, oldPrefix, newPrefix string) error {
	_, err := tx.Exec(ctx, `
UPDATE catalogue.repositories SET url = $2 || substr(url, length($1) + 1) WHERE starts_with(url, $1)`, oldPrefix, newPrefix)
	if err != nil {
		return fmt.Errorf("update repository URLs: %w", err)
	}
	return nil
}
