package reconcile_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/test/controllertest"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// This simulates a failed upgrade: a newer controller migrates the database, runs alongside the old
// controller and then stops. Pushes from either controller must arrive once and in order, and the old
// controller must be able to restart on the migrated database.
func TestOldControllerWorksWithNewerSchema(t *testing.T) {
	t.Parallel()
	m := newMesh(t)
	node := m.AddNode("n1", "container-runtime")
	node.ConsumeDeclarations()
	m.RecordBuilds(newManifest("web", "0", nil))
	m.Assign("web", "n1")
	m.PlanAndPush("n1")
	last := node.NextDeclaration()
	node.ReportApplied(last)

	pushVersion := func(via *mesh, version int) {
		t.Helper()
		m.RecordBuilds(newManifest("web", strconv.Itoa(version), nil))
		waitUntil(t, "the node is behind", func() bool { return via.PlanNode("n1").Behind })
		push := via.PlanAndPush("n1")
		d := node.WaitForDeclarationAfter(last)
		if d.Generation != last.Generation+1 || push.Generation != d.Generation {
			t.Errorf("pushed generation %d and received %d, want both to follow %d", push.Generation, d.Generation, last.Generation)
		}
		last = d
		node.ReportApplied(d)
	}
	later := []store.Migration{{Name: "later/0001_expand", SQL: `
CREATE TABLE mesh.later (id int PRIMARY KEY);
ALTER TABLE mesh.assignments ADD COLUMN later text NOT NULL DEFAULT '';
ALTER TABLE mesh.declarations ADD COLUMN later int`}}
	if err := store.Migrate(t.Context(), m.Pool, "mesh", later); err != nil {
		t.Fatal(err)
	}
	second := &mesh{&controllertest.Fixture{Mesh: &reconciletest.Mesh{T: t, Config: m.Config, Broker: m.Broker}}, t}
	second.Start()
	t.Cleanup(second.Stop)
	for version := 1; version <= 6; version++ {
		pushVersion([]*mesh{m, second}[version%2], version)
	}
	second.Stop()
	pushVersion(m, 7)
	m.Stop()
	m.Start()
	pushVersion(m, 8)
	if shown := mustCall(m, api.NodeHistory, api.NodeHistoryIn{Node: "n1"}); len(shown.Generations) != int(last.Generation) {
		t.Errorf("history has %d generations, want %d", len(shown.Generations), last.Generation)
	}
}

// breakingDDL matches SQL statements that change the schema so that the previous Mesh release may no longer
// work with it.
var breakingDDL = regexp.MustCompile(`(?i)\b(DROP (TABLE|COLUMN|FUNCTION|VIEW)|RENAME (TO|COLUMN)|ALTER (COLUMN )?\w+ (SET DATA )?TYPE|SET NOT NULL|` +
	`ADD COLUMN (IF NOT EXISTS )?\w+ [^,;]*NOT NULL(?:[^,;]*(?:DEFAULT|GENERATED))?)`)

// Migrations must stay compatible with the previous release, which may run during an upgrade or after a
// rollback.
func TestMigrationsOnlyExpand(t *testing.T) {
	t.Parallel()
	if !breaksPreviousRelease("ALTER TABLE t DROP COLUMN c") || !breaksPreviousRelease("ALTER TABLE t ADD COLUMN c text NOT NULL") ||
		breaksPreviousRelease("ALTER TABLE t ADD COLUMN c text NOT NULL DEFAULT ''") ||
		breaksPreviousRelease("-- phase: finishing\nALTER TABLE t DROP COLUMN c") {
		t.Error("breaksPreviousRelease misclassifies a known example")
	}
	checked := 0
	for _, pattern := range []string{"extension", "internal/*/*", "../internal/work", "../catalogue"} {
		names, err := filepath.Glob(pattern + "/migrations/*.sql")
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			text, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			if checked++; breaksPreviousRelease(string(text)) {
				t.Errorf("%s would break the previous release: %s", name, breakingDDL.FindString(string(text)))
			}
		}
	}
	if checked < 10 {
		t.Errorf("only %d migrations were found", checked)
	}
}

func breaksPreviousRelease(text string) bool {
	for _, found := range breakingDDL.FindAllString(text, -1) {
		if found = strings.ToUpper(found); !strings.Contains(found, "DEFAULT") && !strings.Contains(found, "GENERATED") {
			return !strings.HasPrefix(text, "-- phase: finishing\n")
		}
	}
	return false
}
