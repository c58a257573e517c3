package registry_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/random"

	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
)

// externalRegistry is an upstream registry that counts requests and can be taken offline.
type externalRegistry struct {
	*registrytest.Registry
	transport *http.Transport
	token     string
	offline   atomic.Bool
	requests  atomic.Int64
}

func newExternalRegistry(t *testing.T) *externalRegistry {
	t.Helper()
	w := &externalRegistry{Registry: registrytest.Start(t)}
	w.transport, w.token = w.Transport(), w.Token("*", "pull")
	t.Cleanup(w.transport.CloseIdleConnections)
	return w
}

func (w *externalRegistry) RoundTrip(r *http.Request) (*http.Response, error) {
	w.requests.Add(1)
	if w.offline.Load() {
		return nil, errors.New("the external registry is offline")
	}
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+w.token)
	return w.transport.RoundTrip(r)
}

// newMeshClient returns a client for the mesh's registry. The client's requests for external images all go to
// w.
func (w *externalRegistry) newMeshClient(t *testing.T, mesh *registrytest.Registry) *registry.Client {
	t.Helper()
	config := mesh.Config()
	config.Outside, config.Attempts = w, 2
	return registrytest.Client(t, config)
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func randomImage(os, architecture string) v1.Image {
	image := must(random.Image(2<<10, 2))
	config := must(image.ConfigFile()).DeepCopy()
	config.OS, config.Architecture = os, architecture
	return must(mutate.ConfigFile(image, config))
}

// randomIndex returns an index with a manifest for each platform and an attestation.
func randomIndex(platforms ...string) v1.ImageIndex {
	index := v1.ImageIndex(empty.Index)
	for _, platform := range append(platforms, "unknown/unknown") {
		os, architecture, _ := strings.Cut(platform, "/")
		index = mutate.AppendManifests(index, mutate.IndexAddendum{
			Add:        randomImage(os, architecture),
			Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: os, Architecture: architecture}},
		})
	}
	return index
}

func writeLayout(t *testing.T, add func(layout.Path) error) string {
	t.Helper()
	dir := t.TempDir()
	if err := add(must(layout.Write(dir, empty.Index))); err != nil {
		t.Fatal(err)
	}
	return dir
}

func (w *externalRegistry) pushIndex(t *testing.T, repository, tag string, index v1.ImageIndex) {
	t.Helper()
	dir := writeLayout(t, func(p layout.Path) error { return p.AppendIndex(index) })
	image, err := w.Client(t).PushImageLayout(t.Context(), repository, dir)
	if err != nil {
		t.Fatal(err)
	}
	w.setTag(t, repository, image.Digest, tag)
}

// setTag sets a tag with raw HTTP requests.
func (w *externalRegistry) setTag(t *testing.T, repository, digest, tag string) {
	t.Helper()
	client, token := newHTTPClient(t, w.Registry), w.Token("*", "pull", "push")
	found := sendRequest(t, client, "GET", w.URL+"/v2/"+repository+"/manifests/"+digest, token, "Accept", documentTypes)
	request := must(http.NewRequestWithContext(t.Context(), http.MethodPut, w.URL+"/v2/"+repository+"/manifests/"+tag,
		bytes.NewReader(must(io.ReadAll(found.Body)))))
	request.Header.Set("Authorization", "Bearer "+token)
	request.Header.Set("Content-Type", found.Header.Get("Content-Type"))
	response := must(client.Do(request))
	_ = response.Body.Close()
	if response.StatusCode != http.StatusCreated {
		t.Fatalf("set tag: status = %s, want 201", response.Status)
	}
}

