package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/mesh-control/mesh/internal/pki"
)

// `mesh builder issue` replaces the key file while the builder is running, so the builder must not cache the
// key.
func TestReissuedKeyIsUsedWithoutRestart(t *testing.T) {
	t.Parallel()
	const url = "https://forge.example/a.git"
	o := &options{key: filepath.Join(t.TempDir(), "key")}
	for _, value := range []string{"first", "second"} {
		private, public, err := pki.NewSealingKey()
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(o.key, private, 0o600); err != nil {
			t.Fatal(err)
		}
		sealed, err := pki.SealRepository(public, pki.RepositoryCredential, url, 1, []byte(value))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := o.unsealRepositoryCredential(url, sealed); err != nil || string(got) != value {
			t.Errorf("unsealRepositoryCredential with the %s key = %q, %v, want the sealed value", value, got, err)
		}
		if got, err := o.unsealRepositoryCredential(url+"/other", sealed); err == nil {
			t.Errorf("unsealRepositoryCredential for another repository = %q, want an error", got)
		}
	}
}
