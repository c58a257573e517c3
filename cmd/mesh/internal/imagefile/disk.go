package imagefile

import (
	"archive/tar"
	"bufio"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/opencontainers/go-digest"
	oci "github.com/opencontainers/image-spec/specs-go/v1"
)

// PackDisk writes a container disk to dir, from which [Open] can read it. The layer is compressed, because a raw disk is
// mostly zeros. The same disk always gives the same image.
func PackDisk(dir string, disk io.Reader, format string, size int64) error {
	layer, err := os.Create(filepath.Join(dir, "layer"))
	if err != nil {
		return err
	}
	diffID, err := writeDiskLayer(layer, disk, &tar.Header{Name: "disk/os." + format, Mode: 0o644, Size: size})
	if err = errors.Join(err, layer.Close()); err != nil {
		return fmt.Errorf("compress the disk: %w", err)
	}
	config, err := json.Marshal(oci.Image{
		OS: "linux", Architecture: "amd64", RootFS: oci.RootFS{Type: "layers", DiffIDs: []digest.Digest{diffID}},
	})
	return errors.Join(err, os.WriteFile(filepath.Join(dir, "config"), config, 0o600),
		os.WriteFile(filepath.Join(dir, "manifest.json"), []byte(`[{"Config": "config", "Layers": ["layer"]}]`), 0o600))
}

// writeDiskLayer returns the digest of the uncompressed layer.
func writeDiskLayer(to io.Writer, disk io.Reader, header *tar.Header) (digest.Digest, error) {
	buffered, digester := bufio.NewWriterSize(to, 1<<20), digest.SHA256.Digester()
	zipper, _ := gzip.NewWriterLevel(buffered, gzip.BestSpeed) // the level is valid
	archive := tar.NewWriter(io.MultiWriter(zipper, digester.Hash()))
	if err := errors.Join(archive.WriteHeader(&tar.Header{Name: "disk/", Typeflag: tar.TypeDir, Mode: 0o755}), archive.WriteHeader(header)); err != nil {
		return "", err
	}
	if _, err := io.Copy(archive, disk); err != nil {
		return "", err
	}
	err := errors.Join(archive.Close(), zipper.Close(), buffered.Flush())
	return digester.Digest(), err
}
