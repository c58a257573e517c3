package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// importRegistryImage simulates a new upstream release of the registry: the same binary with one byte
// appended.
func (l testMesh) importRegistryImage(tag string) {
	l.t.Helper()
	program, err := os.ReadFile(filepath.Join(shared.bin, "mesh-registry"))
	if err != nil {
		l.t.Fatal(err)
	}
	changed := filepath.Join(l.t.TempDir(), "mesh-registry")
	if err := os.WriteFile(changed, append(program, '\n'), 0o755); err != nil {
		l.t.Fatal(err)
	}
	image, err := carried.Registry(changed)(l.t.Context(), l.t.TempDir())
	if err != nil {
		l.t.Fatal(err)
	}
	key, err := reconcile.ReadKey(filepath.Join(shared.dir, "genesis/keys/signing-registry.pem"))
	if err != nil {
		l.t.Fatal(err)
	}
	var store schema.Credential
	for path, text := range l.mountedSecrets(l.builderContainer()) {
		if filepath.Base(path) == "artifact-store.json" {
			err = json.Unmarshal([]byte(text), &store)
		}
	}
	if err != nil || store.URL == "" {
		l.t.Fatalf("the builder has no artifact-store credential: %v", err)
	}
	client, err := registry.NewClient(registry.Config{URL: store.URL, Fingerprint: store.Fingerprint, Token: registry.SignToken(key, registry.Claims{
		Subject: "test", IssuedAt: time.Now(), Access: []registry.Access{{Repository: "*", Actions: []string{"pull", "push"}}},
	})})
	if err != nil {
		l.t.Fatal(err)
	}
	defer client.Close()
	if _, err := client.PushLayout(l.t.Context(), image.Dir, "local.mesh/mesh-registry:"+tag); err != nil {
		l.t.Fatal(err)
	}
}

// The registry's new image is stored in the registry itself, so the host must pull the image before it stops
// the old registry container.
func TestLongRegistryUpgradesByBuildAndPush(t *testing.T) {
	l := sharedMesh(t)
	script := func(name string) {
		if !t.Run(name, func(t *testing.T) { testMesh{t}.runScript(name) }) { // t.Run waits for the parallel script
			t.FailNow()
		}
	}
	script("registry")
	l.importRegistryImage("11")
	s := l.cloneSource()
	s.insertAfter("registry/module.json", carried.RegistryReference, "1")
	s.commitAndExpectOutdatedModules("registry: the next version", "registry")
	l.upgradeAndVerify("registry")
	l.buildProbeModule("published").unassignAndRemoveRepository() // checks that the new registry accepts builds
	script("registry_move_back")
}
