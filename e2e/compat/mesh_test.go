//go:build compat

package compat

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/mesh-control/mesh/internal/test/released"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

const node = released.Node

// installation is a one-node mesh, and a repository of applications that it watches.
type installation struct {
	t      *testing.T
	dir    string
	engine string
	apps   string   // work tree of the git repository that holds the test modules
	tools  checkout // the version of the command-line programs in use
}

// installRelease installs a release, and has it watch the modules of testdata/FIXTURE.txtar.
func installRelease(t *testing.T, commit, fixture string) *installation {
	t.Helper()
	in := installEmptyRelease(t, commit)
	mustRun(t, in.apps, "git", "init", "--quiet", "--initial-branch=main")
	in.serveAppsRepository()
	in.commitFixture(fixture)
	in.runMesh("repo", "add", in.runShell(`. "$DIR/addresses.sh" && echo "$git_url/apps.git"`))
	return in
}

// installEmptyRelease installs a release, and uninstalls it when the test ends.
func installEmptyRelease(t *testing.T, commit string) *installation {
	t.Helper()
	old := releasedCheckout(t, commit)
	testenv.RequirePrivileges(t)
	parent, err := os.MkdirTemp("/var/tmp", "compat") // not t.TempDir, which the postgres user cannot access
	must(t, err)
	t.Cleanup(func() { must(t, os.RemoveAll(parent)) })
	must(t, os.Chmod(parent, 0o711))
	in := &installation{t: t, dir: filepath.Join(parent, "mesh"), engine: testenv.Engine(t), apps: t.TempDir(), tools: old}
	t.Setenv("DIR", in.dir)
	t.Setenv("MESH_CONTEXT", filepath.Join(in.dir, "operator.json"))
	t.Setenv("DOCKER_HOST", in.engine)
	t.Cleanup(func() {
		in.tools = buildCurrentCheckout(t)
		in.runGenesis("uninstall", "--yes")
	})
	in.runGenesis("install", "--node", node, "--engine", in.engine, "--foundation", "processes")
	in.shareGoCache()
	return in
}

// shareGoCache lets the builder use this machine's Go build cache, which saves minutes of compilation.
func (in *installation) shareGoCache() {
	in.runShell(`docker volume create --opt type=none --opt o=bind --opt "device=$(go env GOCACHE)" mesh-` + node + `-go-build`)
}

func (in *installation) bareRepository() string {
	return filepath.Join(in.dir, "node/var/lib/mesh/repositories/apps.git")
}

// serveAppsRepository copies the repository to the mesh's git server.
func (in *installation) serveAppsRepository() {
	mustRun(in.t, in.apps, "git", "clone", "--quiet", "--bare", ".", in.bareRepository())
}

// commitFixture adds the files of testdata/NAME.txtar to the repository.
func (in *installation) commitFixture(name string) {
	in.t.Helper()
	archive, err := txtar.ParseFile(filepath.Join("testdata", name+".txtar"))
	must(in.t, err)
	for _, file := range archive.Files {
		in.writeAppFile(file.Name, string(file.Data))
	}
	in.commitAndPushApps()
}

func (in *installation) writeAppFile(name, content string) {
	in.t.Helper()
	path := filepath.Join(in.apps, name)
	must(in.t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(in.t, os.WriteFile(path, []byte(content), 0o644))
}

// commitAndPushApps runs git commit and git push in the test's application repository, and waits until the
// catalogue has read the commit.
func (in *installation) commitAndPushApps() {
	in.t.Helper()
	mustRun(in.t, in.apps, "git", "add", "--all")
	mustRun(in.t, in.apps, "git", "-c", "user.name=Test", "-c", "user.email=test@example.org", "commit", "--quiet", "--message=Change")
	mustRun(in.t, in.apps, "git", "push", "--quiet", in.bareRepository(), "main")
	in.runMesh("repo", "refresh")
}

// deploy builds the modules and pushes the node.
func (in *installation) deploy(modules ...string) {
	in.t.Helper()
	in.runMesh(append([]string{"build"}, modules...)...)
	in.runMesh("push", node)
}

func (in *installation) runMesh(args ...string) string {
	in.t.Helper()
	return mustRun(in.t, in.apps, in.tools.program("mesh"), append([]string{"--yes"}, args...)...)
}

func (in *installation) runGenesis(args ...string) {
	in.t.Helper()
	mustRun(in.t, string(in.tools), in.tools.program("mesh-genesis"), append(args, "--dir", in.dir)...)
}

// runShell runs a command in the checkout, with its programs on the PATH.
func (in *installation) runShell(command string) string {
	in.t.Helper()
	return mustRun(in.t, string(in.tools), "sh", "-ec", `PATH="$PWD/bin:$PATH"; `+command)
}

// readContainerFiles returns the concatenated contents of files in a module's container.
func (in *installation) readContainerFiles(module string, paths ...string) string {
	in.t.Helper()
	return in.runMesh(append([]string{"exec", module, "--", "cat"}, paths...)...)
}

// logStatusIfFailed logs the state of the mesh and of a module before the test uninstalls it.
func (in *installation) logStatusIfFailed(module string) {
	if in.t.Failed() {
		in.t.Log(in.runShell(`for command in status doctor "why ` + module + `" "node show ` + node + `" "backup status"; do
  mesh --timeout 30s $command 2>&1 || true
done`))
	}
}
