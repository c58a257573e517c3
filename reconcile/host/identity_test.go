package host_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

func TestAcceptChecksGenerationEpochAndSignature(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	file := func(content string) schema.Resource {
		return schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/etc/mesh/m/f", Content: new(content)}
	}
	first, second := n.nextDeclaration(file("one")), n.nextDeclaration(file("two"))
	check(t, n.host.Accept("d", encodeJSON(t, second)))
	n.converge()
	if err := n.host.Accept("d", encodeJSON(t, first)); !errors.Is(err, host.ErrOld) {
		t.Errorf("Accept of an older generation = %v, want ErrOld", err)
	}
	check(t, n.host.Accept("d", encodeJSON(t, second))) // a redelivery is accepted
	twin := n.nextDeclaration(file("other"))
	twin.Generation = second.Generation
	n.signDeclaration(&twin)
	n.assertRefused(encodeJSON(t, twin), twin.Hash, second.Hash)
	foreign := n.nextDeclaration(file("foreign"))
	foreign.Node = "another"
	n.signDeclaration(&foreign)
	n.assertRefused(encodeJSON(t, foreign), "another")
	forged := n.nextDeclaration(file("forged"))
	forged.Resources[0].Content = new("really forged")
	n.assertRefused(encodeJSON(t, forged), "signed")
	epoch := n.nextDeclaration(file("new epoch"))
	epoch.Epoch, epoch.Generation = 2, 1
	n.signDeclaration(&epoch)
	check(t, n.host.Accept("d", encodeJSON(t, epoch)))
	n.converge()
	if got := n.readFile("/etc/mesh/m/f"); got != "new epoch" {
		t.Errorf("file = %q, want \"new epoch\"", got)
	}
	n.gen = 100
	if err := n.host.Accept("d", encodeJSON(t, n.nextDeclaration(file("old epoch")))); !errors.Is(err, host.ErrOld) {
		t.Errorf("Accept of an older epoch = %v, want ErrOld", err)
	}
	// The host must still reject declarations from an older epoch after its state.json is lost.
	n.closeHost()
	check(t, os.Remove(filepath.Join(n.layout.State, "state.json")))
	n.openHost()
	if err := n.host.Accept("d", encodeJSON(t, second)); !errors.Is(err, host.ErrOld) {
		t.Errorf("Accept of an older epoch without the state cache = %v, want ErrOld", err)
	}
}

func TestSecretSealedForOtherRecipientIsRefused(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	moved := n.sealSecret("other", "s", "x")
	moved.Info = n.sealSecret("m", "s", "x").Info
	_, stranger, err := pki.NewSealingKey()
	check(t, err)
	foreign, err := pki.Seal(stranger, moved.Info, []byte("x"))
	check(t, err)
	for _, sealed := range []*schema.Sealed{n.sealSecret("other", "s", "x"), moved, &foreign} {
		outcome, cause := n.apply(schema.Resource{ID: "m/secret.s", Type: schema.TypeFile, Path: "/etc/mesh/m/s", Sealed: sealed})
		if outcome != host.OutcomeFailed || !strings.Contains(cause, "m/secret.s") {
			t.Errorf("outcome = %s (%s), want m/secret.s to fail", outcome, cause)
		}
		if _, err := os.Stat(n.localPath("/etc/mesh/m/s")); err == nil {
			t.Error("the secret file was written")
		}
	}
}

func TestIdentityIsNeverOverwritten(t *testing.T) {
	t.Parallel()
	layout := host.NewLayout(t.TempDir())
	first, err := host.LoadIdentity(layout)
	check(t, err)
	reloaded, err := host.LoadIdentity(layout)
	check(t, err)
	if first.Fingerprint() != reloaded.Fingerprint() {
		t.Error("the keys changed")
	}
	name := filepath.Join(layout.State, "identity", "sealing.key")
	if info, err := os.Stat(name); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("key file mode = %v, %v; want 0600", info.Mode(), err)
	}
	check(t, os.WriteFile(name, []byte("damaged"), 0o600))
	if _, err := host.LoadIdentity(layout); err == nil || !strings.Contains(err.Error(), name) {
		t.Errorf("LoadIdentity = %v, want an error that names the damaged file", err)
	}
	if data, _ := os.ReadFile(name); string(data) != "damaged" {
		t.Error("the damaged key was overwritten")
	}
}

// The host must not generate new keys in place of lost ones, because they could not unseal the node's
// existing secrets.
func TestOpenFailsIfKeysAreLost(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.mustApply(n.appContainer("m/c", "run"))
	before := n.inspectContainer("m/c")
	n.closeHost()
	for _, file := range []string{"identity.key", "sealing.key"} {
		name := filepath.Join(n.layout.State, "identity", file)
		check(t, os.Rename(name, name+".away"))
		if h, err := host.Open(n.config, n.layout, testLog(t)); err == nil || !strings.Contains(err.Error(), name+" is missing") {
			if h != nil {
				h.Close()
			}
			t.Errorf("Open without %s = %v, want an error that names the file", file, err)
		}
		if _, err := os.Stat(name); err == nil {
			t.Errorf("%s was regenerated", file)
		}
		check(t, os.Rename(name+".away", name))
	}
	if after := n.inspectContainer("m/c"); after.ID != before.ID || !after.Running() {
		t.Error("the container was recreated or stopped")
	}
}

func TestOpenRejectsSecondHost(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	if _, err := host.Open(n.config, n.layout, testLog(t)); !errors.Is(err, host.ErrRunning) {
		t.Errorf("second Open = %v, want ErrRunning", err)
	}
}
