package catalogue

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
)

// RewriteRepositoryURLs replaces oldPrefix with newPrefix in repository URLs. Some repositories are hosted on
// the control plane's machine, so their URLs change when a backup is restored to a different address. tx must
// have write access to the catalogue's tables.
func RewriteRepositoryURLs(ctx context.Context, tx pgx.Tx, oldPrefix, newPrefix string) error {
	return store.Exec(ctx, tx, "update repository URLs", `
UPDATE catalogue.repositories SET url = overlay(url, $2::text, strpos(url, $1::text), length($1))
WHERE starts_with(url, $1) OR strpos(url, ' of ' || $1) > 0`, oldPrefix, newPrefix)
}
