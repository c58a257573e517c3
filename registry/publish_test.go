package registry_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/random"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// builtModule is an unpublished module with an archive, a bundle and an image.
type builtModule struct {
	manifest schema.Manifest
	layers   []registry.Layer
	image    v1.Image
}

func newBuiltModule(t *testing.T) builtModule {
	t.Helper()
	image, err := random.Image(1<<10, 2)
	if err != nil {
		t.Fatal(err)
	}
	digest, err := image.Digest()
	if err != nil {
		t.Fatal(err)
	}
	size, err := image.Size()
	if err != nil {
		t.Fatal(err)
	}
	b := builtModule{image: image, layers: []registry.Layer{newLayer("site", "the site's tar"), newLayer("program", "the program's tar")}}
	b.manifest = schema.Manifest{
		Schema: schema.Version, Module: "web", Recipe: schema.Digest([]byte("recipe")),
		Source: schema.Source{
			Repository: "https://example.org/mesh.git", Path: "modules/web", Ref: "refs/heads/main",
			Commit: strings.Repeat("a", 40), Tree: strings.Repeat("b", 40),
		},
		Artifacts: map[string]schema.Built{
			"site":    {Kind: schema.KindArchive, Digest: b.layers[0].Digest, Size: b.layers[0].Size, MediaType: schema.MediaTypeTar},
			"program": {Kind: schema.KindBundle, Digest: b.layers[1].Digest, Size: b.layers[1].Size, MediaType: schema.MediaTypeTar},
			"server":  {Kind: schema.KindImage, Digest: digest.String(), Size: size, MediaType: "application/vnd.oci.image.manifest.v1+json"},
		},
	}
	return b
}

func newLayer(artifact, text string) registry.Layer {
	return registry.Layer{
		Artifact: artifact, Digest: schema.Digest([]byte(text)), Size: int64(len(text)), MediaType: schema.MediaTypeTar,
		Open: func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(text)), nil },
	}
}

// publish pushes the image and then the manifest, as a builder does.
func (b builtModule) publish(ctx context.Context, client *registry.Client) (string, error) {
	if _, err := client.PushImage(ctx, registry.ImageRepository("web", "server"), b.image); err != nil {
		return "", err
	}
	return client.PublishManifest(ctx, b.manifest, b.layers, nil)
}

func TestPublishManifestRoundTrip(t *testing.T) {
	t.Parallel()
	registrytest.Each(t, func(t *testing.T, store *registrytest.Registry) {
		client := store.Client(t)
		b := newBuiltModule(t)
		digest, err := b.publish(t.Context(), client)
		if err != nil {
			t.Fatal(err)
		}
		again, err := b.publish(t.Context(), client)
		if err != nil || again != digest {
			t.Errorf("published again: digest %s, error %v; want %s", again, err, digest)
		}
		got, err := client.Manifest(t.Context(), "web", digest)
		if err != nil {
			t.Fatal(err)
		}
		want, _ := schema.Canonical(b.manifest)
		have, _ := schema.Canonical(got)
		if !bytes.Equal(want, have) {
			t.Errorf("manifest does not round-trip\nwant %s\ngot  %s", want, have)
		}
		if _, err := client.Manifest(t.Context(), "db", digest); !registry.NotFound(err) {
			t.Errorf("Manifest under another module: error = %v, want not found", err)
		}
	})
}

func TestPublishRejectsMissingArtifacts(t *testing.T) {
	t.Parallel()
	registrytest.Each(t, func(t *testing.T, store *registrytest.Registry) {
		client := store.Client(t)
		b := newBuiltModule(t)
		if _, err := client.PublishManifest(t.Context(), b.manifest, b.layers, nil); !registry.NotFound(err) {
			t.Errorf("missing image: error = %v, want not found", err)
		}
		if _, err := client.PushImage(t.Context(), "modules/web/server", b.image); err != nil {
			t.Fatal(err)
		}
		if _, err := client.PublishManifest(t.Context(), b.manifest, b.layers[:1], nil); err == nil ||
			!strings.Contains(err.Error(), `artifact "program" has no layer`) {
			t.Errorf("missing layer: error = %v, want it to mention the artifact", err)
		}
		wrong := append([]registry.Layer{newLayer("site", "something else")}, b.layers[1:]...)
		if _, err := client.PublishManifest(t.Context(), b.manifest, wrong, nil); err == nil || !strings.Contains(err.Error(), `layer "site"`) {
			t.Errorf("wrong layer: error = %v, want it to mention the layer", err)
		}
		if n := checkIntegrity(t, store); n != 0 {
			t.Errorf("got %d modules, want 0", n)
		}
	})
}

