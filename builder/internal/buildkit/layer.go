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

// layer is a blob and the digest of its uncompressed content.
type layer struct {
	Blob   ocispec.Descriptor `json:"blob"`
	DiffID digest.Digest      `json:"diffID"`
}

// convertLayer returns the published form of a layer. Base layers keep their digests; others are
// normalised and compressed. BuildKit's rewrite-timestamp option does the same, but
// repeats the work for every unchanged layer in every build.
func (e *exporter) convertLayer(ctx context.Context, exported layer) (layer, error) {
	if blob, ok := e.bases.layers[exported.DiffID]; ok {
		e.baseLayers = append(e.baseLayers, blob.Digest.String())
		return layer{Blob: blob, DiffID: exported.DiffID}, nil
	}
	id := exported.Blob.Digest
	if known, ok := e.layers[id]; ok {
		return known, nil
	}
	e.log("compressing a new layer of " + units.HumanSize(float64(exported.Blob.Size)))
	blob, err := e.ReaderAt(ctx, exported.Blob)
	if err != nil {
		return layer{}, err
	}
	defer blob.Close()
	converted, err := e.writeLayer(contextReader{ctx, content.NewReader(blob)})
	if err != nil {
		return layer{}, err
	}
	e.layers[id] = converted
	return converted, errors.Join(e.Delete(ctx, id), e.recordLayer(id, converted))
}

func (e *exporter) writeLayer(blob io.Reader) (layer, error) {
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
	if err := cmp.Or(e.copyEntries(io.MultiWriter(compressed, diffID.Hash()), source), compressed.Close(), buffered.Flush()); err != nil {
		return layer{}, err
	}
	size, err := file.Seek(0, io.SeekCurrent)
	written := layer{Blob: ocispec.Descriptor{MediaType: ocispec.MediaTypeImageLayerGzip, Digest: blobID.Digest(), Size: size}, DiffID: diffID.Digest()}
	return written, cmp.Or(err, file.Close(), os.Rename(file.Name(), filepath.Join(e.blobDir(), blobID.Digest().Encoded())))
}

// copyEntries copies a tar stream, dropping owner names and, unless they are kept, timestamps.
func (e *exporter) copyEntries(w io.Writer, r io.Reader) error {
	in, out, buffer := tar.NewReader(r), tar.NewWriter(w), make([]byte, bufferSize)
	for {
		header, err := in.Next()
		if errors.Is(err, io.EOF) {
			return out.Close()
		}
		if err != nil {
			return err
		}
		if !e.out.KeepTimes {
			header.ModTime = epoch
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

// lookUpLayer returns an earlier build's conversion of a layer. A damaged record is a cache miss.
func (e *exporter) lookUpLayer(id digest.Digest) (known layer, ok bool) {
	data, err := os.ReadFile(e.layerRecord(id))
	ok = err == nil && json.Unmarshal(data, &known) == nil
	return known, ok
}

func (e *exporter) recordLayer(id digest.Digest, converted layer) error {
	if err := os.MkdirAll(e.out.LayerIndex, 0o700); err != nil {
		return err
	}
	return writeJSON(e.layerRecord(id), converted)
}

func (e *exporter) layerRecord(id digest.Digest) string {
	name := id.Encoded()
	if e.out.KeepTimes {
		name += "-times"
	}
	return filepath.Join(e.out.LayerIndex, name)
}
