package reconcile_test

import (
	"encoding/json"
	"os"
	"testing"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// Adopt must put the registry's address in the first declaration. A database migration must also be able to
// read the address from there, because older meshes stored it only in declarations.
func TestAdoptRecordsRegistry(t *testing.T) {
	t.Parallel()
	pool, err := store.Open(t.Context(), testenv.Database(t))
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	installed := inventory.Registry{URL: "https://10.0.0.1:7400", CA: "-----BEGIN CERTIFICATE-----", Fingerprint: "sha256:aa"}
	sealing := make([]byte, 32)
	sealing[0] = 9 // 9 is the X25519 base point, so this is a valid public key
	input := reconcile.AdoptInput{
		Config:   reconcile.Config{Mesh: "lab", DeclarationKey: reconciletest.Key(t), RegistryKey: reconciletest.Key(t)},
		Platform: "linux/amd64", Schema: 1, Registry: &installed,
	}
	input.Node.Name, input.Node.Address, input.Node.Identity, input.Node.SealingKey = "n1", "10.0.0.1", make([]byte, 32), sealing
	adopted, err := reconcile.Adopt(t.Context(), pool, input)
	if err != nil {
		t.Fatal(err)
	}
	var declared schema.ArtifactStore
	if err := json.Unmarshal(adopted.Declaration.Host.Config[schema.ConfigArtifactStore], &declared); err != nil {
		t.Fatal(err)
	}
	if declared.URL != installed.URL || declared.Fingerprint != installed.Fingerprint || declared.Token == nil {
		t.Errorf("declared artifact store = %+v, want the installer's registry with a token", declared)
	}

	migration, err := os.ReadFile("internal/model/inventory/migrations/0004_registries.sql")
	if err != nil {
		t.Fatal(err)
	}
	later, err := os.ReadFile("internal/model/inventory/migrations/0060_endpoints.sql") // adds a column
	if err != nil {
		t.Fatal(err)
	}
	for _, sql := range []string{`DROP TABLE registries, endpoints CASCADE`, string(migration), string(later)} {
		if _, err := pool.Exec(t.Context(), `SET search_path = mesh; `+sql); err != nil {
			t.Fatal(err)
		}
	}
	used, err := inventory.RegistryInUse(t.Context(), pool)
	if err != nil || used == nil || used.URL != installed.URL || used.CA != installed.CA ||
		used.Fingerprint != installed.Fingerprint || used.Name() != "foundation" {
		t.Errorf("registry after migration = %+v, %v; want the installer's", used, err)
	}
}
