package main

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// builderSecret decrypts a secret that `mesh builder issue` sealed to a node.
func (m *mesh) builderSecret(n *reconciletest.Machine, name string) []byte {
	m.t.Helper()
	var sealed schema.Sealed
	m.Pool.QueryRow(m.t.Context(), `SELECT recipient, info, sealed FROM mesh.secrets WHERE node = $1 AND module = 'builder' AND name = $2`, n.Name, name).
		Scan(&sealed.Recipient, &sealed.Info, &sealed.Data)
	value, err := pki.Open(n.Sealing, sealed)
	if err != nil {
		m.t.Fatal(err)
	}
	return value
}

// connectUpToDateBuilder connects a fake builder. Call the returned function to request a build and see what the builder
// receives: the job, plus its decrypted registry logins and build secrets.
func (m *mesh) connectUpToDateBuilder(node string) func(api.BuildRequestIn) (schema.Job, schema.BuildAccess) {
	t, n := m.t, m.Join(node)
	m.run("builder", "issue", "--node", node).wantExit(exitDone)
	var account schema.Credential
	json.Unmarshal(m.builderSecret(n, "broker"), &account)
	conn := bus.Dial(t.Context(), bus.Config{URL: account.URL, Fingerprints: []string{m.Broker.Fingerprint},
		Name: bus.WithProtocol(node)})
	bodies := make(chan []byte, 8)
	var consuming sync.WaitGroup
	consuming.Go(func() {
		conn.Consume(t.Context(), bus.Builds, 1, func(_ context.Context, d bus.Delivery) error { bodies <- d.Body; return nil })
	})
	t.Cleanup(func() { conn.Close(); consuming.Wait() })
	return func(in api.BuildRequestIn) (_ schema.Job, access schema.BuildAccess) {
		t.Helper()
		reconciletest.Do(m.Mesh, api.BuildRequest, in)
		reconciletest.Until(t, "the job arrives", func() bool { return len(bodies) > 0 })
		job, err := schema.ParseJob("job", <-bodies)
		if err != nil {
			t.Fatal(err)
		}
		if job.Access != nil {
			plaintext, err := pki.OpenRepository(m.builderSecret(n, "key"), pki.BuildAccess, job.Repository, job.Access[node])
			if err != nil {
				t.Fatal(err)
			}
			json.Unmarshal(plaintext, &access)
		}
		return *job, access
	}
}

func TestLongLoginsAndBuildSecretsReachABuilderAddedLater(t *testing.T) {
	m := newMesh(t)
	m.Source("web", "1")
	m.Hold(builtResult("web", "1", nil))
	give := func(args ...string) result { return m.runWithInput(t.Context(), "canary\n", nil, args...) }
	give("registry", "login", "Index.Docker.io", "--user", "ci").wantExit(exitDone).wantStdout("for docker.io")
	give("registry", "login", "https://ci:canary@hub.test", "--user", "ci").wantStderr("HOST:PORT")
	give("repo", "secret", "set", repository, "npmrc").wantExit(exitDone)
	give("repo", "secret", "set", repository, "revoked").wantExit(exitDone)
	give("repo", "secret", "set", repository, "../name").wantStderr("letters, digits")
	give("repo", "secret", "set", repository+"x", "npmrc").wantStderr("is not watched")
	m.run("repo", "secret", "rm", repository, "revoked").wantExit(exitDone)
	m.run("repo", "secret", "ls", repository).wantStdout("npmrc", "anna")
	m.run("registry", "mirror", "docker.io", "https://mirror.test").wantStderr("without a scheme")
	m.run("registry", "mirror", "docker.io", "mirror.test/hub").wantExit(exitDone)
	m.run("registry", "hosts").wantStdout("docker.io", "ci", "mirror.test/hub")

	request := m.connectUpToDateBuilder("n1")
	want := schema.BuildAccess{
		Registries: map[string]schema.RegistryLogin{"docker.io": {User: "ci", Password: "canary"}},
		Mirrors:    map[string]string{"docker.io": "mirror.test/hub"}, Secrets: map[string][]byte{"npmrc": []byte("canary\n")},
	}
	if job, got := request(api.BuildRequestIn{Modules: []string{"web"}, NoCache: true}); !reflect.DeepEqual(got, want) ||
		!job.NoCache || job.Current != nil {
		t.Errorf("job = %+v with %+v, want an uncached build with %+v", job, got, want)
	}
	want.Secrets = nil
	if _, got := request(api.BuildRequestIn{Repository: "https://git.test/other.git"}); !reflect.DeepEqual(got, want) {
		t.Errorf("access of another repository = %+v, want %+v", got, want)
	}
	var leaks []string // the secrets must not appear as text, base64 or hex
	err := m.Pool.QueryRow(t.Context(), `
SELECT array_agg(tablename::text) FROM pg_tables
WHERE CASE WHEN schemaname = 'mesh'
  THEN query_to_xml(format('SELECT t::text FROM mesh.%I t', tablename), true, false, '')::text ~ 'canary|Y2FuYXJ5|63616e617279' END`).Scan(&leaks)
	if err != nil || len(leaks) > 0 {
		t.Errorf("tables with a secret value = %v, %v, want none", leaks, err)
	}

	m.run("registry", "logout", "docker.io").wantExit(exitDone)
	m.run("registry", "mirror", "docker.io", "--remove").wantExit(exitDone)
	m.run("repo", "rm", repository, "-y").wantExit(exitDone)
	reconciletest.Do(m.Mesh, api.RepositoryAdd, api.RepositoryAddIn{URL: repository})
	m.Hold(builtResult("builder", "1", nil))
	m.run("assign", "builder", "--node", "n1").wantExit(exitDone)
	m.Join("n2")
	want = schema.BuildAccess{Nodes: []string{m.Node("n2").Address}}
	if _, got := request(api.BuildRequestIn{Repository: repository}); !reflect.DeepEqual(got, want) {
		t.Errorf("access after revoking = %+v, want %+v", got, want)
	}
}

