package registry

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/mesh-control/mesh/schema"
)

// document is a manifest or an index, as the bytes its digest is of.
type document struct {
	mediaType string
	data      []byte
}

func (d document) digest() string { return schema.Digest(d.data) }

// source is where an image is read from while it is copied.
type source interface {
	// document reads a manifest or index by tag or digest.
	document(ctx context.Context, reference string) (document, error)
	// blob opens a blob.
	blob(ctx context.Context, digest string, size int64) (io.ReadCloser, error)
}

// MaxDocument is the size of manifest that every registry accepts.
const MaxDocument = 4 << 20

// meshSource reads from a repository of the mesh's own registry.
type meshSource struct {
	client     *Client
	repository string
}

func (s meshSource) document(ctx context.Context, reference string) (document, error) {
	return s.client.document(ctx, s.repository, reference)
}

func (s meshSource) blob(ctx context.Context, digest string, _ int64) (io.ReadCloser, error) {
	body, _, err := s.client.Blob(ctx, s.repository, digest)
	return body, err
}

// layoutSource reads from an OCI image layout on disk.
type layoutSource struct{ dir string }

// root gives the digest of the one image or index the layout holds.
func (s layoutSource) root() (string, error) {
	text, err := os.ReadFile(filepath.Join(s.dir, "index.json"))
	if err != nil {
		return "", err
	}
	index, err := v1.ParseIndexManifest(bytes.NewReader(text))
	if err != nil {
		return "", fmt.Errorf("index.json: %w", err)
	}
	if len(index.Manifests) != 1 {
		return "", fmt.Errorf("index.json names %d images and must name one", len(index.Manifests))
	}
	return index.Manifests[0].Digest.String(), nil
}

func (s layoutSource) path(digest string) string {
	return filepath.Join(s.dir, "blobs", "sha256", strings.TrimPrefix(digest, "sha256:"))
}

func (s layoutSource) document(_ context.Context, reference string) (document, error) {
	if !IsDigest(reference) {
		return document{}, permanent{fmt.Errorf("%q is not a digest", reference)}
	}
	data, err := os.ReadFile(s.path(reference))
	if err != nil {
		return document{}, permanent{err}
	}
	return parseDocument(data)
}

// parseDocument reads the media type of a manifest or index from its content.
func parseDocument(data []byte) (document, error) {
	var head struct {
		MediaType string          `json:"mediaType"`
		Manifests json.RawMessage `json:"manifests"`
	}
	if err := json.Unmarshal(data, &head); err != nil {
		return document{}, permanent{err}
	}
	if head.MediaType == "" { // optional in OCI documents
		head.MediaType = mediaTypeImage
		if head.Manifests != nil {
			head.MediaType = mediaTypeIndex
		}
	}
	return document{mediaType: head.MediaType, data: data}, nil
}

func (s layoutSource) blob(_ context.Context, digest string, size int64) (io.ReadCloser, error) {
	file, err := os.Open(s.path(digest))
	if err != nil {
		return nil, permanent{err}
	}
	return verify(file, digest, size), nil
}

// imageSource reads from an image in memory or on disk that a library made.
type imageSource struct{ image v1.Image }

func (s imageSource) document(context.Context, string) (document, error) {
	data, err := s.image.RawManifest()
	if err != nil {
		return document{}, permanent{err}
	}
	mediaType, err := s.image.MediaType()
	return document{mediaType: string(mediaType), data: data}, err
}

func (s imageSource) blob(_ context.Context, digest string, _ int64) (io.ReadCloser, error) {
	config, err := s.image.RawConfigFile()
	if err != nil {
		return nil, permanent{err}
	}
	if schema.Digest(config) == digest {
		return io.NopCloser(bytes.NewReader(config)), nil
	}
	hash, err := v1.NewHash(digest)
	if err != nil {
		return nil, permanent{err}
	}
	layer, err := s.image.LayerByDigest(hash)
	if err != nil {
		return nil, permanent{err}
	}
	return layer.Compressed()
}
