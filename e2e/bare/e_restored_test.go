package bare

import (
	"strings"
	"testing"
)

// The mesh is wiped from the machine, which is bare again. The file and the key are all that is left.
func TestABackupAndItsKeyRaiseTheMeshOnABareMachine(t *testing.T) {
	m := theMachine(t)
	const recovery, file = "/srv/recovery.key", "/srv/mesh.backup"
	if err := run(m.m1.Command(t.Context(), "sh", "-ec", "mesh backup key >"+recovery+"; mesh backup -o "+file)); err != nil {
		t.Fatal(err)
	}
	if out, err := m.genesis("uninstall", "--yes"); err != nil {
		t.Fatalf("uninstall: %v\n%s", err, out)
	}
	if err := raised.Lab.CutOutside(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := bare(t.Context(), m.m1); err != nil {
		t.Fatal(err)
	}
	out, err := m.genesis("restore", "--file", file, "--key-file", recovery)
	if err != nil {
		t.Fatalf("restore: %v\n%s", err, out)
	}
	t.Log(out)
	if proved := m.proved(); len(proved) != 6 {
		t.Errorf("proved are %v", proved)
	}
	m.buildDockerfile("restored")
	m.mesh("build", "networking") // whose manifest is not in the file
	if behind := m.mesh("behind"); strings.Contains(behind, "networking ") {
		t.Errorf("it was built, and is still behind:\n%s", behind)
	}
}
