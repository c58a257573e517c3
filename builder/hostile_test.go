package builder_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/clone"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// canaryModule is an ordinary module that is built before and after a hostile one, to detect side effects.
type canaryModule struct {
	*testRig
	repo   *testenv.Repo
	before schema.Result
}

func newCanaryModule(r *testRig) *canaryModule {
	n := &canaryModule{testRig: r, repo: testenv.Git(r.t)}
	writeSiteModule(n.repo, ".", "neighbour")
	n.repo.Commit("a neighbour")
	n.before = n.mustBuild(schema.Job{Repository: n.repo.URL()})
	return n
}

// assertUnaffected checks that a hostile build did no damage to the builder. The working directory must have
// no leftovers, and the harmless canary module must still build to the same digest.
func (n *canaryModule) assertUnaffected(t *testing.T) {
	t.Helper()
	if left := listBuildDirs(t, n.testRig); len(left) > 0 {
		t.Errorf("left in the working directory: %q", left)
	}
	if after := n.mustBuild(schema.Job{Repository: n.repo.URL()}); after.Digest != n.before.Digest {
		t.Errorf("the control module's digest changed from %s to %s", n.before.Digest, after.Digest)
	}
	if n.Engine == nil {
		return
	}
	if left := n.listEngineObjects(); len(left) > 0 {
		t.Errorf("left in the engine: %q", left)
	}
}

// commitTreeBomb commits a module whose nested git trees expand to a billion copies of entry.
func commitTreeBomb(t *testing.T, repo *testenv.Repo, entry string) {
	t.Helper()
	for range 9 {
		var level strings.Builder
		for i := range 10 {
			fmt.Fprintf(&level, "%s\t%d\n", entry, i)
		}
		entry = "040000 tree " + runGit(t, repo, level.String(), "mktree")
	}
	file := runGit(t, repo, `{"name": "m", "artifacts": {"a": {"kind": "archive", "path": "bomb"}}}`, "hash-object", "-w", "--stdin")
	root := runGit(t, repo, "100644 blob "+file+"\tmodule.json\n"+entry+"\tbomb\n", "mktree")
	runGit(t, repo, "", "update-ref", "refs/heads/main", runGit(t, repo, "a bomb", "commit-tree", root))
}

const archiveOfAll = `{"name": "m", "artifacts": {"a": {"kind": "archive", "path": "a"}}}`

// hostileContents are modules with extreme sizes or file names. An empty reason means that the build must
// succeed.
var hostileContents = map[string]struct {
	write  func(*testing.T, *testenv.Repo)
	reason string
}{
	"oversized file of zeros": {func(t *testing.T, repo *testenv.Repo) {
		repo.Write("module.json", archiveOfAll)
		repo.Write("a/zeros", strings.Repeat("\x00", 64<<20))
		repo.Commit("a bomb")
	}, builder.ReasonTooLarge},
	"a billion identical files": {func(t *testing.T, repo *testenv.Repo) {
		commitTreeBomb(t, repo, "100644 blob "+runGit(t, repo, "x", "hash-object", "-w", "--stdin"))
	}, clone.ReasonTooLarge},
	"a billion empty directories": {func(t *testing.T, repo *testenv.Repo) {
		commitTreeBomb(t, repo, "040000 tree "+runGit(t, repo, "", "mktree"))
	}, clone.ReasonTooLarge},
	"path too long": {func(t *testing.T, repo *testenv.Repo) {
		commitFiles(t, repo, archiveOfAll, func(yield func(name, text string) bool) {
			yield(strings.Repeat("x/", 2100)+"x", "down here")
		})
	}, clone.ReasonTooLarge},
	"very many files": {func(t *testing.T, repo *testenv.Repo) {
		commitFiles(t, repo, archiveOfAll, func(yield func(name, text string) bool) {
			for i := range testenv.Scale(3_000, 100_000) {
				yield(fmt.Sprintf("%d/%d", i%300, i), fmt.Sprint(i))
			}
		})
	}, ""},
	"names that look like options": {func(t *testing.T, repo *testenv.Repo) {
		repo.Write("module.json", `{"name": "m", "artifacts": {
  "a": {"kind": "archive", "path": "--help"}, "b": {"kind": "bundle", "path": "-o"}}}`)
		for _, name := range []string{"-rf", "--", "--output=x", "@file", "$(touch x)", "`touch x`", ";touch x", "|touch x", "*", "~", "a\nb", "%2e%2e", `a\b`} {
			repo.Write("--help/"+name, name)
		}
		repo.Write("-o/go.mod", "module example.org/x\n\ngo 1.24\n")
		repo.Write("-o/main.go", "package main\n\nfunc main() {}\n")
		repo.Write("-o/data/-toolexec=touch", "package main\n")
		repo.Commit("options")
	}, ""},
	"a package that looks like an option": {func(t *testing.T, repo *testenv.Repo) {
		repo.Write("module.json", `{"name": "m", "artifacts": {"b": {"kind": "bundle", "path": "b", "package": "-toolexec=touch"}}}`)
		repo.Write("b/go.mod", "module example.org/x\n\ngo 1.24\n")
		repo.Write("b/main.go", "package main\n\nfunc main() {}\n") // decoy: go would build this if it mistook the package name for a flag
		repo.Write("b/-toolexec=touch/lib.go", "package lib\n")
		repo.Commit("an option")
	}, builder.ReasonCompile},
}

func TestSoakHostileContentHasNoSideEffects(t *testing.T) {
	t.Parallel()
	r := newTestRig(t, "one", registrytest.Start(t))
	r.MaxArtifact = 128 << 20
	n := newCanaryModule(r)
	for name, c := range hostileContents {
		t.Run(name, func(t *testing.T) {
			repo := testenv.Git(t)
			c.write(t, repo)
			if r.MaxArtifact = 128 << 20; c.reason == builder.ReasonTooLarge {
				r.MaxArtifact = 1 << 20
			}
			result := r.build(schema.Job{Repository: repo.URL()})
			switch {
			case c.reason == "" && result.Outcome != schema.OutcomeBuilt:
				t.Errorf("outcome = %s (%+v), want built\n%s", result.Outcome, result.Error, result.Log)
			case c.reason != "" && (result.Error == nil || result.Error.Reason != c.reason):
				t.Errorf("outcome %s: %+v, want %s", result.Outcome, result.Error, c.reason)
			}
			n.assertUnaffected(t)
		})
	}
}
