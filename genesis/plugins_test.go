package genesis

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/initbuild"
	"github.com/mesh-control/mesh/genesis/internal/keys"
	"github.com/mesh-control/mesh/genesis/internal/plugins"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// smallRelease returns a repository with a controller that prints the strings that its added plugins return.
func smallRelease(t *testing.T, mainArguments string) string {
	repo := testenv.Git(t)
	for name, text := range map[string]string{
		"go.mod": "module a.org/mesh\n\ngo 1.26\n", "go.sum": "", "api/api.go": "package api\ntype ID = string\n",
		"cmd/mesh-controller/main.go": "package main\nimport `a.org/mesh/controller`\nfunc main() { controller.Main(" + mainArguments + ") }\n",
		"controller/controller.go": `package controller
import "os"
type addedPlugin struct{ id, source string }
var added []addedPlugin
func Main() { for _, a := range added { os.Stdout.WriteString(a.id + "\n") } }`,
	} {
		repo.Write("modules/controller/"+name, strings.ReplaceAll(text, "`", `"`))
	}
	repo.Commit("Add the controller")
	return repo.Bare
}

func installSmallRelease(t *testing.T, set plugins.Set) *installSteps {
	in := (&Installer{Dir: t.TempDir(), Source: smallRelease(t, "")}).configureSteps()
	in.Keys = &keys.Set{}
	if err := errors.Join(os.MkdirAll(in.Layout().TempDir(), 0o700), fsutil.WriteJSON(in.Layout().Path(plugins.File), set)); err != nil {
		t.Fatal(err)
	}
	if _, err := in.fetchSource(t.Context()); err != nil {
		t.Fatal(err)
	}
	return in
}

func TestImportedSourceHasTheStoredPlugins(t *testing.T) {
	t.Parallel()
	in := installSmallRelease(t, plugins.Set{
		"no-module": {Files: map[string][]byte{"a.go": []byte(`package a; func Plugin() string { return "no-module" }`)}},
		"racks": {Files: map[string][]byte{
			"go.mod":   []byte("module b.org/racks/v2\ngo 1.99\nrequire a.org/mesh v0.0.0\nreplace a.org/mesh => ../mesh\n"),
			"a.go":     []byte(`package a; import ("a.org/mesh/api"; "b.org/racks/v2/id"); func Plugin() api.ID { return id.ID }`),
			"id/id.go": []byte(`package id; const ID = "racks"`),
		}},
	})
	installed := in.Layout().SourceDir()
	git := func(dir string, args ...string) string {
		t.Helper()
		out, err := exec.Command("git", append([]string{"--git-dir", dir}, args...)...).CombinedOutput()
		if err != nil {
			t.Fatalf("git %s: %v\n%s", args, err, out)
		}
		return string(out)
	}
	before := git(installed, "rev-parse", "main")
	in.Source = smallRelease(t, " ")
	first, err := in.fetchSource(t.Context())
	if parent := git(installed, "rev-parse", "main^"); err != nil || parent != before {
		t.Errorf("the next release's parent = %s, %v; want %s", parent, err, before)
	}
	if again, err := in.fetchSource(t.Context()); err != nil || again != first {
		t.Errorf("a repeated import = %s, %v; want %s", again, err, first)
	}
	build := initbuild.Build{Layout: in.Layout(), Carried: in.CarriedDirectory(), GitAddress: "127.0.0.1:0", Out: io.Discard}
	if ids, err := build.TryController(t.Context(), installed); err != nil || !slices.Equal(ids, []string{"no-module", "racks"}) {
		t.Errorf("the controller's plugins = %q, %v; want no-module and racks", ids, err)
	}

	// The release's programs fit only its exact files.
	_, err = in.installSource(t.Context(), "", nil)
	if got, want := git(installed, "rev-parse", "main^{tree}"), git(in.Source, "rev-parse", "main^{tree}"); err != nil || got != want {
		t.Errorf("without plugins, the tree = %s, %v; want %s", got, err, want)
	}
	git(installed, "fsck", "--strict")
}
