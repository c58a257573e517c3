package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The second node is a host with its own root directory. It joins with the command that mesh node invite
// prints.
func TestSecondNodeJoinsAndRunsModule(t *testing.T) {
	l := sharedMesh(t)
	host, root := filepath.Join(shared.bin, "mesh-host"), t.TempDir()
	t.Cleanup(func() {
		if out, err := exec.Command(host, "stop", "--root", root).CombinedOutput(); err != nil {
			t.Errorf("stop the second host: %v: %s", err, out)
		}
	})
	line := strings.TrimSpace(l.mustRun("mesh", "node", "invite", "e2"))
	l.mustRun("sh", "-c", strings.Replace(line, "mesh-host", host, 1)+" --engine none --root "+root)
	// testscript runs scripts as parallel subtests, so wrap it in t.Run to wait for it.
	t.Run("committed", func(t *testing.T) { testMesh{t}.runScript("joining") })
	if text, err := os.ReadFile(filepath.Join(root, "srv/joining/text.txt")); err != nil || string(text) != "text\n" {
		t.Errorf("file on the second node = %q, %v; want the committed text", text, err)
	}
	l.mustRun("mesh", "node", "forget", "e2", "-y")
}
