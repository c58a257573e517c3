package buildrules_test

import (
	"testing"

	"github.com/mesh-control/mesh/internal/project/buildrules"
)

func TestCutMigration(t *testing.T) {
	for script, want := range map[string][2]string{
		"prisma generate && prisma migrate deploy && next build": {"prisma generate && next build", "prisma migrate deploy"},
		"run-s db site && echo done":                             {"npm run site && echo done", "npm run db"},
		"pnpm db && tsc":                                         {"tsc", "pnpm db"},
		"npm run both && tsc":                                    {},
		"cd api && prisma migrate deploy && tsc":                 {},
		"node migrate-pages.js && tsc":                           {},
	} {
		if want[0] == "" {
			want[0] = script
		}
		build, migration := buildrules.CutMigration(map[string]string{"build": script, "db": "drizzle-kit migrate", "both": "prisma generate && prisma db push"})
		if got := [2]string{build, migration}; got != want {
			t.Errorf("CutMigration(%q) = %q, want %q", script, got, want)
		}
	}
}
