package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/creack/pty"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/registry/registrytest"
)

// privateLaunch is a mesh, a repository without a module.json, and an operator who has no login for git.
type privateLaunch struct {
	*pipelineFixture
	home string
}

func newPrivateLaunch(t *testing.T) privateLaunch {
	p := newPipelineOn(newMesh(t), registrytest.Start(t))
	p.importEmptyImage("docker.io/library/tiny:1")
	p.startCatalogue(t.TempDir())
	p.startBuilder("n1")
	p.run("node", "cordon", "n1").wantExit(exitDone)
	p.runContainerHost("n2")
	p.repo.Write("compose.yaml", "services: {worker: {image: 'tiny:1'}}")
	p.repo.Commit("first")
	return privateLaunch{p, t.TempDir()}
}

// launch runs mesh launch -y, and checks its exit code.
func (p privateLaunch) launch(stdin io.Reader, screen *testenv.Buffer, want int, args ...string) {
	p.t.Helper()
	env := map[string]string{"HOME": p.home, "MESH_CONTEXT": p.context}
	output := io.MultiWriter(screen, p.output)
	if got := run(p.t.Context(), append([]string{"launch", "-y"}, args...), stdin, output, output, func(name string) string { return env[name] }); got != want {
		p.t.Errorf("mesh launch %q: exit code = %d, want %d:\n%s", args, got, want, screen)
	}
}

func (p privateLaunch) inPipeline(stdin string, wantCode int, wantText string, args ...string) string {
	p.t.Helper()
	var screen testenv.Buffer
	if p.launch(strings.NewReader(stdin), &screen, wantCode, args...); !strings.Contains(screen.String(), wantText) {
		p.t.Errorf("mesh launch %q: output = %q, want it to contain %q", args, screen.String(), wantText)
	}
	return screen.String()
}

// onTerminal runs a launch that must succeed. operator answers its questions; await returns the screen once it shows a text.
func (p privateLaunch) onTerminal(operator func(await func(string) string, keyboard io.Writer), args ...string) {
	keyboard, terminal, err := pty.Open()
	if err != nil {
		p.t.Fatal(err)
	}
	var screen testenv.Buffer
	var running sync.WaitGroup
	p.t.Cleanup(func() { keyboard.Close(); running.Wait(); terminal.Close() })
	running.Go(func() { p.launch(terminal, &screen, exitDone, args...) })
	operator(func(text string) string {
		reconciletest.Until(p.t, "the screen shows "+text, func() bool { return strings.Contains(screen.String(), text) })
		return screen.String()
	}, keyboard)
	running.Wait()
	p.t.Log(screen.String())
}

func TestLongLaunchWithAToken(t *testing.T) {
	p := newPrivateLaunch(t)
	server := newGitServer(t, p.repo, "canary-first")
	p.inPipeline("", exitFailed, "--token-file FILE", server.url)
	p.inPipeline("canary-wrong\n", exitFailed, "use a credential that can read", server.url, "--token-file", "-")
	p.inPipeline("", exitUsage, "needs its URL", t.TempDir(), "--token-file", "-")
	if list := reconciletest.Do(p.Mesh, api.RepositoryList, api.None{}); len(list.Repositories) > 0 {
		t.Fatalf("repositories after the refusals = %v, want none", list.Repositories)
	}
	p.inPipeline("canary-first\n", exitDone, "shop runs", server.url, "--name", "shop", "--token-file", "-")
	// The mesh now has the token, and the generated module.json with the name.
	p.inPipeline("", exitDone, "shop runs", server.url)

	server.token.Store("canary-second")
	p.onTerminal(func(await func(string) string, keyboard io.Writer) {
		await("access token: ")
		fmt.Fprintln(keyboard, "canary-second")
	}, server.url)

	server.token.Store("canary-third")
	p.runAndRecordOutput("repo", "credential", server.url, "--token-file", writeTempFile(t, "canary-third")).wantExit(exitDone)
	p.inPipeline("", exitDone, "shop runs", server.url)
	p.wantNoLeaks("canary-")
}

func TestLongLaunchWithADeployKey(t *testing.T) {
	p := newPrivateLaunch(t)
	server := testenv.GitSSH(t, filepath.Dir(p.repo.Bare))
	address, deployKey := server.URL("repo.git"), regexp.MustCompile(`ssh-ed25519 AAAA\S+`)
	knownHosts := func(key string) string { return writeTempFile(t, knownhosts.Normalize(server.Address)+" "+key+"\n") }

	p.inPipeline("", exitUsage, "--known-hosts", address)
	p.inPipeline("", exitFailed, "pin the server's key", address, "--known-hosts", knownHosts(testenv.GitSSH(t, t.TempDir()).HostKeys[0]))
	printed := deployKey.FindString(p.inPipeline("", exitFailed, "Add this deploy key", address, "--known-hosts", knownHosts(server.HostKeys[0])))
	p.onTerminal(func(await func(string) string, keyboard io.Writer) {
		await("[y/N]") // despite -y
		fmt.Fprintln(keyboard, "y")
		key := deployKey.FindString(await("Press Enter"))
		if key != printed {
			t.Errorf("second deploy key = %q, want the first, %q", key, printed)
		}
		server.DeployKeys.Store(key, true)
		fmt.Fprintln(keyboard)
	}, address, "--name", "shop")
	if left, err := os.ReadDir(filepath.Join(p.home, ".config/mesh/deploy-keys")); err != nil || len(left) > 0 {
		t.Errorf("keys on the operator's machine = %v, %v, want none", left, err)
	}
	p.inPipeline("", exitDone, "shop runs", address)

	server.DeployKeys.Clear()
	p.inPipeline(server.Credential().PrivateKey, exitDone, "shop runs", address, "--ssh-key", "-", "--known-hosts", knownHosts(server.HostKeys[0]))
	p.wantNoLeaks("OPENSSH PRIVATE KEY")
}
