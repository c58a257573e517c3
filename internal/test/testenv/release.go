package testenv

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The commits of the releases that this checkout must stay compatible with.
const (
	Version1 = "6ae49ab"
	Version2 = "3d9fd597"
	Version3 = "37aa4c8b"
	Version4 = "83dabc0a"
	Version5 = "f2a7af0c"
	Version6 = "8e15d09e"
)

// ReleasedCheckout returns a checkout of a release's commit with the named programs in bin/. The checkout and
// the programs are cached in the user's cache directory. The test is skipped if the clone lacks the commit.
func ReleasedCheckout(t testing.TB, commit string, programs ...string) string {
	t.Helper()
	run := func(dir, name string, args ...string) string {
		t.Helper()
		cmd := exec.Command(name, args...)
		cmd.Dir = dir
		cmd.Env = append(cmd.Environ(), "GOFLAGS=") // with other flags than its own, a release's installer would compile it again
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", cmd, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	if exec.Command("git", "cat-file", "-e", commit+"^{commit}").Run() != nil {
		t.Skipf("this clone lacks commit %s; run git fetch --unshallow", commit)
	}
	cache, err := os.UserCacheDir()
	must(t, err)
	dir := filepath.Join(cache, "mesh", "release-"+commit)
	if _, err := os.Stat(dir); err != nil {
		partial := dir + ".partial"
		must(t, os.RemoveAll(partial))
		run(".", "git", "clone", "--quiet", "--no-checkout", run(".", "git", "rev-parse", "--show-toplevel"), partial)
		run(partial, "git", "checkout", "--quiet", commit)
		must(t, os.Rename(partial, dir))
	}
	missing := slices.DeleteFunc(slices.Clone(programs), func(program string) bool {
		_, err := os.Stat(filepath.Join(dir, "bin", program))
		return err == nil
	})
	if len(missing) > 0 {
		t.Logf("building %s of release %s in %s", strings.Join(missing, ", "), commit, dir)
		run(dir, "make", "build", "PROGRAMS="+strings.Join(missing, " "))
	}
	return dir
}
