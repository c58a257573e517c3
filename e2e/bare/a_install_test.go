package bare

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/schema"
)

// bootstrapModules must exist before the mesh can build anything, so the installer builds them.
var bootstrapModules = []string{"controller", "catalogue", "builder", "registry"}

func TestAirGappedInstallNeedsOnlyAnEngine(t *testing.T) {
	m := sharedMachine(t)
	t.Logf("installed in %s\n%s", shared.took, &shared.Output)
	for _, command := range []string{"go version", "git --version", "/usr/lib/postgresql/*/bin/postgres --version", "ls /usr/lib/rabbitmq/bin/*"} {
		if out, err := m.m1.Command(t.Context(), "sh", "-c", command).CombinedOutput(); err == nil {
			t.Errorf("%s succeeded, want the program hidden: %s", command, out)
		}
	}
	m.waitFor("status shows a connected builder", func() bool { return strings.Contains(m.runMesh("status"), "  connected  ") })
}

func (m machine) countInstallerBuilds(module string) int {
	return len(slices.DeleteFunc(m.readJournal(), func(e journalEntry) bool { return e.Module != module }))
}

func TestBootstrapModulesAreBuiltOnce(t *testing.T) {
	m := sharedMachine(t)
	for _, reinstall := range []bool{false, true} {
		if reinstall {
			if out, err := m.runGenesis("install", "--address", m.m1.Address); err != nil {
				t.Fatalf("install again: %v\n%s", err, out)
			}
		}
		for _, module := range bootstrapModules {
			if n := m.countInstallerBuilds(module); n != 1 {
				t.Errorf("%s has %d init builds, want 1 (reinstalled: %v)", module, n, reinstall)
			}
		}
	}
}

// carriedDigests returns the digests of the carried images, by reference.
func (m machine) carriedDigests() map[string]string {
	m.Helper()
	images, err := carried.ReadIndex(m.m1.Path(carriedDir + "/carried"))
	if err != nil || len(images) == 0 {
		m.Fatalf("read carried image index: %v, %v", images, err)
	}
	digests := map[string]string{}
	for _, image := range images {
		text, err := os.ReadFile(filepath.Join(image.Dir, "index.json"))
		if err != nil {
			m.Fatal(err)
		}
		var index struct{ Manifests []struct{ Digest string } }
		if err := json.Unmarshal(text, &index); err != nil || len(index.Manifests) != 1 {
			m.Fatalf("%s: want an index with one manifest: %v, %s", image.Reference, err, text)
		}
		digests[image.Reference] = index.Manifests[0].Digest
	}
	return digests
}

func TestRegistryUsesCarriedImageUnchanged(t *testing.T) {
	m := sharedMachine(t)
	built := m.installerBuildResult("registry").Manifest.Artifacts["server"]
	if built.Kind != schema.KindUpstream || built.Upstream == nil || built.Digest != m.carriedDigests()[built.Upstream.Reference] {
		t.Errorf("registry artifact = %+v, want an upstream image from %v", built, m.carriedDigests())
	}
	if files, _ := filepath.Glob("../../modules/registry/*"); !slices.Equal(files, []string{"../../modules/registry/module.json"}) {
		t.Errorf("registry module files = %v, want only module.json", files)
	}
}

func (m machine) carriedSourceCommit() (commit string) {
	m.Helper()
	text, err := os.ReadFile(m.m1.Path(carriedDir + "/carried/source.git/refs/heads/main"))
	if err != nil {
		m.Fatal(err)
	}
	return strings.TrimSpace(string(text))
}

func (m machine) checkBuiltByInstaller(module string) {
	m.Helper()
	result := m.installerBuildResult(module)
	if result.Manifest.Source.Commit != m.carriedSourceCommit() {
		m.Errorf("%s: source commit = %s, want %s", module, result.Manifest.Source.Commit, m.carriedSourceCommit())
	}
	if !slices.ContainsFunc(m.readJournal(), func(e journalEntry) bool {
		return e.Phase == "init build" && e.Module == module && e.Manifest == result.Digest
	}) {
		m.Errorf("the journal has no build of %s with manifest %s", module, result.Digest)
	}
}

func TestInstallerBuildsController(t *testing.T) {
	sharedMachine(t).checkBuiltByInstaller("controller")
}

func TestInstallerBuildsCatalogueAndBuilder(t *testing.T) {
	m := sharedMachine(t)
	m.checkBuiltByInstaller("catalogue")
	m.checkBuiltByInstaller("builder")
}

func TestInstallerCompilesNothing(t *testing.T) {
	m := sharedMachine(t)
	for _, module := range []string{"controller", "catalogue", "builder", "host", "ingress", "postgres"} {
		if log := m.installerBuildResult(module).Log; !strings.Contains(log, "not compiled: using ") || strings.Contains(log, "compiled in ") {
			t.Errorf("%s was compiled, want the carried program:\n%s", module, log)
		}
	}
}

// phaseStartIndex returns the index of the installer's journal entry at which the named installation phase
// first started.
func (m machine) phaseStartIndex(name string) int {
	at := slices.IndexFunc(m.readJournal(), func(e journalEntry) bool { return e.Phase == name && e.Begun })
	if at < 0 {
		m.Fatalf("the journal has no phase %s", name)
	}
	return at
}

func TestInitBuildPrecedesFoundation(t *testing.T) {
	m := sharedMachine(t)
	journal := m.readJournal()
	for _, module := range bootstrapModules {
		built := slices.IndexFunc(journal, func(e journalEntry) bool { return e.Module == module })
		for _, later := range []string{"foundation", "database", "hand-over"} { // these installer phases start the servers and the control plane
			if built < 0 || built > m.phaseStartIndex(later) {
				t.Errorf("%s was not published before phase %s started", module, later)
			}
		}
	}
}

func TestRegistryStartsBeforeInitBuild(t *testing.T) {
	m := sharedMachine(t)
	if m.phaseStartIndex("registry") > m.phaseStartIndex("init build") {
		t.Error("the init build started before the registry phase")
	}
}
