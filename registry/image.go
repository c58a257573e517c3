package registry

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/mesh-control/mesh/internal/input"
)

const (
	mediaTypeImage = string(types.OCIManifestSchema1)
	mediaTypeIndex = string(types.OCIImageIndex)
)

// documentTypes is the Accept header for manifest requests.
var documentTypes = strings.Join([]string{
	mediaTypeImage, mediaTypeIndex, string(types.DockerManifestSchema2), string(types.DockerManifestList),
}, ", ")

// Image describes a pushed or mirrored image.
type Image struct {
	Digest    string // digest of the manifest or index
	Size      int64  // size of the manifest or index, excluding layers
	MediaType string
	Platforms []string // "os/arch", sorted
}

// ContentTag returns the tag "m-<hex>" for a manifest digest. Mesh sets this tag on every manifest, because
// registry garbage collectors delete untagged manifests.
func ContentTag(digest string) string { return "m-" + strings.TrimPrefix(digest, "sha256:") }

// getRawManifest reads a manifest or index and verifies its digest. If reference is a tag, the expected
// digest is the one that the registry reports.
func (c *Client) getRawManifest(ctx context.Context, repository, reference string) (rawManifest, error) {
	response, err := c.sendWithRetry(ctx, request{
		method: http.MethodGet, path: "/v2/" + repository + "/manifests/" + reference,
		header: map[string]string{"Accept": documentTypes}, want: []int{http.StatusOK},
	})
	if err != nil {
		return rawManifest{}, err
	}
	defer response.Body.Close()
	data, err := input.Read(response.Body, repository+"@"+reference, MaxDocument)
	if err != nil {
		return rawManifest{}, err
	}
	found := rawManifest{mediaType: response.Header.Get("Content-Type"), data: data}
	want := reference
	if !IsDigest(reference) {
		want = response.Header.Get("Docker-Content-Digest")
	}
	if found.digest() != want {
		return rawManifest{}, fmt.Errorf("%w: wanted %s, got %s", ErrDigest, want, found.digest())
	}
	return found, nil
}

// Resolve checks that a repository has the manifest or index with the given digest. Use [NotFound] to
// distinguish absence from other errors.
func (c *Client) Resolve(ctx context.Context, repository, digest string) error {
	if err := checkRepoAndDigest(repository, digest); err != nil {
		return fmt.Errorf("look up manifest: %w", err)
	}
	if err := c.checkManifestExists(ctx, repository, digest); err != nil {
		return fmt.Errorf("look up manifest %s@%s: %w", repository, digest, err)
	}
	return nil
}

// checkManifestExists checks that a manifest or index exists, by digest or tag.
func (c *Client) checkManifestExists(ctx context.Context, repository, reference string) error {
	response, err := c.sendWithRetry(ctx, request{
		method: http.MethodHead, path: "/v2/" + repository + "/manifests/" + reference,
		header: map[string]string{"Accept": documentTypes}, want: []int{http.StatusOK},
	})
	if err != nil {
		return err
	}
	return response.Body.Close()
}

// putManifest pushes a manifest or index under a tag and verifies it by reading it back.
func (c *Client) putManifest(ctx context.Context, repository, tag string, d rawManifest) error {
	response, err := c.sendWithRetry(ctx, request{
		method: http.MethodPut, path: "/v2/" + repository + "/manifests/" + tag,
		header: map[string]string{"Content-Type": d.mediaType}, size: int64(len(d.data)),
		body: func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(d.data)), nil },
		want: []int{http.StatusCreated},
	})
	if err != nil {
		return fmt.Errorf("push manifest %s:%s: %w", repository, tag, err)
	}
	_ = response.Body.Close()
	stored, err := c.getRawManifest(ctx, repository, d.digest())
	if err != nil {
		return fmt.Errorf("read back pushed manifest %s@%s: %w", repository, d.digest(), withDamagedBlobHint(err, d.digest()))
	}
	if !bytes.Equal(stored.data, d.data) {
		return fmt.Errorf("read back pushed manifest %s@%s: %w", repository, d.digest(), ErrDigest)
	}
	return nil
}

// PushImage pushes a go-containerregistry image and verifies its manifest by reading it back.
func (c *Client) PushImage(ctx context.Context, repository string, image v1.Image) (Image, error) {
	return c.copyImage(ctx, imageSource{image}, "", copyTarget{repository: repository})
}