func TestMirroredImageIsPullableOffline(t *testing.T) {
	t.Parallel()
	registrytest.Each(t, func(t *testing.T, store *registrytest.Registry) {
		upstream, mesh := newExternalRegistry(t), store
		index := randomIndex("linux/amd64", "linux/arm64")
		upstream.pushIndex(t, "library/postgres", "16", index)
		client := upstream.newMeshClient(t, mesh)
		reference := upstream.Address + "/library/postgres:16"
		got, err := client.Mirror(t.Context(), reference, nil, "modules/db/server")
		if err != nil {
			t.Fatal(err)
		}
		digest := must(index.Digest()).String()
		if got.Digest != digest || got.Upstream != digest || got.Carried || !slices.Equal(got.Platforms, []string{"linux/amd64", "linux/arm64"}) {
			t.Errorf("mirrored %+v, want digest %s", got, digest)
		}
		upstream.offline.Store(true)
		pullAndVerifyIndex(t, mesh, "modules/db/server", digest, must(index.RawManifest()), 3)
		if _, err := client.Mirror(t.Context(), reference, nil, "modules/db/again"); err == nil {
			t.Error("test is ineffective: Mirror succeeded with the upstream offline")
		}
	})
}

// documentTypes is the Accept header for manifests. Distribution 2.8 serves an index only if its type is
// listed.
const documentTypes = "application/vnd.oci.image.index.v1+json, application/vnd.oci.image.manifest.v1+json, " +
	"application/vnd.docker.distribution.manifest.v2+json"

// pullAndVerifyIndex downloads an index, its manifests and their blobs with raw HTTP requests, and verifies each digest.
func pullAndVerifyIndex(t *testing.T, mesh *registrytest.Registry, repository, digest string, want []byte, children int) {
	t.Helper()
	client, token := newHTTPClient(t, mesh), mesh.Token(repository, "pull")
	read := func(kind, digest string) []byte {
		response := sendRequest(t, client, "GET", mesh.URL+"/v2/"+repository+"/"+kind+"/"+digest, token, "Accept", documentTypes)
		data := must(io.ReadAll(response.Body))
		if hash, _, err := v1.SHA256(bytes.NewReader(data)); err != nil || response.StatusCode != http.StatusOK || hash.String() != digest {
			t.Fatalf("GET %s/%s: status = %s, want 200 and a matching digest", kind, digest, response.Status)
		}
		return data
	}
	data := read("manifests", digest)
	if want != nil && !bytes.Equal(data, want) {
		t.Error("the mirrored index differs from the original")
	}
	index := must(v1.ParseIndexManifest(bytes.NewReader(data)))
	if len(index.Manifests) != children {
		t.Errorf("index has %d children, want %d", len(index.Manifests), children)
	}
	for _, child := range index.Manifests {
		manifest := must(v1.ParseManifest(bytes.NewReader(read("manifests", child.Digest.String()))))
		for _, layer := range append(manifest.Layers, manifest.Config) {
			read("blobs", layer.Digest.String())
		}
	}
}

func TestMirrorFiltersPlatforms(t *testing.T) {
	t.Parallel()
	registrytest.Each(t, func(t *testing.T, store *registrytest.Registry) {
		upstream, mesh := newExternalRegistry(t), store
		index := randomIndex("linux/amd64", "linux/arm64", "linux/s390x")
		upstream.pushIndex(t, "library/postgres", "16", index)
		client, reference := upstream.newMeshClient(t, mesh), upstream.Address+"/library/postgres:16"
		got, err := client.Mirror(t.Context(), reference, []string{"linux/arm64"}, "modules/db/server")
		if err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(got.Platforms, []string{"linux/arm64"}) || got.Digest == got.Upstream || got.Upstream != must(index.Digest()).String() {
			t.Errorf("Mirror = %+v, want a filtered index with only linux/arm64", got)
		}
		pullAndVerifyIndex(t, mesh, "modules/db/server", got.Digest, nil, 1)
		_, err = client.Mirror(t.Context(), reference, []string{"linux/mips"}, "modules/db/server")
		if err == nil || !strings.Contains(err.Error(), "no platform linux/mips, only linux/amd64, linux/arm64, linux/s390x") {
			t.Errorf("error = %v, want it to list the available platforms", err)
		}
	})
}

