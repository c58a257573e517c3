package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/catalogue/source"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/project/procfile"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// pipelineFixture is a mesh with a real catalogue and real builders. It records their output to check for
// leaked secrets.
type pipelineFixture struct {
	*mesh
	store    *registrytest.Registry
	output   *testenv.Buffer // logs and everything the command line printed
	repo     *testenv.Repo
	builders map[string]*reconciletest.Machine

	configureBuilder func(*builder.Builder) // may be nil

	reportVolumes func(...schema.Volume) // on the node of the last runContainerHost
}

func newPipelineFixture(t *testing.T) *pipelineFixture {
	p := newPipelineOn(newMesh(t), registrytest.Start(t))
	p.commit("first")
	return p
}

// newPipelineOn returns a fixture with an empty repository for an existing mesh.
func newPipelineOn(m *mesh, store *registrytest.Registry) *pipelineFixture {
	p := &pipelineFixture{mesh: m, store: store, output: &testenv.Buffer{}, repo: testenv.Git(m.t), builders: map[string]*reconciletest.Machine{}}
	p.Hold(builtResult("builder", "1", func(m *schema.Manifest) {
		m.OwnSecrets = map[string]schema.OwnSecret{
			"broker": {Path: "/etc/mesh/builder/secrets/broker.json", Given: true},
			"key":    {Path: "/etc/mesh/builder/secrets/key", Given: true},
		}
	}))
	return p
}

func (p *pipelineFixture) commit(text string) {
	p.repo.Write("site/module.json", `{"name": "site", "artifacts": {"files": {"kind": "archive", "path": "files"}},
		"resources": [{"id": "files", "type": "archive", "artifact": "files", "path": "/srv/site"}]}`)
	p.repo.Write("site/files/index.html", text)
	p.repo.Commit(text)
}

// runAndRecordOutput runs a command and appends its output to p.output.
func (p *pipelineFixture) runAndRecordOutput(args ...string) result {
	p.t.Helper()
	r := p.run(args...)
	fmt.Fprintln(p.output, r.stdout, r.stderr)
	return r
}

