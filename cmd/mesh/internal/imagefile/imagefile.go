// Package imagefile reads a container image from disk without extracting it. It accepts an OCI layout
// directory, a tar of such a directory, or the output of `docker save`.
package imagefile

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"

	"github.com/opencontainers/go-digest"
	oci "github.com/opencontainers/image-spec/specs-go/v1"
)

// Limits on the size and number of OCI manifests and indexes in one image.
const (
	maxDocumentBytes = 4 << 20
	maxDocuments     = 256
)

// Image is an OCI image or a multi-platform image index. The caller must close it.
type Image struct {
	Documents [][]byte // manifests and indexes, children first and the root last
	Blobs     []Blob   // configs and layers

	files   fileSource
	visited int
}

// Blob is a config or a layer. Its content is not verified against its digest.
type Blob struct {
	Digest  string
	Content *io.SectionReader
}

// Open reads an image from a directory or tar file, which must contain exactly one image.
func Open(name string) (*Image, error) {
	info, err := os.Stat(name)
	if err != nil {
		return nil, err
	}
	image := &Image{}
	switch {
	case info.IsDir():
		image.files = &directory{root: name}
	case info.Mode().IsRegular():
		image.files, err = openTar(name)
	default:
		err = errors.New("not a directory or regular file; save the image to a file first")
	}
	if err != nil {
		return nil, fmt.Errorf("open image %s: %w", name, err)
	}
	if err := image.loadManifestsAndBlobs(); err != nil {
		return nil, errors.Join(fmt.Errorf("read image %s: %w", name, err), image.Close())
	}
	return image, nil
}

// Close closes the files that the blobs are read from.
func (i *Image) Close() error { return i.files.Close() }

// loadManifestsAndBlobs fills in i.Documents and i.Blobs. It tries the OCI layout first, because that
// preserves the image's digest.
//
// If that fails, it reads the manifest.json written by `docker save`. Old Docker versions write no OCI
// layout, and new ones write an incomplete layout unless all platforms were pulled.
func (i *Image) loadManifestsAndBlobs() error {
	_, noLayout := i.files.open(oci.ImageIndexFile)
	_, noList := i.files.open("manifest.json")
	if errors.Is(noLayout, fs.ErrNotExist) && noList != nil {
		return errors.New("no index.json or manifest.json: expected an OCI layout or the output of docker save")
	}
	if err := i.readOCILayout(); err == nil || noList != nil {
		return err
	}
	i.Documents, i.Blobs = nil, nil
	return i.readDockerArchive()
}

func (i *Image) readJSON(name string, into any) ([]byte, error) {
	file, err := i.files.open(name)
	if err != nil {
		return nil, err
	}
	if file.Size() > maxDocumentBytes {
		return nil, fmt.Errorf("%s is larger than %d MiB", name, maxDocumentBytes>>20)
	}
	data, err := io.ReadAll(file)
	if err == nil {
		err = json.Unmarshal(data, into)
	}
	if err != nil {
		return nil, fmt.Errorf("read JSON file %s: %w", name, err)
	}
	return data, nil
}

func (i *Image) readOCILayout() error {
	var index oci.Index
	if _, err := i.readJSON(oci.ImageIndexFile, &index); err != nil {
		return err
	}
	distinct := map[digest.Digest]bool{} // deduplicate by digest, because the index lists an image once per tag
	for _, entry := range index.Manifests {
		distinct[entry.Digest] = true
	}
	if len(distinct) != 1 {
		return fmt.Errorf("index.json lists %d images; export exactly one", len(distinct))
	}
	return i.addManifestOrIndex(index.Manifests[0].Digest)
}

func blobPath(d digest.Digest) (string, error) {
	if d.Validate() != nil || d.Algorithm() != digest.SHA256 {
		return "", fmt.Errorf("%.80q is not a sha256 digest", d)
	}
	return path.Join(oci.ImageBlobsDir, "sha256", d.Encoded()), nil
}

