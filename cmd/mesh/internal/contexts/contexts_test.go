package contexts

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func TestSaveReplacesNeitherAnotherMeshNorTheDefault(t *testing.T) {
	store := Store(t.TempDir())
	mesh := func(name string) apiclient.ContextFile {
		return apiclient.ContextFile{URL: "https://" + name, Fingerprint: "of " + name, Token: "t"}
	}
	for _, name := range []string{"first.test", "second.test", "second.test"} {
		if err := store.Save(name, mesh(name)); err != nil {
			t.Fatal(err)
		}
	}
	if err := store.Save("first.test", mesh("third.test")); err == nil || store.NameOf("of first.test") != "first.test" {
		t.Errorf("error = %v, want a refusal to replace another mesh's context", err)
	}
	for choice, want := range map[string]string{
		"": store.Path("first.test"), "second.test": store.Path("second.test"), "./second.test": "./second.test", "ci.json": "ci.json",
	} {
		if got := store.Resolve(choice); got != want {
			t.Errorf("Resolve(%q) = %s, want %s", choice, got, want)
		}
	}
	unnamed := filepath.Join(string(store), "context.json")
	if err := os.WriteFile(unnamed, nil, 0o600); err != nil || store.Resolve("") != unnamed {
		t.Errorf("default = %s, %v; want %s", store.Resolve(""), err, unnamed)
	}
}

func TestDescribePrefersTheStoredName(t *testing.T) {
	store := Store(t.TempDir())
	file := apiclient.ContextFile{Mesh: "lab", URL: "https://192.0.2.1:7400"}
	for path, want := range map[string]string{store.Path("example.org"): "example.org", "example.org.json": "lab at 192.0.2.1:7400"} {
		if got := store.Describe(path, file); got != want {
			t.Errorf("Describe(%q) = %q, want %q", path, got, want)
		}
	}
}

func TestRehearsalNeverTakesThePlaceOfProduction(t *testing.T) {
	store := Store(t.TempDir())
	production := apiclient.ContextFile{URL: "https://production", Fingerprint: "same", Token: "t"}
	rehearsal := apiclient.ContextFile{URL: "https://copy", Fingerprint: "same", Token: "t", Rehearsal: true}
	if err := store.Save("copy", rehearsal); err != nil {
		t.Fatal(err)
	}
	if store.Resolve("") == store.Path("copy") || store.NameOf("same") != "" {
		t.Errorf("default = %s, name of the mesh = %q; want neither to be the rehearsal", store.Resolve(""), store.NameOf("same"))
	}
	if err := store.Save("production", production); err != nil {
		t.Fatal(err)
	}
	if store.Save("production", rehearsal) == nil || store.Save("copy", production) == nil {
		t.Error("one context has replaced the other, want refusals")
	}
}