func (p *pipelineFixture) log() *slog.Logger {
	return slog.New(slog.NewTextHandler(p.output, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

// startCatalogue runs a catalogue, which keeps its private key in dir, until stop is called.
func (p *pipelineFixture) startCatalogue(dir string) (stop func()) {
	p.t.Helper()
	_, stop = p.startCatalogueWith(dir, func(*catalogue.Config) {})
	return stop
}

// startCatalogueWith is like startCatalogue, but first passes the configuration to a callback that may modify
// it.
func (p *pipelineFixture) startCatalogueWith(dir string, change func(*catalogue.Config)) (service *catalogue.Service, stop func()) {
	p.t.Helper()
	key, err := catalogue.LoadKey(filepath.Join(dir, "key"))
	if err != nil {
		p.t.Fatal(err)
	}
	pool, err := store.Open(p.t.Context(), p.Config.Database)
	if err != nil {
		p.t.Fatal(err)
	}
	config := catalogue.Config{Poll: time.Second, Key: key, Source: source.Config{Dir: filepath.Join(dir, "work")}, Log: p.log()}
	config.PredictProcesses = procfile.Predict
	change(&config)
	if service, err = catalogue.New(pool, config); err != nil {
		p.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := service.Run(ctx); err != nil {
			p.t.Error(err)
		}
	}()
	stop = sync.OnceFunc(func() {
		cancel()
		<-done
		pool.Close()
	})
	p.t.Cleanup(stop)
	return service, stop
}

// startBuilder runs `mesh builder issue` for node, then starts a builder with the secrets from the node's
// declaration.
func (p *pipelineFixture) startBuilder(node string) (stop func()) {
	p.t.Helper()
	n := p.Join(node)
	secrets := make(chan map[string][]byte, 16)
	n.Listen(func(d schema.Declaration) {
		found := map[string][]byte{}
		for _, r := range d.Resources {
			if r.Sealed == nil {
				continue
			}
			value, err := pki.Open(n.Sealing, *r.Sealed)
			if err != nil {
				p.t.Error(err)
			}
			found[r.ID] = value
		}
		n.Report(func(r *schema.Report) { reconciletest.Applied(r, d) })
		secrets <- found
	})
	p.runAndRecordOutput("assign", "builder", "--node", node).wantExit(exitDone)
	p.runAndRecordOutput("builder", "issue", "--node", node).wantExit(exitDone)
	p.runAndRecordOutput("push", node, "-y").wantExit(exitDone)
	opened := <-secrets
	var broker schema.Credential
	if err := json.Unmarshal(opened["builder/secret.broker"], &broker); err != nil {
		p.t.Fatal(err)
	}
	key := opened["builder/secret.key"]
	b := &builder.Builder{
		Name: node, Work: p.t.TempDir(), Registry: p.store.Client(p.t), Log: p.log(),
		Open: func(url string, sealed schema.Sealed) ([]byte, error) {
			return pki.OpenRepository(key, pki.RepositoryCredential, url, sealed)
		},
		OpenAccess: func(url string, sealed schema.Sealed) ([]byte, error) {
			return pki.OpenRepository(key, pki.BuildAccess, url, sealed)
		},
	}
	if p.configureBuilder != nil {
		p.configureBuilder(b)
	}
	ctx, cancel := context.WithCancel(context.Background())
	if err := b.Start(ctx); err != nil {
		p.t.Fatal(err)
	}
	conn := bus.Dial(ctx, bus.Config{URL: broker.URL, Fingerprints: []string{broker.Fingerprint},
		Name: bus.WithProtocol(node), Log: p.log()})
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = (&builder.Worker{Builder: b, Bus: conn, Log: p.log()}).Run(ctx)
	}()
	stop = sync.OnceFunc(func() {
		cancel()
		<-done
		conn.Close()
		if err := b.Close(); err != nil {
			p.t.Error(err)
		}
	})
	p.t.Cleanup(stop)
	p.AwaitReader(bus.Builds)
	return stop
}

// waitForState waits until the repository at url reaches the wanted state, and returns the repository.
func (p *pipelineFixture) waitForState(url, want string) api.Repository {
	p.t.Helper()
	var found api.Repository
	reconciletest.Until(p.t, url+" is "+want, func() bool {
		list, err := api.RepositoryList.Do(p.t.Context(), p, api.None{})
		if err != nil {
			p.t.Fatal(err)
		}
		for _, r := range list.Repositories {
			if r.URL == url {
				found = r
			}
		}
		return found.State == want
	})
	return found
}

// buildAndVerify runs build --behind and checks that the published manifest is for HEAD.
func (p *pipelineFixture) buildAndVerify() {
	p.t.Helper()
	reconciletest.Until(p.t, "the commit is seen", func() bool {
		return len(decodeOutput[api.BehindOut](p.runAndRecordOutput("behind", "-o", "json")).Modules) > 0
	})
	p.runAndRecordOutput("build", "--behind").wantExit(exitDone).wantStdout("built     site")
	var digest string
	for _, m := range decodeOutput[api.Status](p.runAndRecordOutput("status", "-o", "json")).Modules {
		if m.Module == "site" {
			digest = m.Digest
		}
	}
	manifest, err := p.store.Client(p.t).Manifest(p.t.Context(), "site", digest)
	if err != nil || manifest.Source.Commit != p.repo.Run("rev-parse", "HEAD") {
		p.t.Errorf("commit of manifest %s = %s, %v, want HEAD", digest, manifest.Source.Commit, err)
	}
}

// wantNoLeaks checks that the secrets appear in no output, log or database table.
func (p *pipelineFixture) wantNoLeaks(secrets ...string) {
	p.t.Helper()
	dump, err := exec.Command("pg_dump", "--inserts", "--no-owner", p.Config.Database).CombinedOutput()
	if err != nil {
		p.t.Fatalf("pg_dump: %v: %s", err, dump)
	}
	for place, text := range map[string]string{"database": string(dump), "logs and output": p.output.String(), "controller's log": p.Logged.String()} {
		for _, secret := range secrets {
			for _, form := range []string{secret, url.QueryEscape(secret), fmt.Sprintf("%x", secret), strings.ReplaceAll(secret, "\n", `\n`)} {
				if strings.Contains(text, form) {
					p.t.Errorf("%s contains a plaintext secret (%.6s…)", place, form)
				}
			}
		}
	}
}

func writeTempFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// gitServer serves a repository over HTTP with token authentication.
type gitServer struct {
	url    string
	token  atomic.Value // the accepted access token, as a string
	status atomic.Int32 // if not 0, every request fails with this status
}

func newGitServer(t *testing.T, repo *testenv.Repo, token string) *gitServer {
	t.Helper()
	backend, err := url.Parse(repo.URL())
	if err != nil {
		t.Fatal(err)
	}
	f := &gitServer{}
	f.token.Store(token)
	proxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: backend.Scheme, Host: backend.Host})
		r.Out.Header.Del("Authorization")
	}}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if status := f.status.Load(); status != 0 {
			http.Error(w, "injected failure", int(status))
			return
		}
		if _, password, _ := r.BasicAuth(); password != f.token.Load() {
			w.Header().Set("WWW-Authenticate", `Basic realm="git"`)
			http.Error(w, "who are you?", http.StatusUnauthorized)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	f.url = server.URL + backend.Path
	return f
}

