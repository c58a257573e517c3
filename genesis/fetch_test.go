package genesis

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/internal/testenv"
)

func TestFetchSourceFromBareRepositoryOrURL(t *testing.T) {
	t.Parallel()
	repository := testenv.Git(t)
	repository.Write("modules/one/module.json", `{"name": "one"}`)
	repository.Write("modules/two/module.json", `{"name": "two"}`)
	repository.Commit("First")
	in := &Installer{Dir: t.TempDir(), Address: "127.0.0.1"}
	for _, from := range []string{repository.Bare, repository.URL()} {
		repository.Write("from", from)
		commit := repository.Commit("From " + from)
		in.Source = from
		if note, err := in.fetchSource(t.Context()); err != nil {
			t.Fatalf("fetchSource(%s): %v, %s", from, err, note)
		}
		if modules, err := in.sourceModules(t.Context()); err != nil || !slices.Equal(modules, []string{"one", "two"}) {
			t.Errorf("%s: modules = %v, %v; want [one two]", from, modules, err)
		}
		if head, err := runGit(t.Context(), in.sourceDir(), "rev-parse", "main"); err != nil || head != commit {
			t.Errorf("%s: head = %s, %v; want %s", from, head, err, commit)
		}
	}
	in.Source = filepath.Join(in.Dir, "none")
	if _, err := in.fetchSource(t.Context()); err == nil {
		t.Error("fetchSource accepted a missing directory")
	}
}

func TestFetchSourceRepairsDamagedObjects(t *testing.T) {
	t.Parallel()
	repository := testenv.Git(t)
	repository.Write("modules/one/module.json", `{"name": "one"}`)
	repository.Commit("First")
	in := &Installer{Dir: t.TempDir(), Address: "127.0.0.1", Source: repository.Bare}
	if _, err := in.fetchSource(t.Context()); err != nil {
		t.Fatal(err)
	}
	objects, err := filepath.Glob(filepath.Join(in.sourceDir(), "objects", "*", "*"))
	if err != nil || len(objects) == 0 {
		t.Fatalf("objects = %v, %v; want at least one", objects, err)
	}
	for _, object := range objects {
		if err := errors.Join(os.Remove(object), os.WriteFile(object, nil, 0o444)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := in.fetchSource(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := runGit(t.Context(), in.sourceDir(), "fsck", "--strict"); err != nil {
		t.Errorf("repository is still damaged: %v", err)
	}
}