func TestMovedTagDoesNotAffectMirroredImage(t *testing.T) {
	t.Parallel()
	registrytest.Each(t, func(t *testing.T, store *registrytest.Registry) {
		upstream, mesh := newExternalRegistry(t), store
		first, second := randomIndex("linux/amd64"), randomIndex("linux/amd64")
		upstream.pushIndex(t, "library/postgres", "16", first)
		client, reference := upstream.newMeshClient(t, mesh), upstream.Address+"/library/postgres:16"
		got, err := client.Mirror(t.Context(), reference, nil, "modules/db/server")
		if err != nil {
			t.Fatal(err)
		}
		upstream.pushIndex(t, "library/postgres", "16", second)
		if now, err := client.ResolveUpstream(t.Context(), reference); err != nil || now != must(second.Digest()).String() {
			t.Errorf("ResolveUpstream = %s, %v, want the second image", now, err)
		}
		if err := client.Resolve(t.Context(), "modules/db/server", got.Digest); err != nil {
			t.Error(err)
		}
		if err := client.Resolve(t.Context(), "modules/db/server", must(second.Digest()).String()); !registry.NotFound(err) {
			t.Errorf("Resolve(second image) error = %v, want not found", err)
		}
		pinned := upstream.Address + "/library/postgres@" + got.Digest
		if again, err := client.Mirror(t.Context(), pinned, nil, "modules/db/pinned"); err != nil || again.Digest != got.Digest {
			t.Errorf("Mirror by digest = %+v, %v, want the first image", again, err)
		}
	})
}

func TestMappedImageTakesPrecedenceOverUpstream(t *testing.T) {
	t.Parallel()
	registrytest.Each(t, func(t *testing.T, store *registrytest.Registry) {
		upstream, mesh := newExternalRegistry(t), store
		client := upstream.newMeshClient(t, mesh)
		image := randomImage("linux", "amd64")
		dir := writeLayout(t, func(p layout.Path) error { return p.AppendImage(image) })
		carried, err := client.PushLayout(t.Context(), dir, "docker.io/library/postgres:15")
		if err != nil {
			t.Fatal(err)
		}
		if carried.Digest != must(image.Digest()).String() || !slices.Equal(carried.Platforms, []string{"linux/amd64"}) {
			t.Errorf("PushLayout = %+v, want the image's digest and linux/amd64", carried)
		}
		for _, spelling := range []string{"docker.io/library/postgres:15", "postgres:15", "docker.io/library/postgres@" + carried.Digest} {
			got, err := client.Mirror(t.Context(), spelling, []string{"linux/amd64"}, "modules/db/server")
			if err != nil {
				t.Fatal(err)
			}
			if got.Digest != carried.Digest || !got.Carried {
				t.Errorf("Mirror(%s) = %+v, want the mapped image", spelling, got)
			}
		}
		if n := upstream.requests.Load(); n != 0 {
			t.Errorf("got %d upstream requests, want 0", n)
		}
		if err := client.Resolve(t.Context(), "modules/db/server", carried.Digest); err != nil {
			t.Error(err)
		}
		if _, err := client.PushLayout(t.Context(), dir, "docker.io/library/postgres@sha256:"+strings.Repeat("0", 64)); !errors.Is(err, registry.ErrDigest) {
			t.Errorf("PushLayout with a wrong digest: error = %v, want ErrDigest", err)
		}
	})
}

