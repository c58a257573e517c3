package host_test

import (
	"crypto/ed25519"
	"os"
	"path/filepath"
	"testing"

	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

// trustNewKey restarts the host with another declaration key, as a rejoin does.
func (n *node) trustNewKey() {
	public, private, err := ed25519.GenerateKey(nil)
	check(n.t, err)
	n.key, n.config.DeclarationKey = private, public
	n.restartHost()
}

func TestContainersAndVolumesOutlastNewKeys(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	container := n.appContainer("m/web", "idle")
	container.Mounts = []schema.Mount{{Volume: "data", Target: "/data"}}
	n.mustApply(container)
	before := n.inspectContainer("m/web")
	pin := filepath.Join(n.layout.State, "recovery-key.pub")
	check(t, os.WriteFile(pin, []byte("age1old\n"), 0o600))
	n.restartHost()
	if _, err := os.Stat(pin); err != nil {
		t.Errorf("a restart with the same key released the recovery key: %v", err)
	}

	stale := n.nextDeclaration()
	n.trustNewKey()
	n.assertRefused(encodeJSON(t, stale), "signed")
	n.mustApply(container)
	if after := n.inspectContainer("m/web"); after.ID != before.ID {
		t.Errorf("container = %s, want %s as before", after.ID, before.ID)
	}
	if _, err := os.Stat(pin); err == nil {
		t.Error("the old recovery key is still pinned")
	}
	container.Env = map[string]string{"VERSION": "2"}
	n.mustApply(container) // the engine refuses a volume or name that the host takes for another mesh's
}

func TestSecretsForAReplacedIdentityStillOpen(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	file := func(name, value string) schema.Resource {
		return schema.Resource{ID: "m/secret." + name, Type: schema.TypeFile, Path: "/etc/mesh/m/" + name, Sealed: n.sealSecret("m", name, value)}
	}
	old, before := file("old", "first"), n.identity
	staged := host.NewLayout(t.TempDir())
	n.closeHost()
	for range 2 { // as after an interruption
		check(t, host.ReplaceIdentity(n.layout, staged))
	}
	n.openHost()
	var err error
	n.identity, err = host.LoadIdentity(n.layout)
	check(t, err)
	if n.identity.Fingerprint() == before.Fingerprint() || n.identity.Signing.Equal(before.Signing) {
		t.Error("the node has kept one of its keys")
	}
	n.mustApply(old, file("new", "second"))
	if got := n.readFile("/etc/mesh/m/old") + " " + n.readFile("/etc/mesh/m/new"); got != "first second" {
		t.Errorf("the files have %q, want both values", got)
	}
}
