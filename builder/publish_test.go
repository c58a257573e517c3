package builder_test

import (
	"crypto/tls"
	"crypto/x509"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

func currentManifest(r schema.Result) *schema.CurrentManifest {
	return &schema.CurrentManifest{Digest: r.Digest, Tree: r.Tree, Recipe: r.Manifest.Recipe}
}

func TestRebuildOfSameSourceIsUnchanged(t *testing.T) {
	t.Parallel()
	reg := registrytest.Start(t)
	r := newTestRig(t, "one", reg)
	repo := testenv.Git(t)
	writeSiteModule(repo, "modules/a", "a")
	repo.Commit("a module")
	url := repo.URL()
	job := schema.Job{Repository: url, Path: "modules/a"}
	first := r.mustBuild(job)
	if again := r.mustBuild(job); again.Digest != first.Digest {
		t.Errorf("digest of a rebuild without Current = %s, want %s", again.Digest, first.Digest)
	}
	before := snapshotDir(t, reg.Dir)

	job.Current = currentManifest(first)
	for _, change := range []string{"", "elsewhere"} {
		if change != "" {
			repo.Write(change, change)
			repo.Commit(change)
		}
		result := r.build(job)
		if result.Outcome != schema.OutcomeUnchanged || result.Digest != first.Digest || result.Manifest.Source.Commit != first.Commit {
			t.Errorf("outcome = %s (%+v), manifest = %s; want unchanged with the first manifest", result.Outcome, result.Error, result.Digest)
		}
		if result.Commit != strings.TrimSpace(repo.Run("rev-parse", "HEAD")) {
			t.Errorf("commit = %s, want HEAD", result.Commit)
		}
	}
	if !maps.Equal(before, snapshotDir(t, reg.Dir)) {
		t.Error("an unchanged build wrote to the registry")
	}

	repo.Write("modules/a/site/index.html", "changed")
	repo.Commit("a change")
	if second := r.mustBuild(job); second.Digest == first.Digest {
		t.Error("changed source produced the same manifest")
	}
	// A module whose content is missing from the registry must be rebuilt, even if its inputs are unchanged.
	last := r.mustBuild(job)
	job.Current = &schema.CurrentManifest{Digest: "sha256:" + strings.Repeat("0", 64), Tree: last.Tree, Recipe: first.Manifest.Recipe}
	r.mustBuild(job)
	job.Current = currentManifest(last)
	reg.Lose(t, last.Manifest.Artifacts["site"].Digest)
	r.mustBuild(job)
	if lacks, err := reg.Client(t).MissingContent(t.Context(), "modules/a", last.Digest); err != nil || len(lacks) > 0 {
		t.Errorf("after the rebuild, the registry still lacks %v: %v", lacks, err)
	}
}

// The controller accepts a manifest only if it names the same repository and path as the build job. A module
// that moves must therefore be rebuilt, even if its files are unchanged.
func TestMovedModuleIsRebuilt(t *testing.T) {
	t.Parallel()
	r := newTestRig(t, "one", registrytest.Start(t))
	repo := testenv.Git(t)
	writeSiteModule(repo, "a", "a")
	writeSiteModule(repo, "b", "a")
	repo.Commit("the module twice")
	first := r.mustBuild(schema.Job{Repository: repo.URL(), Path: "a"})
	moved := repo.URLWithMiddleware(func(w http.ResponseWriter, _ *http.Request) http.ResponseWriter { return w })
	for _, job := range []schema.Job{{Repository: moved, Path: "a"}, {Repository: repo.URL(), Path: "b"}} {
		job.Current = currentManifest(first)
		if source := r.mustBuild(job).Manifest.Source; source.Repository != job.Repository || source.Path != job.Path {
			t.Errorf("job source is %s %s, but manifest source is %s %s", job.Repository, job.Path, source.Repository, source.Path)
		}
	}
}

func TestOtherRecipeIsRefused(t *testing.T) {
	t.Parallel()
	r := newTestRig(t, "one", registrytest.Start(t))
	repo := testenv.Git(t)
	writeSiteModule(repo, ".", "a")
	repo.Commit("a module")
	url := repo.URL()
	built := r.mustBuild(schema.Job{Repository: url, Recipe: builder.RecipeVersion})
	r.mustBuild(schema.Job{Repository: url, Recipe: built.Manifest.Recipe})
	for _, other := range []string{"0", "sha256:" + strings.Repeat("0", 64)} {
		r.mustFail(schema.Job{Repository: url, Recipe: other}, schema.OutcomeRefused, builder.ReasonOtherRecipe)
	}
}

func TestFailedBuildPublishesNothing(t *testing.T) {
	t.Parallel()
	reg := registrytest.Start(t)
	r := newTestRig(t, "one", reg).withBuildKit()
	pushTinyImage(t, r.client)
	repo := testenv.Git(t)
	commitAllArtifactKinds(repo)
	// Break the image, which is built last, so that the build fails after the other three artifacts have
	// succeeded.
	repo.Write("modules/all/image/Dockerfile", "FROM docker.io/library/tiny:1.0\nCOPY none /none\n")
	repo.Commit("the last artifact fails")
	before := snapshotDir(t, reg.Dir)
	result := r.mustFail(schema.Job{Repository: repo.URL(), Path: "modules/all"}, schema.OutcomeFailed, builder.ReasonImage)
	if n := strings.Count(result.Log, "\nbuilt sha256:"); n != 3 {
		t.Fatalf("built %d artifacts before failing, want 3:\n%s", n, result.Log)
	}
	if !maps.Equal(before, snapshotDir(t, reg.Dir)) {
		t.Error("the registry changed")
	}
	if left := listBuildDirs(t, r); len(left) > 0 {
		t.Errorf("left over: %q", left)
	}
}

func TestSoakPublishIsAtomicUnderRequestFailures(t *testing.T) {
	t.Parallel()
	reg := registrytest.Start(t)
	repo := testenv.Git(t)
	repo.Write("module.json", `{"name": "all",
  "artifacts": {"site": {"kind": "archive", "path": "site"}, "tiny": {"kind": "upstream", "reference": "docker.io/library/tiny:1.0"}},
  "resources": [{"id": "tiny", "type": "container", "artifact": "tiny"}]}`)
	repo.Write("site/x", "x")
	repo.Commit("two artifacts")
	url := repo.URL()
	direct := reg.Client(t)
	pushTinyImage(t, direct)
	front := newRegistryProxy(t, reg)
	r := newTestRig(t, "one", reg)
	r.Registry = front.client

	failures := 0
	for n := int64(1); ; n += testenv.Scale[int64](3, 1) {
		// Remove the module from the registry, then fail the nth request of the publish phase.
		if err := os.RemoveAll(filepath.Join(reg.Dir, "docker/registry/v2/repositories/modules")); err != nil {
			t.Fatal(err)
		}
		front.countdown.Store(1 << 40)
		r.OnPhase = func(p schema.Phase) {
			if p == schema.PhasePublish {
				front.countdown.Store(n)
			}
		}
		result := r.build(schema.Job{Repository: url})
		done := front.countdown.Load() > 0 // publishing took fewer than n requests, so no fault was injected
		front.countdown.Store(1 << 40)
		checkManifestsComplete(t, reg, direct)
		if done {
			break
		}
		if result.Outcome == schema.OutcomeBuilt {
			continue // the registry client recovered from the injected failure
		}
		failures++
		if result.Outcome != schema.OutcomeFailed || result.Error.Reason != builder.ReasonPublish {
			t.Fatalf("failing request %d: outcome = %s (%+v), want PublishFailed", n, result.Outcome, result.Error)
		}
		r.OnPhase = nil
		r.mustBuild(schema.Job{Repository: url}) // a retry succeeds despite the partial upload
		checkManifestsComplete(t, reg, direct)
	}
	if failures < 8 {
		t.Errorf("only %d injected faults failed the build, want at least 8", failures)
	}
}

// checkManifestsComplete fails the test if a published manifest refers to missing content.
func checkManifestsComplete(t *testing.T, reg *registrytest.Registry, client *registry.Client) {
	t.Helper()
	tags, err := filepath.Glob(filepath.Join(reg.Dir, "docker/registry/v2/repositories/modules/all/_manifests/tags/m-*"))
	if err != nil {
		t.Fatal(err)
	}
	for _, tag := range tags {
		digest := "sha256:" + strings.TrimPrefix(filepath.Base(tag), "m-")
		if _, _, err := client.Attachment(t.Context(), "modules/all", digest); err == nil {
			continue // this is a complete SBOM or provenance attachment, not a module manifest
		}
		manifest, err := client.Manifest(t.Context(), "all", digest)
		if err != nil {
			t.Errorf("tagged manifest: %v", err)
			continue
		}
		if ok, err := client.HasBlob(t.Context(), "modules/all", manifest.Artifacts["site"].Digest); err != nil || !ok {
			t.Errorf("archive of a manifest is missing: %v", err)
		}
		if err := client.Resolve(t.Context(), "modules/all/tiny", manifest.Artifacts["tiny"].Digest); err != nil {
			t.Errorf("image of a manifest is missing: %v", err)
		}
		if listed, err := client.Referrers(t.Context(), "modules/all", digest); err != nil || len(listed) == 0 {
			t.Errorf("a manifest resolves without its provenance: %v, %v", listed, err)
		}
	}
}

// registryProxy injects faults between a client and a registry. Each request decrements the countdown field,
// and the request that brings it to 0 gets status 500. The optional intercept callback may handle any other
// request.
type registryProxy struct {
	countdown atomic.Int64
	intercept func(http.ResponseWriter, *http.Request) bool
	client    *registry.Client
}

func newRegistryProxy(t *testing.T, reg *registrytest.Registry) *registryProxy {
	t.Helper()
	f := &registryProxy{}
	target, err := url.Parse(reg.URL)
	if err != nil {
		t.Fatal(err)
	}
	transport := registryTransport(t, reg)
	proxy := &httputil.ReverseProxy{Transport: transport, Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(target)
		r.Out.Host = r.In.Host
	}}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if f.countdown.Add(-1) == 0 {
			http.Error(w, "injected failure", http.StatusInternalServerError)
			return
		}
		if f.intercept != nil && f.intercept(w, req) {
			return
		}
		proxy.ServeHTTP(w, req)
	}))
	ca, err := pki.NewCA("front")
	if err != nil {
		t.Fatal(err)
	}
	certificate, key, err := ca.Issue("front", []string{"127.0.0.1"})
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.X509KeyPair(certificate, key)
	if err != nil {
		t.Fatal(err)
	}
	server.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}
	server.StartTLS()
	t.Cleanup(server.Close)
	config := reg.Config()
	config.URL, config.Fingerprint, config.Attempts = server.URL, pki.Fingerprint(ca.Cert), 1
	f.client = registrytest.Client(t, config)
	return f
}

// registryTransport returns a transport that trusts the registry's CA.
func registryTransport(t *testing.T, reg *registrytest.Registry) http.RoundTripper {
	t.Helper()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(reg.CA))
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}}
	t.Cleanup(transport.CloseIdleConnections)
	return transport
}
