package buildkit

import (
	"archive/tar"
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/pkg/archive/compression"
	"github.com/docker/go-units"
	"github.com/klauspost/compress/gzip"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

const bufferSize = 256 << 10

// compressorVersion is part of the names in the layer index. Raise it when an update of the gzip library changes its output, or a
// builder with an older index gives a commit another digest than a new builder.
const compressorVersion = "2"

// layer identifies an image layer by its blob descriptor and the digest of its uncompressed content.
type layer struct {
	Blob   ocispec.Descriptor `json:"blob"`
	DiffID digest.Digest      `json:"diffID"`
	Time   int64              `json:"time,omitempty"` // modification time of all its files, in Unix seconds; 0 if they keep their own
}

// normaliseAndCompressLayer normalises the tar headers of a newly built layer and compresses it. Base image layers stay
// unchanged. BuildKit's rewrite-timestamp option is not used, because it repeats the work for every unchanged
// layer in every build.
func (e *imageExporter) normaliseAndCompressLayer(ctx context.Context, exported layer) (layer, error) {
	if blob, ok := e.bases.layers[exported.DiffID]; ok {
		e.baseLayers = append(e.baseLayers, blob.Digest.String())
		return layer{Blob: blob, DiffID: exported.DiffID}, nil
	}
	id := exported.Blob.Digest
	known, seen := e.layers[id]
	if seen && known.Time == exported.Time {
		return known, nil
	}
	e.log("compressing a new layer of " + units.HumanSize(float64(exported.Blob.Size)))
	blob, err := e.openLayer(ctx, exported.Blob)
	if err != nil {
		return layer{}, err
	}
	defer blob.Close()
	converted, err := e.writeCompressedLayer(contextReader{ctx, blob}, exported.Time)
	if err != nil {
		return layer{}, err
	}
	if !seen {
		err = e.Delete(ctx, id)
	}
	e.layers[id] = converted
	return converted, errors.Join(err, e.cacheLayerMetadata(id, converted))
}

// openLayer streams an exported layer. If the layer was already converted with another time, it streams that result,
// because the original was then deleted or never transferred.
func (e *imageExporter) openLayer(ctx context.Context, exported ocispec.Descriptor) (io.ReadCloser, error) {
	known, seen := e.layers[exported.Digest]
	if !seen {
		blob, err := e.ReaderAt(ctx, exported)
		if err != nil {
			return nil, err
		}
		return struct {
			io.Reader
			io.Closer
		}{content.NewReader(blob), blob}, nil
	}
	file, err := os.Open(filepath.Join(e.blobDir(), known.Blob.Digest.Encoded()))
	if errors.Is(err, os.ErrNotExist) {
		return e.out.OpenPublished(ctx, known.Blob.Digest.String())
	}
	return file, err
}

func (e *imageExporter) writeCompressedLayer(blob io.Reader, modified int64) (layer, error) {
	source, err := compression.DecompressStream(blob)
	if err != nil {
		return layer{}, err
	}
	defer source.Close()
	file, err := os.CreateTemp(e.blobDir(), "layer-")
	if err != nil {
		return layer{}, err
	}
	defer file.Close()
	blobID, diffID := digest.SHA256.Digester(), digest.SHA256.Digester()
	buffered := bufio.NewWriterSize(io.MultiWriter(file, blobID.Hash()), bufferSize)
	compressed := gzip.NewWriter(buffered)
	if err := cmp.Or(copyNormalisedTar(io.MultiWriter(compressed, diffID.Hash()), source, modified), compressed.Close(), buffered.Flush()); err != nil {
		return layer{}, err
	}
	size, err := file.Seek(0, io.SeekCurrent)
	written := layer{Blob: ocispec.Descriptor{MediaType: ocispec.MediaTypeImageLayerGzip, Digest: blobID.Digest(), Size: size}, DiffID: diffID.Digest(), Time: modified}
	return written, cmp.Or(err, file.Close(), os.Rename(file.Name(), filepath.Join(e.blobDir(), blobID.Digest().Encoded())))
}

// copyNormalisedTar copies a tar stream without owner names. It also sets the modification times, unless modified is 0.
func copyNormalisedTar(w io.Writer, r io.Reader, modified int64) error {
	in, out, buffer := tar.NewReader(r), tar.NewWriter(w), make([]byte, bufferSize)
	for {
		header, err := in.Next()
		if errors.Is(err, io.EOF) {
			return out.Close()
		}
		if err != nil {
			return err
		}
		if modified != 0 {
			header.ModTime = time.Unix(modified, 0)
		}
		header.AccessTime, header.ChangeTime = time.Time{}, time.Time{}
		header.Uname, header.Gname, header.Format = "", "", tar.FormatPAX
		if err := out.WriteHeader(header); err != nil {
			return err
		}
		if _, err := io.CopyBuffer(out, in, buffer); err != nil {
			return err
		}
	}
}

// readLayerCache returns the digests that an earlier build computed when it normalised and compressed this
// layer. A corrupt cache file counts as a miss.
func (e *imageExporter) readLayerCache(id digest.Digest) (known layer, ok bool) {
	data, err := os.ReadFile(e.layerCachePath(id))
	ok = err == nil && json.Unmarshal(data, &known) == nil
	return known, ok
}

func (e *imageExporter) cacheLayerMetadata(id digest.Digest, converted layer) error {
	if err := os.MkdirAll(e.out.LayerIndex, 0o700); err != nil {
		return err
	}
	return writeJSONFile(e.layerCachePath(id), converted)
}

func (e *imageExporter) layerCachePath(id digest.Digest) string {
	name := id.Encoded() + "-gzip" + compressorVersion
	if e.out.ChangedAt == nil {
		name += "-times"
	}
	return filepath.Join(e.out.LayerIndex, name)
}
