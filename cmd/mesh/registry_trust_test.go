package main

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// writeSignerKey writes a new public key under a PEM label.
func writeSignerKey(t *testing.T, label string) (file, fingerprint string) {
	public, _, _ := ed25519.GenerateKey(nil)
	der, _ := x509.MarshalPKIXPublicKey(public)
	file = filepath.Join(t.TempDir(), "cosign.pub")
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der}), 0o600); err != nil {
		t.Fatal(err)
	}
	return file, schema.Digest(der)
}

func TestTrustRulesAreListedAndRemoved(t *testing.T) {
	m := newMesh(t)
	for label, want := range map[string]string{"ENCRYPTED SIGSTORE PRIVATE KEY": "was not sent", "CERTIFICATE": "expected one public key"} {
		file, _ := writeSignerKey(t, label)
		m.run("registry", "trust", "hub.test", "--key", file).wantStderr(want)
	}
	oldFile, oldKey := writeSignerKey(t, "PUBLIC KEY")
	newFile, newKey := writeSignerKey(t, "PUBLIC KEY")
	m.run("registry", "trust", "acme/*", "--key", oldFile).wantStderr("HOST[/PATH]")
	for module, base := range map[string]string{"shop": "hub.test/acme/base:1", "blog": "hub.test/other/base:1"} {
		m.Source(module, "1")
		m.Hold(builtResult(module, "1", func(manifest *schema.Manifest) {
			server := manifest.Artifacts["server"]
			server.Bases = map[string]string{base: schema.Digest(nil)}
			manifest.Artifacts["server"] = server
		}))
	}
	m.run("registry", "trust", "Hub.test/acme/", "--key", oldFile).wantExit(exitDone).wantStdout("under hub.test/acme must be signed", "mesh build shop\n")
	m.run("registry", "trust", "hub.test/acme", "--key", newFile).wantStdout("2 keys")
	m.run("registry", "signers").wantStdout(oldKey, newKey)
	m.run("registry", "untrust", "hub.test/acme", oldKey).wantStdout("1 key")
	m.run("registry", "untrust", "hub.test/acme", oldKey).wantStderr("no key with that fingerprint")
	m.run("registry", "untrust", "hub.test/acme", newKey).wantStderr("the last key")
	m.run("registry", "untrust", "hub.test/acme").wantExit(exitUsage)
	m.run("registry", "untrust", "hub.test/acme", "-y").wantExit(exitDone)
	m.run("registry", "signers").wantStdout("no trust rules")
}

func TestLongBuilderReceivesTrustRules(t *testing.T) {
	m := newMesh(t)
	m.Source("web", "1")
	file, _ := writeSignerKey(t, "PUBLIC KEY")
	m.run("registry", "trust", "hub.test", "--key", file).wantExit(exitDone)
	job, _ := m.connectUpToDateBuilder("n1")(api.BuildRequestIn{Modules: []string{"web"}})
	if key, _ := os.ReadFile(file); len(job.Trust["hub.test"]) != 1 || job.Trust["hub.test"][0] != string(key) {
		t.Errorf("rules = %q, want %q for hub.test", job.Trust, key)
	}
}
