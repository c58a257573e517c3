// Package diskimage finds and checks the disk in a container image: one raw or qcow2 file in /disk, as in KubeVirt's
// container disks.
package diskimage

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/mesh-control/mesh/schema"
)

const directory = "/disk"

// Disk is the disk of a container image.
type Disk struct {
	schema.DiskImage
	Header tar.Header // the file's entry in its layer
	// Foreign is a path outside /disk that the same layer changes, if there is one.
	Foreign string
}

// InvalidError reports an image without a usable disk.
type InvalidError struct{ Problem, Remedy string }

func (e *InvalidError) Error() string { return e.Problem }

// Find reads an image's layers, lowest first, and returns its disk. open returns the layer with the given digest.
func Find(layers []string, open func(digest string) (io.ReadCloser, error)) (Disk, error) {
	files := map[string]*candidate{}
	for _, digest := range layers {
		body, err := open(digest)
		if err == nil {
			err = applyLayer(files, digest, body)
			body.Close()
		}
		if err != nil {
			return Disk{}, fmt.Errorf("read layer %s: %w", digest, err)
		}
	}
	const remedyOneFile = "put one raw or qcow2 file in /disk, as with COPY os.qcow2 /disk/"
	names := slices.Sorted(maps.Keys(files))
	switch {
	case len(names) == 0:
		return Disk{}, &InvalidError{"the image has no file in /disk", remedyOneFile}
	case len(names) > 1:
		return Disk{}, &InvalidError{fmt.Sprintf("the image has %d files in /disk, such as %q and %q", len(names), names[0], names[1]), remedyOneFile}
	case files[names[0]].problem != nil:
		return Disk{}, &InvalidError{
			fmt.Sprintf("cannot use %q as a disk: %v", names[0], files[names[0]].problem),
			"unpack it if it is compressed, and create a standalone image with qemu-img convert -O qcow2 OLD NEW",
		}
	}
	return files[names[0]].Disk, nil
}

// candidate is a file in /disk. Its problem matters only if no later layer deletes it.
type candidate struct {
	Disk
	problem error
}

func applyLayer(files map[string]*candidate, digest string, body io.Reader) error {
	plain, err := Decompress(body)
	if err != nil {
		return err
	}
	defer plain.Close()
	added, foreign := map[string]*candidate{}, ""
	for r := tar.NewReader(plain); ; {
		header, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		name := path.Join("/", header.Name)
		parent, base := path.Split(name)
		inside := strings.HasPrefix(name, directory+"/")
		switch deleted, isWhiteout := strings.CutPrefix(base, ".wh."); {
		case deleted == ".wh..opq":
			deleteTree(files, path.Clean(parent))
		case isWhiteout:
			deleteTree(files, path.Join(parent, deleted))
		case header.Typeflag == tar.TypeDir:
			delete(files, name)
			continue
		case inside:
			if added[name], err = readCandidate(header, r); err != nil {
				return err
			}
			added[name].Path, added[name].Layer = name, digest
			fallthrough
		default:
			deleteTree(files, name)
		}
		if !inside && foreign == "" {
			foreign = name
		}
	}
	for name, file := range added {
		file.Foreign, files[name] = foreign, file
	}
	return nil
}

func deleteTree(files map[string]*candidate, root string) {
	maps.DeleteFunc(files, func(name string, _ *candidate) bool {
		return strings.HasPrefix(name+"/", strings.TrimSuffix(root, "/")+"/")
	})
}

func readCandidate(header *tar.Header, content io.Reader) (*candidate, error) {
	file := &candidate{Header: *header}
	if header.Typeflag != tar.TypeReg && header.Typeflag != tar.TypeGNUSparse {
		file.problem = errors.New("it is not a regular file")
		return file, nil
	}
	start, err := io.ReadAll(io.LimitReader(content, headerSize))
	if err != nil {
		return nil, err
	}
	hash := sha256.New()
	if _, err := io.Copy(hash, io.MultiReader(bytes.NewReader(start), content)); err != nil {
		return nil, err
	}
	file.Digest = "sha256:" + hex.EncodeToString(hash.Sum(nil))
	file.Format, file.Size, file.problem = inspect(start, header.Size)
	return file, nil
}

// Decompress returns the tar stream of a layer, which may be compressed with gzip or zstd.
func Decompress(layer io.Reader) (io.ReadCloser, error) {
	buffered := bufio.NewReaderSize(layer, 1<<16)
	switch magic, _ := buffered.Peek(4); { // the next read repeats any error
	case bytes.HasPrefix(magic, []byte{0x1f, 0x8b}):
		return gzip.NewReader(buffered)
	case bytes.Equal(magic, []byte{0x28, 0xb5, 0x2f, 0xfd}):
		decoder, err := zstd.NewReader(buffered)
		if err != nil {
			return nil, err
		}
		return decoder.IOReadCloser(), nil
	}
	return io.NopCloser(buffered), nil
}