func (i *Image) addManifestOrIndex(d digest.Digest) error {
	if i.visited++; i.visited > maxDocuments {
		return fmt.Errorf("the image has more than %d manifests", maxDocuments)
	}
	name, err := blobPath(d)
	if err != nil {
		return err
	}
	var document struct {
		Manifests, Layers []oci.Descriptor
		Config            *oci.Descriptor
	}
	data, err := i.readJSON(name, &document)
	if err != nil {
		return err
	}
	if digest.FromBytes(data) != d {
		return fmt.Errorf("manifest %s does not match its digest", name)
	}
	for _, child := range document.Manifests {
		if err := i.addManifestOrIndex(child.Digest); err != nil {
			return err
		}
	}
	if document.Config != nil {
		document.Layers = append(document.Layers, *document.Config)
	}
	for _, blob := range document.Layers {
		if err := i.addBlob(blob); err != nil {
			return err
		}
	}
	i.Documents = append(i.Documents, data)
	return nil
}

func (i *Image) addBlob(blob oci.Descriptor) error {
	name, err := blobPath(blob.Digest)
	if err != nil {
		return err
	}
	content, err := i.files.open(name)
	if err != nil {
		return err
	}
	if content.Size() != blob.Size {
		return fmt.Errorf("blob %s has %d bytes, expected %d", name, content.Size(), blob.Size)
	}
	i.Blobs = append(i.Blobs, Blob{Digest: blob.Digest.String(), Content: content})
	return nil
}

// readDockerArchive creates an OCI manifest for the files that manifest.json lists.
func (i *Image) readDockerArchive() error {
	var list []struct {
		Config string
		Layers []string
	}
	if _, err := i.readJSON("manifest.json", &list); err != nil {
		return err
	}
	if len(list) != 1 {
		return fmt.Errorf("manifest.json lists %d images; create the archive with 'docker save' and a single image", len(list))
	}
	config, err := i.addFile(list[0].Config)
	if err != nil {
		return err
	}
	config.MediaType = oci.MediaTypeImageConfig
	manifest := oci.Manifest{SchemaVersion: 2, MediaType: oci.MediaTypeImageManifest, Config: config, Layers: []oci.Descriptor{}}
	for _, name := range list[0].Layers {
		layer, err := i.addFile(name)
		if err != nil {
			return err
		}
		manifest.Layers = append(manifest.Layers, layer)
	}
	data, err := json.Marshal(manifest)
	if err != nil {
		return err
	}
	i.Documents = append(i.Documents, data)
	return nil
}

// addFile appends the named file to i.Blobs and returns an OCI layer descriptor for it.
func (i *Image) addFile(name string) (oci.Descriptor, error) {
	content, err := i.files.open(name)
	if err != nil {
		return oci.Descriptor{}, err
	}
	hash := sha256.New()
	if _, err := io.Copy(hash, io.NewSectionReader(content, 0, content.Size())); err != nil {
		return oci.Descriptor{}, fmt.Errorf("compute digest for file %s: %w", name, err)
	}
	sum := digest.NewDigest(digest.SHA256, hash)
	if path.Dir(name) == "blobs/sha256" && path.Base(name) != sum.Encoded() {
		return oci.Descriptor{}, fmt.Errorf("blob %s does not match its digest", name)
	}
	i.Blobs = append(i.Blobs, Blob{Digest: sum.String(), Content: content})
	return oci.Descriptor{MediaType: detectLayerMediaType(content), Digest: sum, Size: content.Size()}, nil
}

// detectLayerMediaType returns the OCI layer media type that matches the content's compression.
func detectLayerMediaType(content io.ReaderAt) string {
	magic := make([]byte, 4)
	_, _ = content.ReadAt(magic, 0) // a file too short for a magic number counts as uncompressed
	switch {
	case bytes.HasPrefix(magic, []byte{0x1f, 0x8b}):
		return oci.MediaTypeImageLayerGzip
	case bytes.Equal(magic, []byte{0x28, 0xb5, 0x2f, 0xfd}):
		return oci.MediaTypeImageLayerZstd
	}
	return oci.MediaTypeImageLayer
}
