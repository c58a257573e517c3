package source

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestImportFromBareRepositoryOrURL(t *testing.T) {
	t.Parallel()
	repository := testenv.Git(t)
	repository.Write("modules/one/module.json", `{"name": "one"}`)
	repository.Write("modules/two/module.json", `{"name": "two"}`)
	repository.Commit("First")
	l := layout.Layout{Dir: t.TempDir()}
	for _, from := range []string{repository.Bare, repository.URL()} {
		repository.Write("from", from)
		commit := repository.Commit("From " + from)
		if _, err := Import(t.Context(), l, from); err != nil {
			t.Fatalf("Import(%s): %v", from, err)
		}
		if modules, err := Modules(t.Context(), l); err != nil || !slices.Equal(modules, []string{"one", "two"}) {
			t.Errorf("%s: modules = %v, %v; want [one two]", from, modules, err)
		}
		if head, err := runGit(t.Context(), l.SourceDir(), "rev-parse", "main"); err != nil || head != commit {
			t.Errorf("%s: head = %s, %v; want %s", from, head, err, commit)
		}
	}
	from := filepath.Join(l.Dir, "none")
	if _, err := Import(t.Context(), l, from); err == nil {
		t.Error("Import accepted a missing directory")
	}
}

func TestImportRepairsDamagedObjects(t *testing.T) {
	t.Parallel()
	repository := testenv.Git(t)
	repository.Write("modules/one/module.json", `{"name": "one"}`)
	repository.Commit("First")
	l, from := layout.Layout{Dir: t.TempDir()}, repository.Bare
	if _, err := Import(t.Context(), l, from); err != nil {
		t.Fatal(err)
	}
	objects, err := filepath.Glob(filepath.Join(l.SourceDir(), "objects", "*", "*"))
	if err != nil || len(objects) == 0 {
		t.Fatalf("objects = %v, %v; want at least one", objects, err)
	}
	for _, object := range objects {
		if err := errors.Join(os.Remove(object), os.WriteFile(object, nil, 0o444)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := Import(t.Context(), l, from); err != nil {
		t.Fatal(err)
	}
	if _, err := runGit(t.Context(), l.SourceDir(), "fsck", "--strict"); err != nil {
		t.Errorf("repository is still damaged: %v", err)
	}
}

// Killing the installer while it creates the repository leaves a temporary .part directory behind. The next
// run must replace that directory.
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
	commit, err := commitTree(t.Context(), work, bare, "2026-01-01T00:00:00Z", "Source")
	if err != nil {
		t.Fatal(err)
	}
	head, err := runGit(t.Context(), bare, "rev-parse", "refs/heads/main")
	if err != nil || head != commit || files.Exists(bare+".part") {
		t.Errorf("head = %q, want %s; .part exists = %t, want false; err = %v", head, commit, files.Exists(bare+".part"), err)
	}
	if again, err := commitTree(t.Context(), work, bare, "2026-01-02T00:00:00Z", "Source"); err != nil || again != commit {
		t.Errorf("unchanged tree: commit = %s, want %s; err = %v", again, commit, err)
	}
}
