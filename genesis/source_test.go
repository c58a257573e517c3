package genesis

import (
	"os"
	"path/filepath"
	"testing"
)

// A run that is killed while it creates the repository leaves only a .part directory.
func TestCommitTreeReplacesPartialRepository(t *testing.T) {
	t.Parallel()
	work, bare := t.TempDir(), filepath.Join(t.TempDir(), "mesh.git")
	for name, text := range map[string]string{filepath.Join(work, "modules/a/module.json"): "{}", filepath.Join(bare+".part", "HEAD"): "ref: refs/he"} {
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	commit, err := commitTree(t.Context(), work, bare, "2026-01-01T00:00:00Z")
	if err != nil {
		t.Fatal(err)
	}
	head, err := runGit(t.Context(), bare, "rev-parse", "refs/heads/main")
	if err != nil || head != commit || exists(bare+".part") {
		t.Errorf("head = %q, want %s; .part exists = %t, want false; err = %v", head, commit, exists(bare+".part"), err)
	}
	if again, err := commitTree(t.Context(), work, bare, "2026-01-02T00:00:00Z"); err != nil || again != commit {
		t.Errorf("unchanged tree: commit = %s, want %s; err = %v", again, commit, err)
	}
}
