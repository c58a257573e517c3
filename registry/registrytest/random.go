package registrytest

import (
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/random"

	"github.com/mesh-control/mesh/registry"
)

// PushRandomImage pushes a new random image under a tag and returns the image's digest.
func PushRandomImage(t testing.TB, client *registry.Client, tag string) string {
	t.Helper()
	image, err := random.Image(1024, 1)
	if err != nil {
		t.Fatal(err)
	}
	dir, err := layout.Write(t.TempDir(), empty.Index)
	if err == nil {
		err = dir.AppendImage(image)
	}
	if err != nil {
		t.Fatal(err)
	}
	pushed, err := client.PushLayout(t.Context(), string(dir), tag)
	if err != nil {
		t.Fatal(err)
	}
	return pushed.Digest
}
