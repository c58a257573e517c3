package registry_test

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
)

func TestModuleImageResolvesToNewestManifest(t *testing.T) {
	t.Parallel()
	registrytest.Each(t, func(t *testing.T, store *registrytest.Registry) {
		client := store.Client(t)
		const reference = "registry.mesh/modules/web/server"
		var missing *registry.UnpublishedError
		if pinned, err := client.ByDigest(t.Context(), reference); !errors.As(err, &missing) || missing.Module != "web" {
			t.Errorf("ByDigest before publishing = %q, %v, want UnpublishedError", pinned, err)
		}
		for range 2 { // each iteration publishes a different image
			b := newBuiltModule(t)
			must(b.publish(t.Context(), client))
			image := b.manifest.Artifacts["server"].Digest
			for _, named := range []string{reference, reference + ":" + registry.NewestTag, reference + "@" + image} {
				if pinned, err := client.ByDigest(t.Context(), named); err != nil || pinned != reference+"@"+image {
					t.Errorf("ByDigest(%s) = %s, want digest %s (error: %v)", named, pinned, image, err)
				}
				if now, err := client.ResolveUpstream(t.Context(), named); err != nil || now != image {
					t.Errorf("ResolveUpstream(%s) = %s, want %s (error: %v)", named, now, image, err)
				}
			}
			if saved, err := client.SaveImage(t.Context(), reference, "linux/amd64", "x", t.TempDir(), io.Discard); err != nil || saved.Digest != image {
				t.Errorf("saved %s, want %s: %v", saved.Digest, image, err)
			}
		}
		_, err := client.ByDigest(t.Context(), "registry.mesh/modules/web/site")
		if err == nil || !strings.Contains(err.Error(), "module web has no image site; available images: server") {
			t.Errorf("ByDigest(archive) error = %v, want it to list the available images", err)
		}
		if same, err := client.ByDigest(t.Context(), "docker.io/library/golang:1.26"); err != nil || same != "docker.io/library/golang:1.26" {
			t.Errorf("ByDigest(external image) = %q, %v, want it unchanged", same, err)
		}
	})
}
