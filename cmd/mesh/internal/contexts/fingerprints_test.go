package contexts

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func TestOnlyAContextsOwnServerReplacesItsFingerprint(t *testing.T) {
	store := Store(t.TempDir())
	if err := store.Save("shop", apiclient.ContextFile{URL: "https://shop", Fingerprint: "sha256:old", Token: "token", SSH: "root@shop"}); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct{ destination, want string }{{"root@stranger", ""}, {"root@shop", "shop"}} {
		if err := store.ReplaceFingerprints([]string{"sha256:old"}, "sha256:new", step.destination); err != nil {
			t.Fatal(err)
		}
		if got := store.NameOf("sha256:new"); got != step.want {
			t.Errorf("after %s has claimed the fingerprint, the new one belongs to %q, want %q", step.destination, got, step.want)
		}
	}
}