// PushImageLayout pushes the one image or index of an OCI layout on disk.
func (c *Client) PushImageLayout(ctx context.Context, repository, dir string) (Image, error) {
	return c.pushOCILayout(ctx, dir, copyTarget{repository: repository})
}

func (c *Client) pushOCILayout(ctx context.Context, dir string, to copyTarget) (Image, error) {
	from := layoutSource{dir}
	root, err := from.rootDigest()
	if err != nil {
		return Image{}, fmt.Errorf("read OCI layout %s: %w", dir, err)
	}
	return c.copyImage(ctx, from, root, to)
}

// copyTarget specifies the destination of an image copy.
type copyTarget struct {
	repository string
	platforms  []string // platforms to copy; empty means all
	mountFrom  string   // a repository of the same registry that has the blobs
	tag        string   // optional tag to set in addition to the digest's [ContentTag]
}

// copyImage copies an image or index. It uploads each manifest after everything that it references, so that
// readers never see an incomplete image.
func (c *Client) copyImage(ctx context.Context, from imageReader, reference string, to copyTarget) (Image, error) {
	if !IsRepository(to.repository) {
		return Image{}, fmt.Errorf("invalid repository name %q", to.repository)
	}
	root, err := from.getRawManifest(ctx, reference)
	if err != nil {
		return Image{}, err
	}
	if IsDigest(reference) && root.digest() != reference {
		return Image{}, fmt.Errorf("%w: wanted %s, got %s", ErrDigest, reference, root.digest())
	}
	if len(to.platforms) > 0 && types.MediaType(root.mediaType).IsIndex() {
		if root, err = filterPlatforms(root, to.platforms); err != nil {
			return Image{}, err
		}
	}
	platforms, err := c.copyImageOrIndex(ctx, from, root, to)
	if err != nil {
		return Image{}, err
	}
	slices.Sort(platforms)
	platforms = slices.Compact(platforms)
	for _, wanted := range to.platforms {
		if !slices.Contains(platforms, wanted) {
			return Image{}, fmt.Errorf("image has no platform %s, only %s", wanted, strings.Join(platforms, ", "))
		}
	}
	if to.tag != "" {
		if err := c.putManifest(ctx, to.repository, to.tag, root); err != nil {
			return Image{}, err
		}
	}
	return Image{Digest: root.digest(), Size: int64(len(root.data)), MediaType: root.mediaType, Platforms: platforms}, nil
}

func (c *Client) copyImageOrIndex(ctx context.Context, from imageReader, d rawManifest, to copyTarget) ([]string, error) {
	kind := types.MediaType(d.mediaType)
	var platforms []string
	var err error
	switch {
	case kind.IsIndex():
		platforms, err = c.copyIndexChildren(ctx, from, d, to)
	case kind == types.OCIManifestSchema1 || kind == types.DockerManifestSchema2:
		platforms, err = c.copyBlobs(ctx, from, d, to)
	default:
		return nil, fmt.Errorf("%s has media type %q, which is not a supported image or index type", d.digest(), d.mediaType)
	}
	if err != nil {
		return nil, err
	}
	return platforms, c.putManifest(ctx, to.repository, ContentTag(d.digest()), d)
}

func (c *Client) copyIndexChildren(ctx context.Context, from imageReader, d rawManifest, to copyTarget) ([]string, error) {
	index, err := v1.ParseIndexManifest(bytes.NewReader(d.data))
	if err != nil {
		return nil, fmt.Errorf("parse image index %s: %w", d.digest(), err)
	}
	var platforms []string
	for _, child := range index.Manifests {
		found, err := from.getRawManifest(ctx, child.Digest.String())
		if err != nil {
			return nil, fmt.Errorf("read manifest %s listed in image index %s: %w", child.Digest, d.digest(), err)
		}
		if found.digest() != child.Digest.String() {
			return nil, fmt.Errorf("read manifest %s listed in image index %s: %w", child.Digest, d.digest(), ErrDigest)
		}
		childPlatforms, err := c.copyImageOrIndex(ctx, from, found, to)
		if err != nil {
			return nil, err
		}
		switch {
		case child.Platform == nil:
			platforms = append(platforms, childPlatforms...)
		case child.Platform.OS != "unknown": // skip attestations, which an index lists with the platform "unknown/unknown"
			platforms = append(platforms, child.Platform.OS+"/"+child.Platform.Architecture)
		}
	}
	return platforms, nil
}

