//go:build compat

package compat

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/mesh-control/mesh/internal/testenv"
)

const node = "compat"

// installation is a one-node mesh, and a repository of applications that it watches.
type installation struct {
	t      *testing.T
	dir    string
	engine string
	apps   string   // the repository's work tree
	tools  checkout // the version of the command-line programs in use
}

// installRelease installs the released version and uninstalls it when the test ends.
func installRelease(t *testing.T) *installation {
	t.Helper()
	old := released(t)
	if os.Getuid() != 0 {
		t.Skip("installing a mesh requires root")
	}
	parent, err := os.MkdirTemp("/var/tmp", "compat") // PostgreSQL's account must reach it
	must(t, err)
	t.Cleanup(func() { must(t, os.RemoveAll(parent)) })
	must(t, os.Chmod(parent, 0o711))
	in := &installation{t: t, dir: filepath.Join(parent, "mesh"), engine: testenv.Engine(t), apps: t.TempDir(), tools: old}
	t.Setenv("DIR", in.dir)
	t.Setenv("MESH_CONTEXT", filepath.Join(in.dir, "operator.json"))
	t.Setenv("DOCKER_HOST", in.engine)
	t.Cleanup(func() {
		in.tools = current(t)
		in.genesis("uninstall", "--yes")
	})
	in.genesis("install", "--node", node, "--engine", in.engine, "--foundation", "processes")
	in.shareGoCache()
	run(t, in.apps, "git", "init", "--quiet", "--initial-branch=main")
	in.serveApps()
	in.commit("released")
	in.mesh("repo", "add", in.shell(`. "$DIR/addresses.sh" && echo "$git_url/apps.git"`))
	return in
}

// shareGoCache gives the builder this machine's compiled packages, which saves minutes.
func (in *installation) shareGoCache() {
	in.shell(`docker volume create --opt type=none --opt o=bind --opt "device=$(go env GOCACHE)" mesh-` + node + `-go-build`)
}

func (in *installation) bareRepository() string {
	return filepath.Join(in.dir, "node/var/lib/mesh/repositories/apps.git")
}

// serveApps copies the repository to the mesh's git server.
func (in *installation) serveApps() {
	run(in.t, in.apps, "git", "clone", "--quiet", "--bare", ".", in.bareRepository())
}

// commit adds the files of testdata/NAME.txtar to the repository.
func (in *installation) commit(name string) {
	in.t.Helper()
	archive, err := txtar.ParseFile(filepath.Join("testdata", name+".txtar"))
	must(in.t, err)
	for _, file := range archive.Files {
		in.write(file.Name, string(file.Data))
	}
	in.publish()
}

func (in *installation) write(name, content string) {
	in.t.Helper()
	path := filepath.Join(in.apps, name)
	must(in.t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(in.t, os.WriteFile(path, []byte(content), 0o644))
}

// publish commits and pushes the work tree, and waits until the catalogue has read it.
func (in *installation) publish() {
	in.t.Helper()
	run(in.t, in.apps, "git", "add", "--all")
	run(in.t, in.apps, "git", "-c", "user.name=Test", "-c", "user.email=test@example.org", "commit", "--quiet", "--message=Change")
	run(in.t, in.apps, "git", "push", "--quiet", in.bareRepository(), "main")
	in.mesh("repo", "refresh")
}

// deploy builds the modules and pushes the node.
func (in *installation) deploy(modules ...string) {
	in.t.Helper()
	in.mesh(append([]string{"build"}, modules...)...)
	in.mesh("push", node)
}

func (in *installation) mesh(args ...string) string {
	in.t.Helper()
	return run(in.t, in.apps, in.tools.program("mesh"), append([]string{"--yes"}, args...)...)
}

func (in *installation) genesis(args ...string) {
	in.t.Helper()
	run(in.t, string(in.tools), in.tools.program("mesh-genesis"), append(args, "--dir", in.dir)...)
}

// shell runs a command in the checkout, with its programs on the PATH.
func (in *installation) shell(command string) string {
	in.t.Helper()
	return run(in.t, string(in.tools), "sh", "-ec", `PATH="$PWD/bin:$PATH"; `+command)
}

// read returns files of a module's container.
func (in *installation) read(module string, paths ...string) string {
	in.t.Helper()
	return in.mesh(append([]string{"exec", module, "--", "cat"}, paths...)...)
}

// containers returns the IDs and start times of the modules' running containers.
func (in *installation) containers(modules ...string) string {
	in.t.Helper()
	var lines []string
	for _, module := range modules {
		lines = append(lines, in.shell(`docker inspect --format '{{.Name}} {{.Id}} {{.State.StartedAt}}' `+
			`$(docker ps --quiet --filter label=mesh.node=`+node+` --filter label=mesh.module=`+module+`)`))
	}
	return strings.Join(lines, "\n")
}
