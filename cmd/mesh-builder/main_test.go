package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/mesh-control/mesh/builder/buildertest"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// stopAtEnv is an environment variable that makes the test binary act as mesh-builder. With the value "run",
// it builds normally. With the name of a build phase, it prints a line on reaching that phase and waits to be
// killed.
const stopAtEnv = "MESH_BUILDER_TEST_STOP_AT"

func TestMain(m *testing.M) {
	if stop := os.Getenv(stopAtEnv); stop != "" {
		ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM)
		defer cancel()
		os.Exit(run(ctx, os.Args[1:], os.Stdout, os.Stderr, blockAtPhase(schema.Phase(stop))))
	}
	testenv.Run(m, registrytest.Leaks())
}

func blockAtPhase(phase schema.Phase) func(schema.Phase) {
	return func(p schema.Phase) {
		if p == phase {
			fmt.Println("reached", p)
			select {} // block until SIGKILL
		}
	}
}

// builderProcess is a real builder running as a subprocess.
type builderProcess struct {
	t    testing.TB
	cmd  *exec.Cmd
	once sync.Once
	log  *testenv.Buffer
	// reached is closed when the builder reaches the build phase at which the test told it to block.
	reached chan struct{}
}

// startBuilder starts a builder with the given umask and environment. stop is the build phase at which it
// blocks, or "run" to never block.
func startBuilder(t testing.TB, stop, umask string, env []string, args ...string) *builderProcess {
	t.Helper()
	p := &builderProcess{t: t, log: &testenv.Buffer{}, reached: make(chan struct{})}
	p.cmd = exec.Command("/bin/sh", append([]string{"-c", "umask " + umask + `; exec "$0" "$@"`, os.Args[0]}, args...)...)
	p.cmd.Env = append([]string{stopAtEnv + "=" + stop, "PATH=" + os.Getenv("PATH"), "HOME=" + t.TempDir()}, env...)
	p.cmd.Stderr = p.log
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	lines := make(chan struct{})
	t.Cleanup(func() { <-lines }) // the reader finishes when the process exits
	t.Cleanup(p.stop)
	go func() {
		defer close(lines)
		for s := bufio.NewScanner(out); s.Scan(); {
			if strings.HasPrefix(s.Text(), "reached ") {
				close(p.reached)
			}
		}
	}()
	return p
}

// kill sends SIGKILL and waits for the process to exit.
func (p *builderProcess) kill() {
	p.once.Do(func() {
		_ = p.cmd.Process.Kill()
		_ = p.cmd.Wait()
	})
}

// stop sends SIGTERM, which lets the builder remove its containers, and waits for it to exit.
func (p *builderProcess) stop() {
	p.once.Do(func() {
		killTimer := time.AfterFunc(20*time.Second, func() { _ = p.cmd.Process.Kill() })
		defer killTimer.Stop()
		_ = p.cmd.Process.Signal(syscall.SIGTERM)
		_ = p.cmd.Wait()
	})
}

// builderFixture provides a builder's dependencies: a broker, a registry and a repository.
type builderFixture struct {
	*buildertest.Mesh
	registry *registrytest.Registry
	repo     *testenv.Repo
	store    string // path of the registry credential
	key      string // path of the builder's private key
}

