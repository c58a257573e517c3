package registry_test

import (
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/layout"

	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// fakeUpstream stands in for every external registry, such as Docker Hub, and counts the requests.
type fakeUpstream struct {
	*externalRegistry
	digest string                  // digest of library/postgres:16
	refuse func(*http.Request) int // returns the HTTP status with which to fail a request, or 0 to serve it

	mu     sync.Mutex
	counts map[string]int // request counts, keyed by "HOST METHOD manifests" or "HOST METHOD blobs"
}

func newFakeUpstream(t *testing.T, mesh *registrytest.Registry) (*fakeUpstream, *registry.Client) {
	t.Helper()
	index := randomIndex("linux/amd64", "linux/arm64", "windows/amd64")
	h := &fakeUpstream{
		externalRegistry: newExternalRegistry(t), digest: must(index.Digest()).String(),
		counts: map[string]int{}, refuse: func(*http.Request) int { return 0 },
	}
	h.pushIndex(t, "library/postgres", "16", index)
	config := mesh.Config()
	config.Outside, config.Attempts = h, 1
	return h, registrytest.Client(t, config)
}

func (h *fakeUpstream) RoundTrip(r *http.Request) (*http.Response, error) {
	if status := h.refuse(r); status != 0 {
		return &http.Response{StatusCode: status, Request: r, Body: http.NoBody, Header: http.Header{"Www-Authenticate": {`Basic realm="hub"`}}}, nil
	}
	h.mu.Lock()
	if parts := strings.Split(r.URL.Path, "/"); len(parts) > 3 {
		h.counts[r.URL.Host+" "+r.Method+" "+parts[len(parts)-2]]++
	}
	h.mu.Unlock()
	r = r.Clone(r.Context())
	r.URL.Scheme, r.URL.Host, r.URL.Path = "https", h.Address, strings.Replace(r.URL.Path, "/v2/prefix/", "/v2/", 1)
	return h.externalRegistry.RoundTrip(r)
}

// assertRequestCounts checks how many requests of each kind a registry host received since the previous
// check.
func (h *fakeUpstream) assertRequestCounts(t *testing.T, host string, heads, manifests, blobs int) {
	t.Helper()
	want := map[string]int{host + " HEAD manifests": heads, host + " GET manifests": manifests, host + " GET blobs": blobs}
	maps.DeleteFunc(want, func(_ string, n int) bool { return n == 0 })
	if !maps.Equal(h.counts, want) {
		t.Errorf("requests = %v, want %v", h.counts, want)
	}
	clear(h.counts)
}

const hubImage = "hub.test/library/postgres:16"

var onlyAMD64 = []string{"linux/amd64"}

func TestUpstreamImageIsPulledOnceForNodePlatforms(t *testing.T) {
	t.Parallel()
	registrytest.Each(t, func(t *testing.T, mesh *registrytest.Registry) {
		h, client := newFakeUpstream(t, mesh)
		build := func() context.Context {
			return registry.WithUpstream(t.Context(), registry.UpstreamOptions{Platforms: []string{"linux/amd64", "linux/riscv64"}})
		}
		must(client.ResolveUpstream(build(), hubImage))
		h.assertRequestCounts(t, "hub.test", 1, 0, 0)

		ctx := build()
		inspected := must(client.Inspect(ctx, hubImage, nil))
		first := must(client.Mirror(ctx, hubImage+"@"+inspected.Upstream, nil, "modules/db/server"))
		if first.Digest != inspected.Digest || !slices.Equal(first.Platforms, onlyAMD64) {
			t.Errorf("mirrored %+v, inspected %+v, want one image for %v", first, inspected, onlyAMD64)
		}
		h.assertRequestCounts(t, "hub.test", 1, 2, 3)

		if again := must(client.Mirror(build(), hubImage, nil, "modules/db/again")); again.Digest != first.Digest {
			t.Errorf("second digest = %s, want %s", again.Digest, first.Digest)
		}
		h.assertRequestCounts(t, "hub.test", 1, 0, 0)

		base := must(client.KeepBase(build(), hubImage, []string{"linux/arm64/v8"}))
		h.assertRequestCounts(t, "hub.test", 1, 1, 3)
		pullAndVerifyIndex(t, mesh, base.Repository, base.Digest, nil, 1)

		h.offline.Store(true)
		if pinned := must(client.KeepBase(build(), hubImage+"@"+h.digest, []string{"linux/arm64"})); pinned != base || base.Upstream != h.digest {
			t.Errorf("base by digest = %+v, by tag = %+v, want both of %s", pinned, base, h.digest)
		}
	})
}

func TestReplicateCopiesCachedBaseImages(t *testing.T) {
	t.Parallel()
	_, client := newFakeUpstream(t, registrytest.Start(t))
	base := must(client.KeepBase(t.Context(), hubImage, onlyAMD64))
	h, other := newFakeUpstream(t, registrytest.Start(t))
	if copied := must(client.Replicate(t.Context(), other, registry.ReplicationOptions{})); len(copied.Missing) > 0 {
		t.Errorf("missing = %v, want none", copied.Missing)
	}
	must(other.KeepBase(t.Context(), hubImage+"@"+base.Upstream, onlyAMD64))
	h.assertRequestCounts(t, "hub.test", 0, 0, 0)
}

func TestTagResolvesWhereHEADIsRefused(t *testing.T) {
	t.Parallel()
	h, client := newFakeUpstream(t, registrytest.Start(t))
	for _, status := range []int{http.StatusMethodNotAllowed, http.StatusOK /* without a digest */} {
		h.refuse = func(r *http.Request) int { return map[string]int{http.MethodHead: status}[r.Method] }
		if got, err := client.ResolveUpstream(t.Context(), hubImage); err != nil || got != h.digest {
			t.Errorf("HEAD returns %d: digest = %s, %v, want %s", status, got, err, h.digest)
		}
	}
}

func TestLoginIsSentOnlyToItsHostOverTLS(t *testing.T) {
	t.Parallel()
	h, client := newFakeUpstream(t, registrytest.Start(t))
	h.refuse = func(r *http.Request) int {
		if r.URL.Host == "10.0.0.1" && r.URL.Scheme == "https" {
			return http.StatusBadGateway
		}
		if user, password, _ := r.BasicAuth(); user != "ci" || password != "canary" {
			return http.StatusUnauthorized
		}
		return 0
	}
	for _, c := range []struct{ host, password, image, want string }{
		{"hub.test", "canary", hubImage, ""},
		{"docker.io", "canary", "postgres:16", ""},
		{"other.test", "canary", hubImage, "if the image is private, run: mesh registry login hub.test"},
		{"hub.test", "old canary", hubImage, "the stored login was refused"},
		{"10.0.0.1", "canary", "10.0.0.1/library/postgres:16", "without TLS"},
	} {
		access := schema.BuildAccess{Registries: map[string]schema.RegistryLogin{c.host: {User: "ci", Password: c.password}}}
		_, err := client.KeepBase(registry.WithUpstream(t.Context(), registry.UpstreamOptions{Access: access}), c.image, onlyAMD64)
		if (err == nil) != (c.want == "") || (err != nil && (!strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "canary"))) {
			t.Errorf("%s with a login for %s: error = %v, want %q", c.image, c.host, err, c.want)
		}
	}
}

