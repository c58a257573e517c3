//go:build compat

package compat

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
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

// assertNothingRemoved checks that the items that list finds in each release are also in this checkout.
func assertNothingRemoved(t *testing.T, list func(t *testing.T, dir string) []string) {
	t.Helper()
	current := slices.Sorted(slices.Values(list(t, repositoryRoot(t))))
	forEachRelease(t, func(t *testing.T, _, dir string) {
		released := slices.Compact(slices.Sorted(slices.Values(list(t, dir))))
		if len(released) == 0 {
			t.Fatalf("found nothing to compare in %s", dir)
		}
		t.Logf("comparing %d items", len(released))
		for _, item := range released {
			if _, found := slices.BinarySearch(current, item); !found {
				t.Errorf("removed or changed: %s", item)
			}
		}
	})
}

// Each line of methods.txt is a method's route and the permission that it requires. The controller checks its
// methods against that file.
func TestReleasedAPIMethodsRemain(t *testing.T) {
	assertNothingRemoved(t, func(t *testing.T, dir string) []string {
		return strings.Split(strings.TrimSpace(readFile(t, dir, "reconcile/methods.txt")), "\n")
	})
}

var (
	routePattern = regexp.MustCompile(`^(GET|HEAD|POST|PUT|PATCH|DELETE) /\S*$`)
	wildcard     = regexp.MustCompile(`\{\w+`)
)

// The test finds the routes outside the API by their http.ServeMux patterns, such as "GET /healthz". Several servers
// have the same patterns, so it tells them apart by the public package that contains the code. A path that a handler
// compares itself is not covered.
func TestReleasedHTTPRoutesRemain(t *testing.T) {
	assertNothingRemoved(t, func(t *testing.T, dir string) (routes []string) {
		for p, values := range loadSource(t, dir).constants {
			path := strings.Replace(p.Path(), "/internal/programs/netboot/", "/cmd/mesh-netboot/internal/", 1) // as in the releases
			owner, _, _ := strings.Cut(path, "/internal/")
			for _, value := range values {
				if routePattern.MatchString(value) {
					routes = append(routes, wildcard.ReplaceAllString(value, "{name")+" in "+owner)
				}
			}
		}
		return routes
	})
}

// Released migrations must not change, even in a comment: the controller rejects an applied migration whose
// checksum differs. They can move with their package.
func TestReleasedMigrationsAreUnchanged(t *testing.T) {
	assertNothingRemoved(t, func(t *testing.T, dir string) (migrations []string) {
		for _, file := range listFiles(t, dir, "*/migrations/*.sql") {
			migrations = append(migrations, fmt.Sprintf("%s with SHA-256 %x", filepath.Base(file), sha256.Sum256([]byte(readFile(t, dir, file)))))
		}
		return migrations
	})
}

func TestReleasedModulesStillParse(t *testing.T) {
	forEachRelease(t, func(t *testing.T, commit, dir string) {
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
