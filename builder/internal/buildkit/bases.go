package buildkit

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/plugins/content/local"
	"github.com/containerd/errdefs"
	"github.com/containerd/platforms"
	"github.com/moby/buildkit/client/llb/sourceresolver"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// baseImageStore resolves a build's base images and serves them to the BuildKit daemon. It downloads each
// blob on first use and caches it in a file, because the daemon makes many small range reads.
type baseImageStore struct {
	content.Store
	dir     string // root directory of the embedded content.Store
	resolve func(ctx context.Context, reference, platform string) (Base, error)

	mu     sync.Mutex // guards the maps while base images are resolved; they are read-only during the build
	blobs  map[digest.Digest]*baseBlob
	layers map[digest.Digest]ocispec.Descriptor // base image layers, by uncompressed digest (diff ID)
}

type baseBlob struct {
	size int64
	data []byte // content of an image manifest or config; nil for a layer
	open func(ctx context.Context, digest string) (io.ReadCloser, error)

	mu         sync.Mutex
	downloaded bool
}

func newBaseImageStore(dir string, resolve func(context.Context, string, string) (Base, error)) (*baseImageStore, error) {
	store, err := local.NewStore(dir)
	return &baseImageStore{
		Store: store, dir: dir, resolve: resolve,
		blobs: map[digest.Digest]*baseBlob{}, layers: map[digest.Digest]ocispec.Descriptor{},
	}, err
}

// ResolveImageConfig returns the digest and config of a base image. BuildKit's Dockerfile converter calls it
// for every image that the target stage needs.
func (s *baseImageStore) ResolveImageConfig(ctx context.Context, reference string, opt sourceresolver.Opt) (string, digest.Digest, []byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	base, err := s.resolve(ctx, reference, platforms.Format(*opt.ImageOpt.Platform))
	if err != nil {
		return "", "", nil, err
	}
	config, err := s.registerImage(base)
	return reference, digest.FromBytes(base.Manifest), config, err
}

// registerImage makes a base image's blobs available to the daemon, and returns its image config as JSON.
func (s *baseImageStore) registerImage(base Base) ([]byte, error) {
	var manifest ocispec.Manifest
	var config dockerspec.DockerOCIImage
	if err := errors.Join(json.Unmarshal(base.Manifest, &manifest), json.Unmarshal(base.Config, &config)); err != nil {
		return nil, err
	}
	if len(config.RootFS.DiffIDs) != len(manifest.Layers) {
		return nil, fmt.Errorf("image config lists %d layers, but the image manifest lists %d", len(config.RootFS.DiffIDs), len(manifest.Layers))
	}
	for _, data := range [][]byte{base.Manifest, base.Config} {
		s.blobs[digest.FromBytes(data)] = &baseBlob{size: int64(len(data)), data: data}
	}
	for i, layer := range manifest.Layers {
		s.blobs[layer.Digest] = &baseBlob{size: layer.Size, open: base.Open}
		// Two base images may contain the same layer with different compression. Always pick the blob with
		// the lower digest, so that the result does not depend on which image is resolved first.
		diffID := config.RootFS.DiffIDs[i]
		if other, ok := s.layers[diffID]; !ok || layer.Digest < other.Digest {
			s.layers[diffID] = ocispec.Descriptor{MediaType: ociLayerType(layer.MediaType), Digest: layer.Digest, Size: layer.Size}
		}
	}
	// Fill in the image's layer history if it is missing. BuildKit would otherwise derive the history from
	// its cache, so different daemons could produce different images.
	if len(config.History) == 0 {
		config.History = slices.Repeat([]ocispec.History{{Created: &epoch}}, len(manifest.Layers))
	}
	for i, entry := range config.History {
		config.History[i].Created = cmp.Or(entry.Created, &epoch)
	}
	return json.Marshal(config)
}

// ociLayerType converts a Docker layer media type to its OCI equivalent.
func ociLayerType(mediaType string) string {
	if suffix, ok := strings.CutPrefix(mediaType, "application/vnd.docker.image.rootfs.diff.tar"); ok {
		return ocispec.MediaTypeImageLayer + strings.Replace(suffix, ".", "+", 1)
	}
	return mediaType
}

func (s *baseImageStore) Info(_ context.Context, id digest.Digest) (content.Info, error) {
	blob, ok := s.blobs[id]
	if !ok {
		return content.Info{}, errdefs.ErrNotFound
	}
	return content.Info{Digest: id, Size: blob.size}, nil
}

func (s *baseImageStore) ReaderAt(ctx context.Context, desc ocispec.Descriptor) (content.ReaderAt, error) {
	blob, ok := s.blobs[desc.Digest]
	if !ok {
		return nil, errdefs.ErrNotFound
	}
	if blob.data != nil {
		return memoryBlob{bytes.NewReader(blob.data)}, nil
	}
	if err := s.downloadBlobOnce(ctx, desc.Digest, blob); err != nil {
		return nil, fmt.Errorf("download base image layer %s: %w", desc.Digest, err)
	}
	return s.Store.ReaderAt(ctx, desc)
}

func (s *baseImageStore) downloadBlobOnce(ctx context.Context, id digest.Digest, blob *baseBlob) error {
	blob.mu.Lock()
	defer blob.mu.Unlock()
	if blob.downloaded {
		return nil
	}
	body, err := blob.open(ctx, id.String())
	if err != nil {
		return err
	}
	defer body.Close()
	err = s.writeBlob(id, body)
	blob.downloaded = err == nil
	return err
}

// writeBlob writes a layer directly into the content store's directory, skipping the store's usual hashing
// and fsync. Hashing is unnecessary because [Base.Open] and buildkitd both verify the digest. An fsync is
// unnecessary because the file is temporary.
func (s *baseImageStore) writeBlob(id digest.Digest, body io.Reader) error {
	if err := id.Validate(); err != nil {
		return err
	}
	dir := filepath.Join(s.dir, ocispec.ImageBlobsDir, id.Algorithm().String())
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	file, err := os.Create(filepath.Join(dir, id.Encoded()))
	if err != nil {
		return err
	}
	_, err = io.Copy(file, body)
	return errors.Join(err, file.Close())
}

type memoryBlob struct{ *bytes.Reader }

func (memoryBlob) Close() error { return nil }