func TestLongBuildFromPrivateHTTPRepository(t *testing.T) {
	const first, second = "canary-token-3141592653/+first", "canary-token-2718281828/+second"
	p := newPipelineFixture(t)
	f := newGitServer(t, p.repo, first)
	dir := t.TempDir()
	stopCatalogue := p.startCatalogue(dir)
	stopBuilder := p.startBuilder("n1")

	p.runAndRecordOutput("repo", "add", f.url).wantExit(exitDone)
	p.waitForState(f.url, "AuthenticationFailed")
	p.runAndRecordOutput("repo", "show", f.url).wantExit(exitDone).wantStdout("AuthenticationFailed").wantStderr("mesh repo credential " + f.url)
	p.runAndRecordOutput("doctor").wantStdout("repository.AuthenticationFailed", "it was never read")

	setToken := func(token string) {
		t.Helper()
		p.runAndRecordOutput("repo", "credential", f.url, "--token-file", writeTempFile(t, token+"\n")).wantExit(exitDone).
			wantStdout("token of " + f.url).wantStderr("uses plain HTTP")
	}
	setToken("canary-token-wrong")
	if r := p.waitForState(f.url, "AuthenticationFailed"); r.Credential == nil || r.Credential.Kind != api.CredentialToken {
		t.Errorf("repository = %+v, want a token credential", r)
	}
	setToken(first)
	p.waitForState(f.url, "ok")
	p.runAndRecordOutput("repo", "credential", f.url).wantExit(exitDone).wantStdout("token of "+f.url, "builders n1")
	p.buildAndVerify()

	// A builder added later also gets the credential.
	stopBuilder()
	p.startBuilder("n2")
	reconciletest.Until(t, "the credential is sealed to n2", func() bool {
		c := p.waitForState(f.url, "ok").Credential
		return c != nil && strings.Join(c.Builders, " ") == "n1 n2"
	})
	p.commit("second")
	p.buildAndVerify()

	// The git server first rejects the token and then goes down. The catalogue must report both failures, and
	// recover without a restart.
	read := p.waitForState(f.url, "ok").LastSuccess
	f.token.Store(second)
	p.waitForState(f.url, "AuthenticationFailed")
	f.status.Store(http.StatusServiceUnavailable)
	if r := p.waitForState(f.url, "Unreachable"); r.LastSuccess.Before(read) || r.Message == "" {
		t.Errorf("repository = %+v, want a message and a last success no earlier than %s", r, read)
	}
	f.status.Store(0)
	p.waitForState(f.url, "AuthenticationFailed")
	setToken(second)
	p.waitForState(f.url, "ok")
	p.commit("third")
	p.buildAndVerify()

	// Restart the catalogue with a new key.
	stopCatalogue()
	p.startCatalogue(t.TempDir())
	p.runAndRecordOutput("repo", "refresh", f.url)
	if r := p.waitForState(f.url, "AuthenticationFailed"); !strings.Contains(r.Message, "set the credential again") {
		t.Errorf("message = %q, want a request to set the credential again", r.Message)
	}
	setToken(second)
	p.waitForState(f.url, "ok")

	p.runAndRecordOutput("repo", "credential", f.url, "--remove", "-y").wantExit(exitDone)
	if r := p.waitForState(f.url, "AuthenticationFailed"); r.Credential != nil {
		t.Errorf("repository = %+v, want no credential", r)
	}
	p.runAndRecordOutput("repo", "credential", f.url, "--remove", "-y").wantExit(exitFailed).wantStderr("has no credential")
	p.runAndRecordOutput("build", f.url, "site").wantExit(exitFailed).wantStdout("AuthenticationFailed")
	for _, build := range decodeOutput[api.BuildListOut](p.runAndRecordOutput("builds", "-o", "json")).Builds {
		p.runAndRecordOutput("builds", "show", build.ID)
		p.runAndRecordOutput("builds", "logs", build.ID).wantExit(exitDone)
	}
	p.runAndRecordOutput("repo", "ls", "-o", "json")
	p.runAndRecordOutput("builder", "ls", "-o", "json")
	p.wantNoLeaks("canary-token-wrong", first, second)
}