func TestBuildNamesTheUpgradeOfAnOutdatedBuilder(t *testing.T) {
	m := newMesh(t)
	m.Source("web", "1")
	m.OutdatedBuilder("n1", func(w reconciletest.Work) *schema.Result { return new(builtResult(w.Module, "1", nil)) })
	m.run("build", "web").wantExit(exitFailed).wantStdout("BuilderOutdated", "the builder on n1 is of another release").
		wantStderr("mesh build builder && mesh assign builder --node n1 --latest && mesh deploy builder --no-build")
}

func TestUpstreamCheckUsesTheLogin(t *testing.T) {
	outside := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
		if _, password, _ := r.BasicAuth(); password != "token" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		w.Header().Set("Docker-Content-Digest", digest("moved"))
		w.Write([]byte("moved"))
	}))
	defer outside.Close()
	host, store := strings.TrimPrefix(outside.URL, "http://"), registrytest.Start(t)
	m := newMesh(t, func(c *reconcile.Config) { c.RegistryKey, c.UpstreamInterval = store.Key, time.Second })
	m.Uses(reconcile.Registry{URL: store.URL, CA: store.CA, Fingerprint: store.Fingerprint})
	m.runWithInput(t.Context(), "token", nil, "registry", "login", host, "--user", "ci").wantExit(exitDone)
	m.Source("web", "1")
	m.Hold(builtResult("web", "1", func(manifest *schema.Manifest) {
		server := manifest.Artifacts["server"]
		server.Kind, server.Upstream = schema.KindUpstream, &schema.BuiltUpstream{Reference: host + "/private:1", Digest: server.Digest}
		manifest.Artifacts["server"] = server
	}))
	reconciletest.Until(t, "the moved tag is noticed", func() bool { return strings.Contains(m.run("behind", "-o", "json").stdout, "UpstreamMoved") })
}

func TestVerifyReportsANetworkedDifferenceAndSucceeds(t *testing.T) {
	m := newMesh(t)
	m.Source("web", "1")
	m.startFakeBuilder("n1", func(module string) schema.Result {
		result := builtResult(module, "1", nil)
		result.Reproducible = map[string]schema.Reproduction{"server": {Difference: schema.DifferenceNetwork + "layer 2"}}
		return result
	})
	m.run("build", "web", "--verify").wantExit(exitDone).wantStdout("possibly because the build has network access: layer 2")
}

func TestLongImageBuildGetsTheConfigsNamesWithoutValues(t *testing.T) {
	m := newMesh(t)
	m.Source("web", "1")
	m.Hold(builtResult("web", "1", nil))
	const module = `{"name": "web", "artifacts": {"server": {"kind": "image", "dockerfile": "Dockerfile"}}}`
	if _, err := m.Pool.Exec(t.Context(), `UPDATE catalogue.sources SET document = $1 WHERE module = 'web'`, []byte(module)); err != nil {
		t.Fatal(err)
	}
	m.run("config", "set", "web", "API_BASE=canary").wantExit(exitDone)
	_, got := m.connectUpToDateBuilder("n1")(api.BuildRequestIn{Modules: []string{"web"}, NoCache: true})
	if want := (schema.BuildAccess{ConfigNames: []string{"API_BASE"}}); !reflect.DeepEqual(got, want) {
		t.Errorf("access = %+v, want %+v", got, want)
	}
}
