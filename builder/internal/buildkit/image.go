package buildkit

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/plugins/content/local"
	"github.com/containerd/errdefs"
	"github.com/moby/buildkit/client"
	"github.com/moby/buildkit/exporter/containerimage/exptypes"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Output specifies where an image is written.
type Output struct {
	// Layout is the directory in which the image is written as an OCI layout. It omits base image layers, and
	// layers for which the Published callback returns true.
	Layout string
	// LayerIndex is a directory that persists between builds and records each layer's compressed digest.
	LayerIndex string
	// Published reports whether the destination registry already has the blob with this digest.
	Published func(ctx context.Context, digest string) bool
	// OpenPublished streams a blob for which Published returned true.
	OpenPublished func(ctx context.Context, digest string) (io.ReadCloser, error)
	// ChangedAt returns when the Dockerfile's steps, or a path in the build context that matches one of the patterns,
	// last changed. If it is nil, files keep their modification times, so the image is not reproducible.
	ChangedAt func(patterns []string) (time.Time, error)
	MaxSize   int64 // size limit in uncompressed bytes, not counting base image layers
	// CheckLayer and CheckConfig, if set, can refuse the image. CheckLayer gets the tar stream of each layer that is not from a base image.
	CheckLayer  func(io.Reader) error
	CheckConfig func([]byte) error
}

// Image describes a built image or multi-platform index.
type Image struct {
	Digest, MediaType string
	Size              int64
	Platforms         []string // "os/arch", sorted
	BaseLayers        []string // digests of the base image layers, which the OCI layout omits and the caller must supply
}

// Image runs the build and writes the target stage as an image.
func (b *Build) Image(ctx context.Context, d *Daemon, out Output) (Image, error) {
	store, err := local.NewStore(filepath.Join(b.spec.Dir, "export"))
	if err != nil {
		return Image{}, err
	}
	e := &imageExporter{Store: store, out: out, bases: b.bases, log: b.spec.Log, layers: map[digest.Digest]layer{}}
	e.times = make([][]time.Time, len(b.targets))
	for i := 0; out.ChangedAt != nil && i < len(b.targets); i++ {
		if e.times[i], err = layerTimes(b.targets[i].graph, out.ChangedAt); err != nil {
			return Image{}, err
		}
	}
	root, err := b.exportImage(ctx, d, e)
	if e.size.Load() > out.MaxSize {
		return Image{}, fmt.Errorf("%w of %d bytes", ErrTooLarge, out.MaxSize)
	}
	if err != nil {
		return Image{}, err
	}
	if root, err = e.writeOCILayout(ctx, root); err != nil {
		return Image{}, fmt.Errorf("export the image: %w", err)
	}
	image := Image{Digest: root.Digest.String(), MediaType: root.MediaType, Size: root.Size, BaseLayers: e.baseLayers}
	for _, t := range b.targets {
		image.Platforms = append(image.Platforms, t.platform.OS+"/"+t.platform.Architecture)
	}
	image.Platforms = slices.Compact(image.Platforms)
	return image, nil
}

// exportImage runs the build, and sends the image to store with its new layers uncompressed.
func (b *Build) exportImage(ctx context.Context, d *Daemon, store content.Store) (root ocispec.Descriptor, err error) {
	response, err := b.runBuildOnDaemon(ctx, d, client.ExportEntry{Type: client.ExporterOCI, OutputStore: store, Attrs: map[string]string{
		"tar": "false", "compression": "uncompressed", "source-date-epoch": strconv.FormatInt(epoch.Unix(), 10),
	}})
	if err != nil {
		return root, err
	}
	encoded := strings.NewReader(response.ExporterResponse[exptypes.ExporterImageDescriptorKey])
	if err := json.NewDecoder(base64.NewDecoder(base64.StdEncoding, encoded)).Decode(&root); err != nil {
		return root, fmt.Errorf("decode the image descriptor returned by BuildKit: %w", err)
	}
	return root, nil
}

// imageExporter receives an image from the daemon, normalises and compresses its new layers, and writes it as
// an OCI layout.
type imageExporter struct {
	content.Store
	out        Output
	bases      *baseImageStore
	log        func(string)
	size       atomic.Int64
	baseLayers []string
	times      [][]time.Time // results of layerTimes for each platform, in the order of the image index

	mu     sync.Mutex              // guards layers while the daemon sends blobs
	layers map[digest.Digest]layer // converted layers, by the digest under which the daemon exported them
}

