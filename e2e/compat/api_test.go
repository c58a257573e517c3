//go:build compat

package compat

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/released"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

// The example uses the Go names that the manual shows. All others may change.
func TestReleasedPluginCompiles(t *testing.T) {
	plugin := t.TempDir()
	must(t, os.CopyFS(plugin, os.DirFS(filepath.Join(testenv.ReleasedCheckout(t, testenv.Version6), "examples/plugin-widgets"))))
	must(t, os.Remove(filepath.Join(plugin, "go.mod")))
	mustRun(t, plugin, "go", "mod", "init", "example.org/plugin-widgets")
	mustRun(t, plugin, "go", "work", "init", ".", repositoryRoot(t))
	mustRun(t, plugin, "go", "test", "-vet=off", "-exec=true", "./...") // compiles the tests too, and runs none
}

// Each line of methods.txt starts with a method's route.
func TestReleasedControllersAreUpgradableFromVersion6(t *testing.T) {
	for _, release := range released.All {
		t.Run(release.Name, func(t *testing.T) {
			want := apiclient.ErrTooOldToUpgrade
			if release.Format >= 6 {
				want = nil
			}
			methods := methodList(strings.Fields(readFile(t, testenv.ReleasedCheckout(t, release.Commit), "reconcile/methods.txt")))
			if err := apiclient.CheckUpgradable(t.Context(), methods); !errors.Is(err, want) {
				t.Errorf("error = %v, want %v", err, want)
			}
		})
	}
}

// methodList is a controller that has these routes, and accepts no input.
type methodList []string

func (m methodList) Post(_ context.Context, path string, _ []byte) ([]byte, error) {
	if slices.ContainsFunc(m, func(route string) bool { return strings.HasSuffix(path, "/"+route) }) {
		return nil, &api.Error{Code: api.CodeInvalidInput}
	}
	return nil, &api.Error{Code: api.CodeNotFound}
}

// Released migrations must not change, even in a comment: the controller rejects an applied migration whose
// checksum differs. They can move with their package.
func TestReleasedMigrationsAreUnchanged(t *testing.T) {
	current := listMigrations(t, repositoryRoot(t))
	forEachRelease(t, func(t *testing.T, dir string) {
		for _, migration := range listMigrations(t, dir) {
			if !slices.Contains(current, migration) {
				t.Errorf("removed or changed: %s", migration)
			}
		}
	})
}

func listMigrations(t *testing.T, dir string) (migrations []string) {
	t.Helper()
	for _, file := range listFiles(t, dir, "*/migrations/*.sql") {
		migrations = append(migrations, fmt.Sprintf("%s with SHA-256 %x", filepath.Base(file), sha256.Sum256([]byte(readFile(t, dir, file)))))
	}
	return migrations
}

func TestReleasedModulesStillParse(t *testing.T) {
	forEachRelease(t, func(t *testing.T, dir string) {
		for _, file := range listFiles(t, dir, "*/module.json") {
			_, err := schema.ParseModule(file, []byte(readFile(t, dir, file)))
			must(t, err)
		}
	})
}

// listFiles returns the files in a git work tree that match a pathspec, and fails if there are none.
func listFiles(t *testing.T, dir, pathspec string) []string {
	t.Helper()
	files := strings.Fields(mustRun(t, dir, "git", "ls-files", "--cached", "--others", "--exclude-standard", pathspec))
	files = slices.DeleteFunc(files, func(file string) bool { // git also lists a deleted file until that change is staged
		_, err := os.Stat(filepath.Join(dir, file))
		return errors.Is(err, fs.ErrNotExist)
	})
	if len(files) == 0 {
		t.Fatalf("no file in %s matches %s", dir, pathspec)
	}
	return files
}
