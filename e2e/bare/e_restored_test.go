package bare

import (
	"strings"
	"testing"
)

func TestRestoreOnAirGappedMachine(t *testing.T) {
	m := sharedMachine(t)
	const recovery, file = "/srv/recovery.key", "/srv/mesh.backup"
	if err := runCommand(m.m1.Command(t.Context(), "sh", "-ec", "mesh backup key >"+recovery+"; mesh backup -o "+file)); err != nil {
		t.Fatal(err)
	}
	if out, err := m.runGenesis("uninstall", "--yes"); err != nil {
		t.Fatalf("uninstall: %v\n%s", err, out)
	}
	if err := shared.Lab.CutOutside(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := hidePrograms(t.Context(), m.m1); err != nil {
		t.Fatal(err)
	}
	if err := shareGoCache(t.Context(), m.m1); err != nil { // uninstall removed the volume
		t.Fatal(err)
	}
	out, err := m.runGenesis("restore", "--file", file, "--key-file", recovery)
	if err != nil {
		t.Fatalf("restore: %v\n%s", err, out)
	}
	t.Log(out)
	if verified := m.verifiedComponents(); len(verified) != 6 {
		t.Errorf("verified components = %v, want 6", verified)
	}
	m.commitAndBuildDockerfileModule("restored")
	m.runMesh("build", "networking")
	if behind := m.runMesh("behind"); strings.Contains(behind, "networking ") {
		t.Errorf("networking is still behind after its build:\n%s", behind)
	}
}
