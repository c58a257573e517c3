package genesis_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/genesis"
	"github.com/mesh-control/mesh/genesis/internal/noengine"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// trial is a mesh without an engine, on 127.0.0.1, that serves the first commit of examples/page.
type trial struct {
	t      *testing.T
	in     genesis.Installer
	work   string
	port   int
	output testenv.Buffer
}

func installTrial(t *testing.T) *trial {
	testenv.SkipShort(t)
	m := &trial{t: t, work: t.TempDir(), port: testenv.FreePort(t)}
	m.in = genesis.Installer{Dir: traversableTempDir(t), Node: "trial", Source: "..", Programs: copyPrograms(t), Port: 7800, Out: &m.output}
	t.Cleanup(func() {
		if err := genesis.Uninstall(context.Background(), m.in.Dir, &m.output); err != nil {
			t.Errorf("uninstall: %v", err)
		}
	})
	if err := m.install(noengine.Name); err != nil {
		t.Fatalf("install: %v\n%s", err, &m.output)
	}
	if err := os.CopyFS(m.work, os.DirFS("../examples/page")); err != nil {
		t.Fatal(err)
	}
	m.shell(`sed -i "s/8084/$PORT/" module.json; git init -qb main; git init -qb main --bare "$repositories/page.git"
commit first; mesh repo add "$git_url/page.git"; mesh build --behind; mesh assign page --node trial; mesh push --behind -y`)
	m.assertServes("first")
	return m
}

func (m *trial) install(engine string) error {
	in := m.in
	in.Engine = engine
	return in.Install(m.t.Context())
}

func (m *trial) shell(script string) string {
	m.t.Helper()
	const prelude = `. "$0/addresses.sh"; export MESH_CONTEXT="$0/operator.json" GIT_CONFIG_GLOBAL=/dev/null PATH="$1:$PATH"
commit() { echo $1 >www/index.html; git add .; git -c user.name=a -c user.email=a@example.org commit -qm $1; git push -q "$repositories/page.git" main; }
`
	cmd := exec.CommandContext(m.t.Context(), "sh", "-ec", prelude+script, m.in.Dir, filepath.Dir(testenv.Program(m.t, "../cmd/mesh")))
	cmd.Dir = m.work
	cmd.Env = append(os.Environ(), fmt.Sprint("PORT=", m.port))
	out, err := cmd.CombinedOutput()
	if err != nil {
		m.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return strings.TrimSpace(string(out))
}

func (m *trial) assertServes(want string) {
	m.t.Helper()
	if got := m.shell(`curl -fsS --noproxy '*' "http://127.0.0.1:$PORT/"`); got != want {
		m.t.Errorf("page = %q, want %q", got, want)
	}
}

func (m *trial) assertPrinted(want string) {
	m.t.Helper()
	if !strings.Contains(m.output.String(), want) {
		m.t.Errorf("the installer has not printed %q:\n%s", want, &m.output)
	}
}

func TestLoopRunsWithoutAnEngine(t *testing.T) {
	m := installTrial(t)
	m.assertPrinted("3 components run archives from the mesh's own registry")
	m.shell("commit second; mesh repo refresh; mesh build --behind")
	m.assertServes("first")
	m.shell("mesh push --behind -y")
	m.assertServes("second")
}

func TestLongAddedEnginePushesOnlyTheControlPlane(t *testing.T) {
	engine := testenv.Engine(t)
	m := installTrial(t)
	m.shell("commit second; mesh repo refresh; mesh build --behind")
	if err := m.install(engine); err == nil || !strings.Contains(err.Error(), "would also change page") {
		t.Fatalf("err = %v, want a refusal that names the pending change", err)
	}
	m.assertServes("first")
	m.shell("mesh deploy page --no-build -y")
	if err := m.install(""); err != nil {
		t.Fatalf("resume: %v\n%s", err, &m.output)
	}
	m.assertPrinted("3 components run images from the mesh's own registry")
	m.assertServes("second")
	m.shell("commit third; mesh repo refresh; mesh build --behind; mesh push --behind -y; mesh behind --exit-code")
	m.assertServes("third")
}
