package reconcile

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
)

func TestCheckMigrationsRejectsNewerBackup(t *testing.T) {
	t.Parallel()
	known, err := knownMigrations()
	if err != nil {
		t.Fatal(err)
	}
	summary := backupfile.Summary{Version: "v9", Migrations: map[string][]string{}}
	for schema, migrations := range known {
		for _, m := range migrations {
			summary.Migrations[schema] = append(summary.Migrations[schema], m.Name)
		}
	}
	if err := CheckMigrations(summary); err != nil || len(summary.Migrations) != 2 {
		t.Errorf("CheckMigrations for this release = %v, want nil and 2 schemas", err)
	}
	// A backup with an unknown built-in migration must be rejected as too new even if it also contains plugin
	// migrations.
	summary.PluginSQL = map[string]string{"acme/0001_widgets": "SELECT 1"}
	summary.Migrations["mesh"] = append(summary.Migrations["mesh"], "acme/0001_widgets")
	for _, name := range []string{"wings/0001_wings", "inventory/0999_wings"} {
		summary.Migrations["mesh"] = append(summary.Migrations["mesh"], name)
		if err := CheckMigrations(summary); err == nil || !strings.Contains(err.Error(), "newer release (v9)") || !strings.Contains(err.Error(), name) {
			t.Errorf("CheckMigrations = %v, want an error that names the version and %s", err, name)
		}
	}
}
