package buildkit

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/plugins/content/local"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Layers runs a build for one platform, and writes the layers that it adds to its base image under dir. It returns the tar files,
// from the bottom up, each named after its digest. The daemon does not send a layer that has such a file in the directory cache.
func (b *Build) Layers(ctx context.Context, d *Daemon, dir, cache string) ([]string, error) {
	store, err := local.NewStore(dir)
	if err != nil {
		return nil, err
	}
	receiver := layerReceiver{Store: store, bases: b.bases, blobs: filepath.Join(dir, ocispec.ImageBlobsDir, "sha256"), cache: cache}
	if err := os.MkdirAll(receiver.blobs, 0o700); err != nil {
		return nil, err
	}
	root, err := b.exportImage(ctx, d, receiver)
	if err != nil {
		return nil, err
	}
	var manifest ocispec.Manifest
	if err := readJSONBlob(ctx, store, root, &manifest); err != nil {
		return nil, fmt.Errorf("read the exported image's manifest: %w", err)
	}
	var config ocispec.Image
	if err := readJSONBlob(ctx, store, manifest.Config, &config); err != nil {
		return nil, fmt.Errorf("read the exported image's configuration: %w", err)
	}
	var files []string
	for _, id := range config.RootFS.DiffIDs {
		if _, isBase := b.bases.layers[id]; !isBase && id != emptyLayer {
			files = append(files, filepath.Join(receiver.blobs, id.Encoded()))
		}
	}
	return files, nil
}

// emptyLayer is the digest of a tar without entries.
var emptyLayer = digest.FromBytes(make([]byte, 1024))

// layerReceiver stores the blobs of an image as the daemon sends them.
type layerReceiver struct {
	content.Store
	bases        *baseImageStore
	blobs, cache string
}

// Writer accepts a blob, unless it is a base image's layer or is in the cache.
func (r layerReceiver) Writer(ctx context.Context, opts ...content.WriterOpt) (content.Writer, error) {
	desc, err := r.bases.refuseBaseLayer(opts)
	if err != nil {
		return nil, err
	}
	name := desc.Digest.Encoded()
	if os.Link(filepath.Join(r.cache, name), filepath.Join(r.blobs, name)) == nil { // the link outlasts an eviction
		return nil, errdefs.ErrAlreadyExists
	}
	return r.Store.Writer(ctx, opts...)
}

// refuseBaseLayer returns the blob that the daemon offers. For a base image's layer it returns ErrAlreadyExists, so that the daemon
// skips the transfer.
func (s *baseImageStore) refuseBaseLayer(opts []content.WriterOpt) (ocispec.Descriptor, error) {
	var options content.WriterOpts
	for _, apply := range opts {
		if err := apply(&options); err != nil {
			return options.Desc, err
		}
	}
	if blob, ok := s.blobs[options.Desc.Digest]; ok && blob.data == nil {
		return options.Desc, errdefs.ErrAlreadyExists
	}
	return options.Desc, options.Desc.Digest.Validate()
}
