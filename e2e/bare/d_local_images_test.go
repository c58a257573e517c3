package bare

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

// installedDigestsAndDeclaration summarizes an installation so that it can be compared with another.
// manifests holds each module's manifest digest. fields is the JSON of the first declaration's modules and
// resources.
func (m machine) installedDigestsAndDeclaration() (manifests map[string]string, fields string) {
	m.Helper()
	manifests = map[string]string{}
	files, err := filepath.Glob(m.m1.Path(installation + "/genesis/results/*.json"))
	if err != nil || len(files) == 0 {
		m.Fatalf("list init build results: %v, %v", files, err)
	}
	for _, file := range files {
		module := strings.TrimSuffix(filepath.Base(file), ".json")
		manifests[module] = m.installerBuildResult(module).Digest
	}
	first, _ := m.readFirstAndCurrentDeclarations()
	for i := range first.Resources {
		if first.Resources[i].Sealed != nil { // sealed values cannot be compared, because each installation has its own keys
			first.Resources[i].Sealed = &schema.Sealed{}
		}
	}
	text, err := json.MarshalIndent(map[string]any{"modules": first.Modules, "resources": first.Resources}, "", " ")
	if err != nil {
		m.Fatal(err)
	}
	return manifests, string(text)
}

// The installer can use the images shipped with it, or build them from system packages and a source checkout.
// Both methods must produce the same installation.
func TestSoakCarriedAndLocalInstallsAreIdentical(t *testing.T) {
	m := sharedMachine(t)
	manifests, fields := m.installedDigestsAndDeclaration()
	if out, err := m.runGenesis("uninstall", "--yes"); err != nil {
		t.Fatalf("uninstall: %v\n%s", err, out)
	}
	if left, err := os.ReadDir(m.m1.Path("/srv")); err != nil || len(left) != 1 {
		t.Errorf("/srv after uninstall = %v, %v; want only the carried directory", left, err)
	}
	if err := unhidePrograms(t.Context(), m.m1); err != nil {
		t.Fatal(err)
	}
	if err := shared.Lab.HealOutside(t.Context()); err != nil {
		t.Fatal(err)
	}
	out, err := m.m1.Command(t.Context(), "mesh-genesis", "install", "--dir", installation, "--address", m.m1.Address,
		"--foundation", "containers", "--source", "/usr/src/mesh").CombinedOutput()
	if err != nil {
		t.Fatalf("install: %v\n%s", err, out)
	}
	t.Logf("%s", out)
	localManifests, localFields := m.installedDigestsAndDeclaration()
	for module, manifest := range manifests {
		if localManifests[module] != manifest {
			t.Errorf("%s: manifest = %s with carried images, %s without", module, manifest, localManifests[module])
		}
	}
	if fields != localFields {
		t.Errorf("first declaration with carried images:\n%s\nwithout:\n%s", fields, localFields)
	}
}