func newBuilderFixture(t testing.TB) *builderFixture {
	t.Helper()
	l := &builderFixture{Mesh: buildertest.New(t), registry: registrytest.Start(t), repo: testenv.Git(t)}
	config := l.registry.Config()
	l.store = writeCredential(t, schema.Credential{URL: config.URL, Fingerprint: config.Fingerprint, Password: config.Token})
	l.key = filepath.Join(t.TempDir(), "key")
	private, _, err := pki.NewSealingKey()
	if err == nil {
		err = os.WriteFile(l.key, private, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func writeCredential(t testing.TB, c schema.Credential) string {
	t.Helper()
	data, err := json.Marshal(c)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "credential.json")
	if err := os.WriteFile(file, data, 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// startWorker starts a builder process that consumes jobs from the broker's build queue.
func (l *builderFixture) startWorker(t testing.TB, name, work, stop string, flags ...string) *builderProcess {
	t.Helper()
	broker := writeCredential(t, schema.Credential{URL: l.BuilderURL(name), Fingerprint: l.Fingerprint})
	return startBuilder(t, stop, "022", nil, append(flags,
		"--broker-credential", broker, "--store-credential", l.store, "--key", l.key, "--work", work, "--name", name,
		"--toolchain", "container")...) // skips the search for local toolchains
}

func (l *builderFixture) writeModule(name string) {
	l.repo.Write(name+"/module.json", fmt.Sprintf(`{"name": %q, "artifacts": {"site": {"kind": "archive", "path": "site"}},
  "resources": [{"id": "site", "type": "archive", "artifact": "site", "path": "/srv/site"}]}`, name))
	l.repo.Write(name+"/site/index.html", "<p>"+name+"</p>\n")
}

func TestLongBuildIsRetriedAfterKillInEachPhase(t *testing.T) {
	l := newBuilderFixture(t)
	for _, phase := range schema.Phases {
		l.writeModule("killed-in-" + string(phase))
	}
	l.repo.Commit("a module for every phase")
	client := l.registry.Client(t)
	for _, phase := range schema.Phases {
		name, work := "killed-in-"+string(phase), t.TempDir()
		first := l.startWorker(t, "first", work, string(phase))
		l.Order(schema.Job{ID: name, Repository: l.repo.URL(), Path: name})
		select {
		case <-first.reached:
		case <-time.After(buildertest.Patience):
			t.Fatalf("phase %s was never reached\n%s", phase, first.log)
		}
		first.kill()
		left, err := os.ReadDir(filepath.Join(work, "builds"))
		if err != nil || (len(left) != 1 && phase != schema.PhaseAnnounce) {
			t.Errorf("killed in %s: build directories = %v, %v, want one", phase, left, err)
		}
		if phase != schema.PhaseAnnounce && hasManifest(t, l.registry, name) {
			t.Errorf("killed in %s: a manifest was published, want none", phase)
		}

		second := l.startWorker(t, "second", work, "run") // reuses the killed builder's working directory, so it must clean up the leftovers
		result := l.Next()
		if result.ID != name || result.Builder != "second" || result.Outcome != schema.OutcomeBuilt {
			t.Fatalf("killed in %s: got result %s from %s: %s %+v, want a successful build by the second builder\n%s",
				phase, result.ID, result.Builder, result.Outcome, result.Error, second.log)
		}
		manifest, err := client.Manifest(t.Context(), name, result.Digest)
		if err != nil {
			t.Fatal(err)
		}
		for artifact, built := range manifest.Artifacts {
			if ok, err := client.HasBlob(t.Context(), "modules/"+name, built.Digest); err != nil || !ok {
				t.Errorf("killed in %s: artifact %s is missing from the registry: %v", phase, artifact, err)
			}
		}
		l.Settled()
		if left, err := os.ReadDir(filepath.Join(work, "builds")); err != nil || len(left) > 0 {
			t.Errorf("killed in %s: build directories after the retry = %v, %v, want none", phase, left, err)
		}
		// The builder acknowledges the job after it has sent the result. Killing it now could cause a redelivery.
		eventually(t, second, "the broker confirms the result", func() bool { return strings.Contains(second.log.String(), "build finished") })
		second.stop()
	}
	select {
	case more := <-l.Results:
		t.Errorf("duplicate result for %s", more.ID)
	default:
	}
}

// hasManifest reports whether the registry's storage contains a manifest of the module.
func hasManifest(t *testing.T, r *registrytest.Registry, module string) bool {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(r.Dir, "docker/registry/v2/repositories/modules", module, "_manifests/tags/*"))
	if err != nil {
		t.Fatal(err)
	}
	return len(found) > 0
}

func timeout() <-chan time.Time { return time.After(buildertest.Patience) }
