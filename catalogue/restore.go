package catalogue

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
)

// RewriteRepositoryURLs replaces oldPrefix with newPrefix in repository URLs. Some repositories are hosted on
// the control plane's machine, so their URLs change when a backup is restored to a different address. tx must
// have write access to the catalogue's tables.
//
// If oldPrefix is the root of a built-in git server, that address is forgotten. The catalogue registers its new one when it starts.
func RewriteRepositoryURLs(ctx context.Context, tx pgx.Tx, oldPrefix, newPrefix string) error {
	if oldPrefix == newPrefix {
		return nil
	}
	if err := forgetGitServer(ctx, tx, oldPrefix); err != nil {
		return err
	}
	return store.Exec(ctx, tx, "update repository URLs", `
UPDATE catalogue.repositories SET url = overlay(url, $2::text, strpos(url, $1::text), length($1))
WHERE starts_with(url, $1) OR strpos(url, ' of ' || $1) > 0`, oldPrefix, newPrefix)
}

func forgetGitServer(ctx context.Context, tx pgx.Tx, root string) error {
	// A restore loads an older backup before it migrates that.
	exists, err := store.Value[bool](ctx, tx, "look for the table of git servers", `SELECT to_regclass('catalogue.git_servers') IS NOT NULL`)
	if err != nil {
		return err
	}
	if !exists {
		return nil
	}
	return store.Exec(ctx, tx, "forget the git server "+root,
		`DELETE FROM catalogue.git_servers WHERE $1 IN ('http://' || address || '/', 'https://' || address || '/')`, root)
}
