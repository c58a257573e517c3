package source

import (
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// A module is behind when its directory changes, so an edit of a program affects exactly the modules that have a copy of it.
func TestAssembleCopiesAShippedProgramOnlyToItsModules(t *testing.T) {
	repository := filepath.Join(t.TempDir(), "source.git")
	commit, err := Assemble(t.Context(), "../../..", repository)
	if err != nil {
		t.Fatal(err)
	}
	files, err := runGit(t.Context(), repository, "ls-tree", "-r", "--name-only", commit)
	if err != nil {
		t.Fatal(err)
	}
	programSource := regexp.MustCompile(`/(?:internal/programs|cmd/mesh-(?:netboot|vm)/internal)/(\w+)/`)
	got := map[string][]string{}
	for file := range strings.Lines(files) {
		match := programSource.FindStringSubmatch(file)
		if match == nil || match[1] == "provider" { // the providers share it
			continue
		}
		program := match[1]
		if module := strings.Split(file, "/")[1]; !slices.Contains(got[program], module) {
			got[program] = append(got[program], module)
		}
	}
	want := map[string][]string{
		"mysql":           {"mesh-mysql"},
		"netboot":         {"mesh-netboot"},
		"postgres":        {"postgres-cluster", "postgres"},
		"postgrescluster": {"postgres-cluster-proxy", "postgres-cluster"},
		"redis":           {"mesh-redis"},
		"vm":              {"mesh-qemu"},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("modules by program = %v, want %v", got, want)
	}
}

func TestAssembledCommitNamesOnlyAnUneditedRelease(t *testing.T) {
	origin := testenv.Git(t)
	origin.Write("modules/notes/module.json", `{"name": "notes", "resources": [{"id": "text", "type": "file", "path": "/srv/notes", "content": "a"}]}`)
	origin.Write("README.md", "Released")
	origin.Commit("Release")
	origin.Run("tag", "v0.6.0")
	checkout := filepath.Join(t.TempDir(), "checkout")
	if err := cloneSource(t.Context(), origin.Bare, checkout); err != nil {
		t.Fatal(err)
	}
	wantRelease := func(want string) {
		t.Helper()
		repository := filepath.Join(t.TempDir(), "source.git")
		commit, err := Assemble(t.Context(), checkout, repository)
		if err != nil {
			t.Fatal(err)
		}
		subject, err := runGit(t.Context(), repository, "log", "-1", "--format=%s", commit)
		if err != nil {
			t.Fatal(err)
		}
		if got := ownmodules.ReleaseOfCommit(subject); got != want {
			t.Errorf("release of the commit %q = %q, want %q", subject, got, want)
		}
	}
	wantRelease("v0.6.0")
	if err := os.WriteFile(filepath.Join(checkout, "README.md"), []byte("Edited"), 0o644); err != nil {
		t.Fatal(err)
	}
	wantRelease("")
}
