package buildkit

import (
	"context"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/pkg/archive/compression"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// checkContent runs the checks of [Output]. They include the published layers, which may have passed other checks or none.
func (e *imageExporter) checkContent(ctx context.Context, manifest ocispec.Manifest, diffIDs []digest.Digest) error {
	for i, exported := range manifest.Layers {
		if _, isBase := e.bases.layers[diffIDs[i]]; isBase || e.out.CheckLayer == nil {
			continue
		}
		if err := e.checkLayer(ctx, exported); err != nil {
			return err
		}
	}
	if e.out.CheckConfig == nil {
		return nil
	}
	config, err := content.ReadBlob(ctx, e.Store, manifest.Config)
	if err != nil {
		return err
	}
	return e.out.CheckConfig(config)
}

func (e *imageExporter) checkLayer(ctx context.Context, exported ocispec.Descriptor) error {
	blob, err := e.openLayer(ctx, exported)
	if err != nil {
		return err
	}
	defer blob.Close()
	files, err := compression.DecompressStream(contextReader{ctx, blob})
	if err != nil {
		return err
	}
	defer files.Close()
	return e.out.CheckLayer(files)
}