func TestRateLimitAdvisesALogin(t *testing.T) {
	t.Parallel()
	h, client := newFakeUpstream(t, registrytest.Start(t))
	h.refuse = func(*http.Request) int { return http.StatusTooManyRequests }
	const want = "mesh registry login hub.test"
	if _, err := client.KeepBase(t.Context(), hubImage, onlyAMD64); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("error = %v, want it to advise %s", err, want)
	}
}

func TestMirrorIsTriedBeforeItsRegistry(t *testing.T) {
	t.Parallel()
	h, client := newFakeUpstream(t, registrytest.Start(t))
	var log string
	ctx := registry.WithUpstream(t.Context(), registry.UpstreamOptions{
		Access: schema.BuildAccess{Mirrors: map[string]string{"hub.test": "mirror.test/prefix"}}, Note: func(line string) { log += line },
	})
	must(client.KeepBase(ctx, hubImage, onlyAMD64))
	h.assertRequestCounts(t, "mirror.test", 1, 2, 3)
	h.refuse = func(r *http.Request) int { return map[string]int{"mirror.test": http.StatusBadGateway}[r.URL.Host] }
	must(client.ResolveUpstream(ctx, hubImage))
	h.assertRequestCounts(t, "hub.test", 1, 0, 0)
	if want := "mirror mirror.test failed"; !strings.Contains(log, want) {
		t.Errorf("log = %q, want %q", log, want)
	}
}