func TestLongBuildFromPrivateSSHRepository(t *testing.T) {
	p := newPipelineFixture(t)
	server := testenv.GitSSH(t, filepath.Dir(p.repo.Bare))
	address := server.URL("repo.git")
	p.startCatalogue(t.TempDir())
	p.startBuilder("n1")
	p.runAndRecordOutput("repo", "add", address).wantExit(exitDone)
	p.waitForState(address, "AuthenticationFailed")

	credential := server.Credential()
	knownHostsFile := func(lines ...string) string {
		var text []string
		for _, line := range lines {
			key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(line))
			if err != nil {
				t.Fatal(err)
			}
			text = append(text, knownhosts.Line([]string{knownhosts.HashHostname(knownhosts.Normalize(server.Address))}, key))
		}
		return writeTempFile(t, strings.Join(text, "\n")+"\n")
	}
	key := writeTempFile(t, credential.PrivateKey)
	p.runAndRecordOutput("repo", "credential", address, "--ssh-key", key).wantExit(exitUsage)
	p.runAndRecordOutput("repo", "credential", address, "--token-file", key).wantExit(exitUsage).wantStderr("an SSH URL requires a private key")
	p.runAndRecordOutput("repo", "credential", address, "--ssh-key", key, "--known-hosts", writeTempFile(t, "")).wantExit(exitUsage).
		wantStderr("contains no host key for "+server.Address, "ssh-keyscan")
	wrongKey := testenv.GitSSH(t, t.TempDir()).HostKeys[0]
	p.runAndRecordOutput("repo", "credential", address, "--ssh-key", key, "--known-hosts", knownHostsFile(wrongKey)).wantExit(exitDone)
	p.waitForState(address, "HostKeyUnknown")
	p.runAndRecordOutput("repo", "credential", address, "--ssh-key", key, "--known-hosts", knownHostsFile(server.HostKeys...)).wantExit(exitDone).
		wantStdout("ssh-key of " + address)
	p.waitForState(address, "ok")
	p.buildAndVerify()
	lines := strings.Split(strings.TrimSpace(credential.PrivateKey), "\n")
	p.wantNoLeaks(credential.PrivateKey, lines[len(lines)/2])
}
