package registry

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/mesh-control/mesh/schema"
)

// indexEntry is the descriptor of one platform's image in an index.
type indexEntry struct {
	ociDescriptor
	Platform v1.Platform `json:"platform"`
}

func newIndex(entries []indexEntry) map[string]any {
	return map[string]any{"schemaVersion": 2, "mediaType": mediaTypeIndex, "manifests": entries}
}

// MergeLayouts writes an OCI layout into dir that has an index of the single-platform images in other layouts.
// The images keep their digests. All directories must be on one file system, because the blobs are linked.
func MergeLayouts(dir string, layouts []string) (Image, error) {
	if err := createOCILayoutDir(dir); err != nil {
		return Image{}, err
	}
	var entries []indexEntry
	var platforms []string
	for _, layout := range layouts {
		entry, err := describeLayoutImage(layout)
		if err == nil {
			err = linkBlobs(dir, layout)
		}
		if err != nil {
			return Image{}, fmt.Errorf("add the image in %s to an index: %w", layout, err)
		}
		entries, platforms = append(entries, entry), append(platforms, entry.Platform.OS+"/"+entry.Platform.Architecture)
	}
	root, err := writeJSONBlob(dir, mediaTypeIndex, newIndex(entries))
	if err != nil {
		return Image{}, err
	}
	return Image{Digest: root.Digest, Size: root.Size, MediaType: mediaTypeIndex, Platforms: platforms}, writeLayoutRoot(dir, root)
}

// describeLayoutImage returns the index entry for the image in a layout. It fails if the layout has an index.
func describeLayoutImage(layout string) (entry indexEntry, _ error) {
	manifest, err := readLayoutManifest(layout)
	if err != nil {
		return entry, err
	}
	config, err := os.ReadFile(blobPath(layout, manifest.Config.Digest.String()))
	if err != nil {
		return entry, err
	}
	if err := json.Unmarshal(config, &entry.Platform); err != nil { // a config has the fields of a platform
		return entry, err
	}
	entry.MediaType = string(manifest.MediaType)
	if entry.Digest, err = (layoutSource{layout}).rootDigest(); err != nil {
		return entry, err
	}
	info, err := os.Stat(blobPath(layout, entry.Digest))
	if err != nil {
		return entry, err
	}
	entry.Size = info.Size()
	return entry, nil
}

func linkBlobs(dir, layout string) error {
	blobs, err := os.ReadDir(filepath.Join(layout, "blobs", "sha256"))
	if err != nil {
		return err
	}
	for _, blob := range blobs {
		digest := "sha256:" + blob.Name()
		if err := os.Link(blobPath(layout, digest), blobPath(dir, digest)); err != nil && !os.IsExist(err) {
			return err
		}
	}
	return nil
}

// PushLayoutPlatform is like [Client.PushLayout] for an image of one platform. If the name already refers to an
// index with other platforms, it keeps those, and replaces only the image's own.
func (c *Client) PushLayoutPlatform(ctx context.Context, dir, reference string) error {
	r, err := ParseReference(reference)
	if err != nil {
		return err
	}
	repository := r.CarriedRepository()
	old, err := c.getRawManifest(ctx, repository, r.digestOrTag())
	if err != nil && !NotFound(err) {
		return fmt.Errorf("import image %s: %w", reference, err)
	}
	var index v1.IndexManifest
	added, err := describeLayoutImage(dir)
	if err != nil || json.Unmarshal(old.data, &index) != nil || len(index.Manifests) == 0 {
		_, err := c.PushLayout(ctx, dir, reference)
		return err
	}
	entries := []indexEntry{added}
	for _, m := range index.Manifests {
		if m.Platform != nil && m.Platform.OS == added.Platform.OS && m.Platform.Architecture != added.Platform.Architecture {
			entries = append(entries, indexEntry{ociDescriptor{MediaType: string(m.MediaType), Digest: m.Digest.String(), Size: m.Size}, *m.Platform})
		}
	}
	merged := rawManifest{mediaType: mediaTypeIndex}
	if merged.data, err = schema.Canonical(newIndex(entries)); err != nil {
		return err
	}
	if _, err := c.pushOCILayout(ctx, dir, copyTarget{repository: repository}); err != nil {
		return fmt.Errorf("import image %s: %w", reference, err)
	}
	for _, tag := range []string{ContentTag(merged.digest()), r.Tag} {
		if err := c.putManifest(ctx, repository, tag, merged); err != nil {
			return fmt.Errorf("import image %s: %w", reference, err)
		}
	}
	return nil
}
