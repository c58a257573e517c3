package inventory

import (
	"slices"
	"testing"

	"github.com/mesh-control/mesh/internal/store"
)

func TestOnlyMeshWithNodesBeforeMigrationHasLegacyDefaults(t *testing.T) {
	t.Parallel()
	addNode := store.Migration{
		Name: "test/0001_node", SQL: `INSERT INTO nodes (name, address, identity, sealing_key, fingerprint) VALUES ('n1', '', '', '', '')`,
	}
	at := slices.IndexFunc(Migrations(), func(m store.Migration) bool { return m.Name == "inventory/0055_legacy_defaults" })
	for position, want := range map[int]bool{at: true, at + 1: false} {
		pool := migratedStore(t, slices.Insert(Migrations(), position, addNode))
		if got, err := HasLegacyDefaults(t.Context(), pool); got != want || err != nil {
			t.Errorf("with a node added before migration %d of %d: legacy = %v, %v; want %v", position, at, got, err, want)
		}
	}
}
