package appdata

import (
	"context"
	"regexp"
)

// icuLocaleSQL works on each version: the column was added in PostgreSQL 15, and renamed in 17.
const icuLocaleSQL = `
SELECT coalesce(j->>'daticulocale', j->>'datlocale') FROM pg_database d, to_jsonb(d) j WHERE datname = :'live' AND j->>'datlocprovider' = 'i';`

var icuLocaleOption = regexp.MustCompile(`(?m)^CREATE DATABASE .* ICU_LOCALE = '([^']+)'`)

// icuLocale returns "" unless the live database sorts with ICU.
func (d databaseCopier) icuLocale(ctx context.Context) (string, error) {
	return d.psql(ctx, "postgres", icuLocaleSQL)
}

// dumpedICULocale is like icuLocale, for the result of readSchema.
func dumpedICULocale(script string) string {
	if match := icuLocaleOption.FindStringSubmatch(entriesOfType(script, "DATABASE")); match != nil {
		return match[1]
	}
	return ""
}