func TestImagesAndArchivesAreFetchedByDigest(t *testing.T) {
	t.Parallel()
	registrytest.Each(t, func(t *testing.T, store *registrytest.Registry) {
		b := newBuiltModule(t)
		if _, err := b.publish(t.Context(), store.Client(t)); err != nil {
			t.Fatal(err)
		}
		client, token := newHTTPClient(t, store), store.Token("modules/*", registry.ActionPull)
		for path, digest := range map[string]string{
			"/v2/modules/web/blobs/":            b.manifest.Artifacts["site"].Digest,
			"/v2/modules/web/server/manifests/": b.manifest.Artifacts["server"].Digest,
		} {
			response := sendRequest(t, client, "GET", store.URL+path+digest, token, "Accept", documentTypes)
			data, err := io.ReadAll(response.Body)
			if err != nil || response.StatusCode != http.StatusOK {
				t.Fatalf("%s%s: %s, %v", path, digest, response.Status, err)
			}
			if sum := sha256.Sum256(data); "sha256:"+hex.EncodeToString(sum[:]) != digest {
				t.Errorf("%s%s: content does not match the digest", path, digest)
			}
		}
	})
}

func TestWrongDigestsAreRefused(t *testing.T) {
	t.Parallel()
	registrytest.Each(t, func(t *testing.T, store *registrytest.Registry) {
		client := store.Client(t)
		right := schema.Digest([]byte("right"))
		push := func(text string) error {
			return client.PushBlob(t.Context(), "modules/web", right, int64(len(text)), func() (io.ReadCloser, error) {
				return io.NopCloser(strings.NewReader(text)), nil
			})
		}
		var status *registry.StatusError
		if err := push("wrong"); !errors.As(err, &status) || status.Status != http.StatusBadRequest {
			t.Errorf("push of wrong content: error = %v, want 400", err)
		}
		if exists, err := client.HasBlob(t.Context(), "modules/web", right); exists || err != nil {
			t.Errorf("HasBlob = %v, %v, want false", exists, err)
		}
		if err := push("right"); err != nil {
			t.Fatal(err)
		}
		f := registrytest.NewFront(t, store)
		f.Spoil = func(_ int, w http.ResponseWriter, _ *http.Request, _ http.Handler) { _, _ = w.Write([]byte("wrong")) }
		body, _, err := registrytest.Client(t, f.Reach()).Blob(t.Context(), "modules/web", right)
		if err != nil {
			t.Fatal(err)
		}
		defer body.Close()
		if _, err := io.ReadAll(body); !errors.Is(err, registry.ErrDigest) {
			t.Errorf("read of wrong content: error = %v, want ErrDigest", err)
		}
	})
}

func TestClientRetriesOnlyTransientFailures(t *testing.T) {
	t.Parallel()
	store := registrytest.Start(t)
	for status, tries := range map[int]int64{429: 3, 500: 3, 503: 3, 403: 1, 400: 1} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			t.Parallel()
			f := registrytest.NewFront(t, store)
			f.Spoil = func(n int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
				if n < 3 {
					w.Header().Set("Retry-After", "0")
					w.WriteHeader(status)
					return
				}
				pass.ServeHTTP(w, r)
			}
			_, err := registrytest.Client(t, f.Reach()).HasBlob(t.Context(), "modules/web", schema.Digest(nil))
			if (err == nil) != (tries == 3) || f.Requests.Load() != tries {
				t.Errorf("got %d requests, want %d (error: %v)", f.Requests.Load(), tries, err)
			}
		})
	}
}

func TestCancelInterruptsHungRequest(t *testing.T) {
	t.Parallel()
	store := registrytest.Start(t)
	f := registrytest.NewFront(t, store)
	reached := make(chan struct{})
	f.Spoil = func(_ int, _ http.ResponseWriter, r *http.Request, _ http.Handler) {
		close(reached)
		<-r.Context().Done()
	}
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-reached
		cancel()
	}()
	if err := registrytest.Client(t, f.Reach()).Resolve(ctx, "modules/web", schema.Digest(nil)); !errors.Is(err, context.Canceled) {
		t.Errorf("error = %v, want context.Canceled", err)
	}
}

func TestClientRejectsUntrustedCertificate(t *testing.T) {
	t.Parallel()
	store, other := registrytest.Start(t), registrytest.Start(t)
	elsewhere := testenv.StartRelay(t, "127.0.0.2:0", store.Address) // an address that the certificate does not cover
	for name, misconfigure := range map[string]func(*registry.Config){
		"fingerprint": func(c *registry.Config) { c.Fingerprint = other.Fingerprint },
		"CA":          func(c *registry.Config) { c.Fingerprint, c.CA = "", other.CA },
		"address":     func(c *registry.Config) { c.URL = "https://" + elsewhere.Address },
	} {
		config := store.Config()
		misconfigure(&config)
		if err := registrytest.Client(t, config).Resolve(t.Context(), "modules/web", schema.Digest(nil)); err == nil || registry.NotFound(err) {
			t.Errorf("wrong %s: error = %v, want a TLS failure", name, err)
		}
	}
	if _, err := registry.NewClient(registry.Config{URL: store.URL}); err == nil {
		t.Error("NewClient without a CA or fingerprint succeeded")
	}
}