func (c *Client) copyBlobs(ctx context.Context, from imageReader, d rawManifest, to copyTarget) ([]string, error) {
	manifest, err := v1.ParseManifest(bytes.NewReader(d.data))
	if err != nil {
		return nil, fmt.Errorf("parse OCI manifest %s: %w", d.digest(), err)
	}
	sizes := map[string]int64{}
	for _, layer := range append(manifest.Layers, manifest.Config) {
		digest := layer.Digest.String()
		if len(layer.URLs) > 0 || !layer.MediaType.IsDistributable() {
			return nil, fmt.Errorf("layer %s of image %s is stored outside the registry (%s) and cannot be mirrored", digest, d.digest(), layer.MediaType)
		}
		sizes[digest] = layer.Size
	}
	uploads, uploading := newUploadGroup(ctx)
	for digest, size := range sizes {
		uploads.Go(func() error {
			if to.mountFrom != "" {
				if done, err := c.MountBlob(uploading, to.repository, digest, to.mountFrom); err == nil && done {
					return nil
				}
			}
			return c.copyBlob(uploading, from, to.repository, digest, size)
		})
	}
	if err := uploads.Wait(); err != nil {
		return nil, err
	}
	return c.readImagePlatform(ctx, from, manifest)
}

// copyBlob uploads one blob. A blob from a local file is not hashed beforehand, because the registry verifies
// every upload. If the upload fails, copyBlob hashes the file to report whether it is damaged.
func (c *Client) copyBlob(ctx context.Context, from imageReader, repository, digest string, size int64) error {
	layout, local := from.(layoutSource)
	if !local {
		return c.PushBlob(ctx, repository, digest, size, func() (io.ReadCloser, error) { return from.openBlob(ctx, digest, size) })
	}
	err := c.PushBlob(ctx, repository, digest, size, func() (io.ReadCloser, error) { return layout.openBlobUnverified(digest) })
	if err != nil && ctx.Err() == nil {
		if damage := layout.verifyBlob(ctx, digest, size); errors.Is(damage, ErrDigest) {
			return fmt.Errorf("verify blob file %s: %w", layout.blobPath(digest), damage)
		}
	}
	return err
}

// readImagePlatform returns the platform in an image's config, or nil for an artifact that is not an image.
func (c *Client) readImagePlatform(ctx context.Context, from imageReader, manifest *v1.Manifest) ([]string, error) {
	if !manifest.Config.MediaType.IsConfig() || manifest.Config.Size > MaxDocument {
		return nil, nil
	}
	var data []byte
	err := c.retry(ctx, func() error {
		body, err := from.openBlob(ctx, manifest.Config.Digest.String(), manifest.Config.Size)
		if err != nil {
			return err
		}
		defer body.Close()
		data, err = io.ReadAll(body)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read image config %s: %w", manifest.Config.Digest, err)
	}
	var config struct {
		OS           string `json:"os"`
		Architecture string `json:"architecture"`
	}
	if json.Unmarshal(data, &config) != nil || config.OS == "" || config.Architecture == "" {
		return nil, nil //nolint:nilerr // only images have a platform
	}
	return []string{config.OS + "/" + config.Architecture}, nil
}

// filterPlatforms returns an image index that lists only the given platforms. This changes the index's
// digest, so callers record the original digest separately.
func filterPlatforms(d rawManifest, wanted []string) (rawManifest, error) {
	index, err := v1.ParseIndexManifest(bytes.NewReader(d.data))
	if err != nil {
		return rawManifest{}, fmt.Errorf("parse image index %s: %w", d.digest(), err)
	}
	var selected []v1.Descriptor
	var have []string
	for _, child := range index.Manifests {
		if child.Platform == nil {
			continue
		}
		platform := child.Platform.OS + "/" + child.Platform.Architecture
		have = append(have, platform)
		if slices.Contains(wanted, platform) {
			selected = append(selected, child)
		}
	}
	for _, platform := range wanted {
		if !slices.Contains(have, platform) {
			return rawManifest{}, fmt.Errorf("image has no platform %s, only %s", platform, strings.Join(have, ", "))
		}
	}
	if len(selected) == len(index.Manifests) {
		return d, nil
	}
	index.Manifests = selected
	data, err := json.Marshal(index)
	if err != nil {
		return rawManifest{}, errors.Join(errors.New("encode image index"), err)
	}
	return rawManifest{mediaType: d.mediaType, data: data}, nil
}
