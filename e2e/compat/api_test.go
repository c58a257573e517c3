//go:build compat

package compat

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"

	"github.com/mesh-control/mesh/schema"
)

func TestExportedGoAPIIsCompatible(t *testing.T) {
	report := apidiff.ModuleChanges(exportedPackages(t, string(releasedCheckout(t))), exportedPackages(t, repositoryRoot(t)))
	for _, change := range report.Changes {
		if !change.Compatible {
			t.Error(change.Message)
		}
	}
}

// exportedPackages loads the packages that other Go modules can import.
func exportedPackages(t *testing.T, dir string) *apidiff.Module {
	t.Helper()
	loaded, err := packages.Load(&packages.Config{Dir: dir, Mode: packages.NeedName | packages.NeedTypes}, "./...")
	must(t, err)
	if len(loaded) == 0 || packages.PrintErrors(loaded) > 0 {
		t.Fatalf("failed to load the packages in %s", dir)
	}
	module := &apidiff.Module{Path: "github.com/mesh-control/mesh"}
	for _, p := range loaded {
		if p.Name != "main" && !slices.Contains(strings.Split(p.PkgPath, "/"), "internal") {
			module.Packages = append(module.Packages, p.Types)
		}
	}
	return module
}

// Released migrations must not change, even in a comment: the controller rejects an applied migration whose
// checksum differs.
func TestShippedMigrationsAreUnchanged(t *testing.T) {
	releasedCheckout(t)
	changed := mustRun(t, repositoryRoot(t), "git", "diff", "--name-only", "--no-renames", "--diff-filter=MD", releaseCommit, "--", "*/migrations/*.sql")
	assertEqual(t, "changed migrations", changed, "")
}

func TestReleasedModulesStillParse(t *testing.T) {
	old := string(releasedCheckout(t))
	for file := range strings.SplitSeq(mustRun(t, old, "git", "ls-files", "modules/*/module.json", "examples/*/module.json"), "\n") {
		text, err := os.ReadFile(filepath.Join(old, file))
		must(t, err)
		module, err := schema.ParseModule(file, text)
		must(t, err)
		assertEqual(t, "new fields in "+file, strings.Join(module.NewFields(), ", "), "")
	}
}
