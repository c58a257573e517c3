package e2e

import (
	"os"
	"path/filepath"
	"testing"
)

// The lab's tests do this with containers, databases and lost machines. This one needs only a second host.
func TestLongModuleIsBackedUpRestoredAndMoved(t *testing.T) {
	l := sharedMesh(t)
	second := l.joinNode("e4")
	t.Run("script", func(t *testing.T) { testMesh{t}.runScript("move") })
	if text, err := os.ReadFile(filepath.Join(second, "srv/notes/note")); string(text) != "after the restore\n" {
		t.Errorf("file on the second node = %q, %v; want the last write before the move", text, err)
	}
	l.mustRun("mesh", "node", "forget", "e4", "-y")
}
