package source

import (
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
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
	got := map[string][]string{}
	for file := range strings.Lines(files) {
		directory, source, found := strings.Cut(file, "/internal/programs/")
		program, _, _ := strings.Cut(source, "/")
		if !found || program == "provider" { // the providers share it
			continue
		}
		if module := strings.Split(directory, "/")[1]; !slices.Contains(got[program], module) {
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
