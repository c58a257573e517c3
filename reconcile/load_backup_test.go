package reconcile

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/backup/archive"
)

func TestCheckMigrationsRejectsNewerBackup(t *testing.T) {
	t.Parallel()
	known, err := knownMigrations()
	if err != nil {
		t.Fatal(err)
	}
	backup := archive.Summary{Version: "v9", Migrations: map[string][]string{}}
	for schema, migrations := range known {
		for _, m := range migrations {
			backup.Migrations[schema] = append(backup.Migrations[schema], m.Name)
		}
	}
	if err := CheckMigrations(backup); err != nil || len(backup.Migrations) != 2 {
		t.Errorf("CheckMigrations for this release = %v, want nil and 2 schemas", err)
	}
	backup.Migrations["mesh"] = append(backup.Migrations["mesh"], "inventory/0999_wings")
	if err := CheckMigrations(backup); err == nil || !strings.Contains(err.Error(), "v9") || !strings.Contains(err.Error(), "inventory/0999_wings") {
		t.Errorf("CheckMigrations for a newer release = %v, want an error naming the version and migration", err)
	}
}
