package registrytest

import (
	"context"
	"errors"
	"io"

	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/mesh-control/mesh/registry"
)

// PushImage pushes a single-layer image whose digest depends only on text.
func PushImage(ctx context.Context, client *registry.Client, repository, text string) (registry.Image, error) {
	image, err := mutate.AppendLayers(mutate.MediaType(empty.Image, types.OCIManifestSchema1), static.NewLayer([]byte(text), types.OCIUncompressedLayer))
	if err != nil {
		return registry.Image{}, err
	}
	return client.PushImage(ctx, repository, image)
}

// Pull downloads and verifies a manifest or index and everything it references.
func Pull(ctx context.Context, client *registry.Client, repository, digest string) error {
	content, err := client.Content(ctx, repository, digest)
	if err != nil {
		return err
	}
	var problems []error
	for _, blob := range content.Blobs {
		problems = append(problems, pullBlob(ctx, client, repository, blob.Digest))
	}
	for _, child := range content.Children {
		problems = append(problems, Pull(ctx, client, repository, child))
	}
	return errors.Join(problems...)
}

func pullBlob(ctx context.Context, client *registry.Client, repository, digest string) error {
	body, _, err := client.Blob(ctx, repository, digest)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, body)
	return errors.Join(err, body.Close())
}
