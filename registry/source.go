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

// rawManifest is an unparsed OCI manifest or index.
type rawManifest struct {
	mediaType string
	data      []byte
}

func (d rawManifest) digest() string { return schema.Digest(d.data) }

// imageReader provides the manifests and blobs of an image being copied.
type imageReader interface {
	// getRawManifest reads a manifest or index by tag or digest.
	getRawManifest(ctx context.Context, reference string) (rawManifest, error)
	// openBlob opens a blob by digest.
	openBlob(ctx context.Context, digest string, size int64) (io.ReadCloser, error)
}

// MaxDocument is the largest manifest size that every registry accepts.
const MaxDocument = 4 << 20

// meshSource reads from a repository of the mesh's own registry.
type meshSource struct {
	client     *Client
	repository string
}

func (s meshSource) getRawManifest(ctx context.Context, reference string) (rawManifest, error) {
	return s.client.getRawManifest(ctx, s.repository, reference)
}

func (s meshSource) openBlob(ctx context.Context, digest string, _ int64) (io.ReadCloser, error) {
	body, _, err := s.client.Blob(ctx, s.repository, digest)
	return body, err
}

// layoutSource reads from an OCI image layout on disk.
type layoutSource struct{ dir string }

// rootDigest returns the digest of the layout's only image or index.
func (s layoutSource) rootDigest() (string, error) {
	text, err := os.ReadFile(filepath.Join(s.dir, "index.json"))
	if err != nil {
		return "", err
	}
	index, err := v1.ParseIndexManifest(bytes.NewReader(text))
	if err != nil {
		return "", fmt.Errorf("parse index.json: %w", err)
	}
	if len(index.Manifests) != 1 {
		return "", fmt.Errorf("index.json lists %d images, expected 1", len(index.Manifests))
	}
	return index.Manifests[0].Digest.String(), nil
}

func (s layoutSource) blobPath(digest string) string {
	return filepath.Join(s.dir, "blobs", "sha256", strings.TrimPrefix(digest, "sha256:"))
}

func (s layoutSource) getRawManifest(_ context.Context, reference string) (rawManifest, error) {
	if !IsDigest(reference) {
		return rawManifest{}, permanentError{fmt.Errorf("%q is not a digest", reference)}
	}
	data, err := os.ReadFile(s.blobPath(reference))
	if err != nil {
		return rawManifest{}, permanentError{err}
	}
	return newRawManifest(data)
}

// newRawManifest wraps the JSON of an OCI manifest or index, and detects its media type.
func newRawManifest(data []byte) (rawManifest, error) {
	var head struct {
		MediaType string          `json:"mediaType"`
		Manifests json.RawMessage `json:"manifests"`
	}
	if err := json.Unmarshal(data, &head); err != nil {
		return rawManifest{}, permanentError{err}
	}
	if head.MediaType == "" { // the mediaType field is optional in OCI manifests and indexes
		head.MediaType = mediaTypeImage
		if head.Manifests != nil {
			head.MediaType = mediaTypeIndex
		}
	}
	return rawManifest{mediaType: head.MediaType, data: data}, nil
}

func (s layoutSource) openBlob(_ context.Context, digest string, size int64) (io.ReadCloser, error) {
	file, err := s.openBlobUnverified(digest)
	if err != nil {
		return nil, err
	}
	return newVerifyingReader(file, digest, size), nil
}

func (s layoutSource) openBlobUnverified(digest string) (io.ReadCloser, error) {
	file, err := os.Open(s.blobPath(digest))
	if err != nil {
		return nil, permanentError{err}
	}
	return file, nil
}

func (s layoutSource) verifyBlob(ctx context.Context, digest string, size int64) error {
	body, err := s.openBlob(ctx, digest, size)
	if err != nil {
		return err
	}
	defer body.Close()
	_, err = io.Copy(io.Discard, body)
	return err
}

// imageSource reads from a go-containerregistry image.
type imageSource struct{ image v1.Image }

func (s imageSource) getRawManifest(context.Context, string) (rawManifest, error) {
	data, err := s.image.RawManifest()
	if err != nil {
		return rawManifest{}, permanentError{err}
	}
	mediaType, err := s.image.MediaType()
	return rawManifest{mediaType: string(mediaType), data: data}, err
}

func (s imageSource) openBlob(_ context.Context, digest string, _ int64) (io.ReadCloser, error) {
	config, err := s.image.RawConfigFile()
	if err != nil {
		return nil, permanentError{err}
	}
	if schema.Digest(config) == digest {
		return io.NopCloser(bytes.NewReader(config)), nil
	}
	hash, err := v1.NewHash(digest)
	if err != nil {
		return nil, permanentError{err}
	}
	layer, err := s.image.LayerByDigest(hash)
	if err != nil {
		return nil, permanentError{err}
	}
	return layer.Compressed()
}
