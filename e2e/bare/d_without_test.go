package bare

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

// outcome is what a reader of a mesh sees of how it was raised: every manifest, and the images and
// fields of the first declaration.
func (m machine) outcome() (manifests map[string]string, fields string) {
	m.Helper()
	manifests = map[string]string{}
	files, err := filepath.Glob(m.m1.Path(installation + "/genesis/results/*.json"))
	if err != nil || len(files) == 0 {
		m.Fatalf("results: %v, %v", files, err)
	}
	for _, file := range files {
		module := strings.TrimSuffix(filepath.Base(file), ".json")
		manifests[module] = m.arrived(module).Digest
	}
	first, _ := m.declared()
	for i := range first.Resources {
		if first.Resources[i].Sealed != nil { // keys are made anew
			first.Resources[i].Sealed = &schema.Sealed{}
		}
	}
	text, err := json.MarshalIndent(map[string]any{"modules": first.Modules, "resources": first.Resources}, "", " ")
	if err != nil {
		m.Fatal(err)
	}
	return manifests, string(text)
}

// The same machine, with its packages, its Go and a checkout, and nothing carried.
func TestS1_165_SoakNobodyCanTellWhichImagesWereCarried(t *testing.T) {
	m := theMachine(t)
	manifests, fields := m.outcome()
	if out, err := m.genesis("uninstall", "--yes"); err != nil {
		t.Fatalf("uninstall: %v\n%s", err, out)
	}
	if left, err := os.ReadDir(m.m1.Path("/srv")); err != nil || len(left) != 1 {
		t.Errorf("uninstall leaves in /srv %v, %v", left, err)
	}
	if err := furnished(t.Context(), m.m1); err != nil {
		t.Fatal(err)
	}
	if err := raised.Lab.HealOutside(t.Context()); err != nil {
		t.Fatal(err)
	}
	out, err := m.m1.Command(t.Context(), "mesh-genesis", "install", "--dir", installation, "--address", m.m1.Address,
		"--foundation", "containers", "--source", "/usr/src/mesh").CombinedOutput()
	if err != nil {
		t.Fatalf("install: %v\n%s", err, out)
	}
	t.Logf("%s", out)
	again, then := m.outcome()
	for module, manifest := range manifests {
		if again[module] != manifest {
			t.Errorf("%s has manifest %s when carried, and else %s", module, manifest, again[module])
		}
	}
	if fields != then {
		t.Errorf("the first declaration was\n%s\nand is\n%s", fields, then)
	}
}