func TestRateLimitedUpstreamIsRetried(t *testing.T) {
	t.Parallel()
	upstream, mesh := newExternalRegistry(t), registrytest.Start(t)
	upstream.pushIndex(t, "library/postgres", "16", randomIndex("linux/amd64"))
	f := registrytest.NewFront(t, upstream.Registry)
	var refused atomic.Int64
	f.Spoil = func(n int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
		if n == 1 || n == 3 { // request 1 is the client's initial ping, and request 3 asks for the manifest
			refused.Add(1)
			w.WriteHeader(http.StatusTooManyRequests)
			return
		}
		r.Header.Set("Authorization", "Bearer "+upstream.token)
		pass.ServeHTTP(w, r)
	}
	config := mesh.Config()
	config.Outside = f.Client().Transport
	client := registrytest.Client(t, config)
	reference := strings.TrimPrefix(f.URL, "https://") + "/library/postgres:16"
	if _, err := client.ResolveUpstream(t.Context(), reference); err != nil {
		t.Fatal(err)
	}
	if refused.Load() == 0 {
		t.Error("test is ineffective: no request was rate-limited")
	}
	ctx, cancel := context.WithCancel(t.Context())
	f.Spoil = func(_ int, w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		cancel()
		w.Header().Set("Retry-After", "3600")
		w.WriteHeader(http.StatusTooManyRequests)
	}
	if _, err := client.ResolveUpstream(ctx, reference); httpStatusFromError(err) != http.StatusTooManyRequests && !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled during Retry-After: error = %v, want 429 or context.Canceled", err)
	}
}

func TestUpstreamRetryAfterIsHonoured(t *testing.T) {
	t.Parallel()
	upstream, mesh := newExternalRegistry(t), registrytest.Start(t)
	upstream.pushIndex(t, "library/postgres", "16", randomIndex("linux/amd64"))
	f := registrytest.NewFront(t, upstream.Registry)
	var refusedAt, retriedAt atomic.Int64 // Unix time in nanoseconds
	f.Spoil = func(_ int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
		now := time.Now().UnixNano()
		if strings.Contains(r.URL.Path, "/manifests/") && refusedAt.CompareAndSwap(0, now) {
			w.Header().Set("Retry-After", "1")
			w.WriteHeader(http.StatusTooManyRequests)
			return
		}
		if refusedAt.Load() > 0 {
			retriedAt.CompareAndSwap(0, now)
		}
		r.Header.Set("Authorization", "Bearer "+upstream.token)
		pass.ServeHTTP(w, r)
	}
	config := mesh.Config()
	config.Outside, config.Delay = f.Client().Transport, time.Millisecond
	reference := strings.TrimPrefix(f.URL, "https://") + "/library/postgres:16"
	if _, err := registrytest.Client(t, config).ResolveUpstream(t.Context(), reference); err != nil {
		t.Fatal(err)
	}
	if waited := time.Duration(retriedAt.Load() - refusedAt.Load()); waited < time.Second {
		t.Errorf("retried after %s, want at least 1s", waited)
	}
}

func TestParseReferenceRequiresTagOrDigest(t *testing.T) {
	t.Parallel()
	digest := "sha256:" + strings.Repeat("a", 64)
	for text, want := range map[string]registry.Reference{
		"postgres:16":                         {Host: "docker.io", Path: "library/postgres", Tag: "16"},
		"docker.io/library/postgres:16":       {Host: "docker.io", Path: "library/postgres", Tag: "16"},
		"localhost:5000/a/b:c":                {Host: "localhost:5000", Path: "a/b", Tag: "c"},
		"ghcr.io/a/b@" + digest:               {Host: "ghcr.io", Path: "a/b", Digest: digest},
		"localhost:5000/postgres:1@" + digest: {Host: "localhost:5000", Path: "postgres", Tag: "1", Digest: digest},
	} {
		if got, err := registry.ParseReference(text); err != nil || got != want {
			t.Errorf("ParseReference(%q) = %+v, %v, want %+v", text, got, err, want)
		}
	}
	for _, text := range []string{"postgres", "localhost:5000/postgres", "", "https://docker.io/a:b", "a@sha512:" + strings.Repeat("a", 128), "A:b", "a:b c"} {
		if got, err := registry.ParseReference(text); err == nil {
			t.Errorf("ParseReference(%q) = %+v, want an error", text, got)
		}
	}
	if got := must(registry.ParseReference("localhost:5000/a/b:c")).CarriedRepository(); got != "carried/localhost_5000/a/b" {
		t.Errorf("CarriedRepository = %s, want carried/localhost_5000/a/b", got)
	}
}
