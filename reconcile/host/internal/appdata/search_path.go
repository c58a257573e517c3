package appdata

import (
	"context"
	"slices"
)

// pg_restore runs with an empty search path. An index, constraint or materialised view therefore fails if it calls a function
// that names another object without its schema. These scripts lend such functions a path, whose last entry marks them.
const (
	ownFunctionsSQL = `
FROM pg_proc p JOIN pg_language l ON l.oid = prolang WHERE pg_has_role(proowner, 'USAGE') AND prokind = 'f' AND lanname NOT IN ('c', 'internal')`
	lendSearchPathSQL = `
SELECT format('ALTER FUNCTION %s SET search_path = %s, mesh_restoring', p.oid::regprocedure,
  (SELECT string_agg(quote_ident(nspname), ', ' ORDER BY n.oid <> pronamespace, nspname <> 'public', nspname)
    FROM pg_namespace n WHERE nspname !~ '^(pg_|information_schema$)'))` + ownFunctionsSQL + `
  AND NOT EXISTS (SELECT FROM unnest(proconfig) setting WHERE setting LIKE 'search_path=%') \gexec`
	resetSearchPathSQL = `
SELECT format('ALTER FUNCTION %s RESET search_path', p.oid::regprocedure)` + ownFunctionsSQL + `
  AND EXISTS (SELECT FROM unnest(proconfig) setting WHERE setting LIKE 'search_path=%, mesh_restoring') \gexec`
)

// loader runs pg_restore with the given options.
type loader func(ctx context.Context, options ...string) error

func (d databaseCopier) loadAtOnce(ctx context.Context, options ...string) error {
	return d.pgRestore(ctx, true, append(options, "--exit-on-error")...)
}

// loadWithSearchPath is slower than loadAtOnce, because PostgreSQL cannot inline a function that has a setting.
func (d databaseCopier) loadWithSearchPath(ctx context.Context, options ...string) error {
	options = slices.Clip(append(options, "--exit-on-error"))
	if err := d.pgRestore(ctx, false, append(options, "--section=pre-data")...); err != nil {
		return offerPartial(err)
	}
	if _, err := d.psqlAsLoader(ctx, lendSearchPathSQL); err != nil {
		return err
	}
	if err := d.pgRestore(ctx, true, append(options, "--section=data", "--section=post-data")...); err != nil {
		return offerPartial(err)
	}
	_, err := d.psqlAsLoader(ctx, resetSearchPathSQL)
	return err
}