func TestLocalImageOverridesPublicNameWhileMapped(t *testing.T) {
	t.Parallel()
	h, client := newFakeUpstream(t, registrytest.Start(t))
	const local = registry.LocalHost + "/postgres:16"
	var log []string
	ctx := registry.WithUpstream(t.Context(), registry.UpstreamOptions{Note: func(line string) { log = append(log, line) }})
	if _, err := client.ResolveUpstream(ctx, local); !registry.NotFound(err) || must(client.Alias(ctx, local, hubImage)) {
		t.Errorf("missing local image: error = %v, want not found and no alias", err)
	}
	image := must(client.PushLayout(ctx, writeLayout(t, func(p layout.Path) error { return p.AppendImage(randomImage("linux", "amd64")) }), local))
	must(client.Alias(ctx, local, hubImage))
	for _, name := range []string{local, hubImage, hubImage} {
		if base := must(client.KeepBase(ctx, name, onlyAMD64)); base.Digest != image.Digest || !base.Mapped {
			t.Errorf("%s = %+v, want mapped to %s", name, base, image.Digest)
		}
	}
	h.assertRequestCounts(t, "hub.test", 0, 0, 0)
	if len(log) != 1 || !strings.Contains(log[0], "mesh registry unmap "+hubImage) {
		t.Errorf("log = %q, want one line about the public name", log)
	}
	must(client.Unmap(ctx, must(registry.ParseMappingName(hubImage))))
	if got := must(client.ResolveUpstream(ctx, hubImage)); got != h.digest {
		t.Errorf("digest after unmapping = %s, want the public %s", got, h.digest)
	}
	if got, want := must(client.Mappings(ctx)), []registry.Mapping{{Name: local, Digest: image.Digest}}; !slices.Equal(got, want) {
		t.Errorf("mappings = %v, want %v", got, want)
	}
}

func TestPushChunkVerifiesDigestAndSession(t *testing.T) {
	t.Parallel()
	registrytest.Each(t, func(t *testing.T, store *registrytest.Registry) {
		client, digest := store.Client(t), schema.Digest([]byte("abcd"))
		push := func(repository, end string) error {
			session, first := client.PushChunk(t.Context(), "modules/db", digest, "", []byte("ab"), false)
			_, second := client.PushChunk(t.Context(), repository, digest, session, []byte(end), true)
			return errors.Join(first, second)
		}
		if push("modules/db", "xx") == nil || push("modules/web", "cd") == nil {
			t.Error("wrong content or another repository's session was accepted")
		}
		if err := push("modules/db", "cd"); err != nil {
			t.Fatal(err)
		}
		body, _, err := client.Blob(t.Context(), "modules/db", digest)
		if got := string(must(io.ReadAll(must(body, err)))); got != "abcd" {
			t.Errorf("blob = %q, want abcd", got)
		}
		body.Close()
	})
}
