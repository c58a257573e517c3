package catalogue

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// RewriteRepositoryURLs replaces oldPrefix with newPrefix in repository URLs. Some repositories are hosted on
// the control plane's machine, so their URLs change when a backup is restored to a different address. tx must
// have write access to the catalogue's tables.
func RewriteRepositoryURLs(ctx context.Context, tx pgx.Tx, oldPrefix, newPrefix string) error {
	_, err := tx.Exec(ctx, `
UPDATE catalogue.repositories SET url = $2 || substr(url, length($1) + 1) WHERE starts_with(url, $1)`, oldPrefix, newPrefix)
	if err != nil {
		return fmt.Errorf("update repository URLs: %w", err)
	}
	return nil
}
