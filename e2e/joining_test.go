package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// joinNode starts a host without a container engine, using the command that mesh node invite prints, and
// returns the node's root directory.
func (l testMesh) joinNode(name string) string {
	l.t.Helper()
	host, root := filepath.Join(shared.bin, "mesh-host"), l.t.TempDir()
	l.t.Cleanup(func() {
		if out, err := exec.Command(host, "stop", "--root", root).CombinedOutput(); err != nil {
			l.t.Errorf("stop the host of %s: %v: %s", name, err, out)
		}
	})
	line := l.mustRun("mesh", "node", "invite", name)
	l.mustRun("sh", "-c", strings.Replace(line, "mesh-host", host, 1)+" --engine none --root "+root)
	return root
}

func TestSecondNodeJoinsAndRunsModule(t *testing.T) {
	l := sharedMesh(t)
	root := l.joinNode("e2")
	// testscript runs scripts as parallel subtests, so wrap it in t.Run to wait for it.
	t.Run("committed", func(t *testing.T) { testMesh{t}.runScript("joining") })
	if text, err := os.ReadFile(filepath.Join(root, "srv/joining/text.txt")); err != nil || string(text) != "text\n" {
		t.Errorf("file on the second node = %q, %v; want the committed text", text, err)
	}
	l.mustRun("mesh", "node", "forget", "e2", "-y")
}