// Writer accepts a blob from the daemon. For base image layers and layers that are already published, it
// returns ErrAlreadyExists so that the daemon skips the transfer.
func (e *imageExporter) Writer(ctx context.Context, opts ...content.WriterOpt) (content.Writer, error) {
	desc, err := e.bases.refuseBaseLayer(opts)
	if err != nil {
		return nil, err
	}
	id := desc.Digest
	if e.size.Add(desc.Size) > e.out.MaxSize {
		return nil, ErrTooLarge
	}
	if known, ok := e.readLayerCache(id); ok && e.out.Published(ctx, known.Blob.Digest.String()) {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.layers[id] = known
		return nil, errdefs.ErrAlreadyExists
	}
	return e.Store.Writer(ctx, opts...)
}

func (e *imageExporter) writeOCILayout(ctx context.Context, root ocispec.Descriptor) (ocispec.Descriptor, error) {
	if err := os.MkdirAll(e.blobDir(), 0o700); err != nil {
		return root, err
	}
	var err error
	if root.MediaType == ocispec.MediaTypeImageIndex {
		root, err = e.copyIndexToOCILayout(ctx, root)
	} else {
		root, err = e.copyImageToOCILayout(ctx, root, e.times[0])
	}
	if err != nil {
		return root, err
	}
	return root, errors.Join(
		writeJSONFile(filepath.Join(e.out.Layout, ocispec.ImageLayoutFile), ocispec.ImageLayout{Version: ocispec.ImageLayoutVersion}),
		writeJSONFile(filepath.Join(e.out.Layout, ocispec.ImageIndexFile), ocispec.Index{
			SchemaVersion: 2, Manifests: []ocispec.Descriptor{root},
		}),
	)
}

func (e *imageExporter) copyIndexToOCILayout(ctx context.Context, desc ocispec.Descriptor) (ocispec.Descriptor, error) {
	var index ocispec.Index
	if err := readJSONBlob(ctx, e.Store, desc, &index); err != nil {
		return desc, err
	}
	if len(index.Manifests) != len(e.times) {
		return desc, fmt.Errorf("the image index has %d images for %d platforms", len(index.Manifests), len(e.times))
	}
	for i, child := range index.Manifests {
		converted, err := e.copyImageToOCILayout(ctx, child, e.times[i])
		if err != nil {
			return desc, err
		}
		converted.Platform = child.Platform
		index.Manifests[i] = converted
	}
	return e.writeJSONBlob(desc.MediaType, index)
}

func (e *imageExporter) copyImageToOCILayout(ctx context.Context, desc ocispec.Descriptor, times []time.Time) (_ ocispec.Descriptor, err error) {
	var manifest ocispec.Manifest
	var config dockerspec.DockerOCIImage
	if err := readJSONBlob(ctx, e.Store, desc, &manifest); err != nil {
		return desc, err
	}
	if err := readJSONBlob(ctx, e.Store, manifest.Config, &config); err != nil {
		return desc, err
	}
	if err := e.checkContent(ctx, manifest, config.RootFS.DiffIDs); err != nil {
		return desc, err
	}
	blobs, diffIDs := []ocispec.Descriptor{}, []digest.Digest{}
	for i, exported := range manifest.Layers {
		wanted := layer{Blob: exported, DiffID: config.RootFS.DiffIDs[i]}
		if len(times) > 0 { // the new layers are the last ones
			wanted.Time = times[max(0, i+len(times)-len(manifest.Layers))].Unix()
		}
		converted, err := e.normaliseAndCompressLayer(ctx, wanted)
		if err != nil {
			return desc, fmt.Errorf("convert image layer %d: %w", i+1, err)
		}
		blobs, diffIDs = append(blobs, converted.Blob), append(diffIDs, converted.DiffID)
	}
	manifest.Layers, config.RootFS.DiffIDs = blobs, diffIDs
	if manifest.Config, err = e.writeJSONBlob(manifest.Config.MediaType, config); err != nil {
		return desc, err
	}
	return e.writeJSONBlob(desc.MediaType, manifest)
}

func readJSONBlob(ctx context.Context, store content.Provider, desc ocispec.Descriptor, into any) error {
	data, err := content.ReadBlob(ctx, store, desc)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, into)
}

func (e *imageExporter) writeJSONBlob(mediaType string, document any) (ocispec.Descriptor, error) {
	data, err := json.Marshal(document)
	if err != nil {
		return ocispec.Descriptor{}, err
	}
	desc := ocispec.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(data), Size: int64(len(data))}
	return desc, os.WriteFile(filepath.Join(e.blobDir(), desc.Digest.Encoded()), data, 0o600)
}

func (e *imageExporter) blobDir() string {
	return filepath.Join(e.out.Layout, ocispec.ImageBlobsDir, "sha256")
}

func writeJSONFile(name string, document any) error {
	data, err := json.Marshal(document)
	if err != nil {
		return err
	}
	return os.WriteFile(name, data, 0o600)
}
