package registry

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
)

// Piece is one manifest, index or blob of a published module.
type Piece struct {
	Repository string   `json:"repository"`
	Digest     string   `json:"digest"`
	Size       int64    `json:"size"`
	MediaType  string   `json:"mediaType,omitempty"` // empty for a blob
	Tags       []string `json:"tags,omitempty"`      // empty for a blob
	From       string   `json:"from,omitempty"`      // if the blob was already exported from another repository, Unpack mounts it from there
}

// Pack exports a published module, including its images and attachments. It calls the callback for every OCI
// manifest and blob. Referenced content comes before the manifest that refers to it, as [Client.Unpack]
// requires. The callback's reader is nil for a blob that was already exported.
func (c *Client) Pack(ctx context.Context, module, digest string, each func(Piece, io.Reader) error) error {
	return c.NewPacker(each).Module(ctx, module, digest)
}

// NewPacker returns a Packer that exports content from this registry. The Packer passes every exported
// manifest and blob to the callback, as [Client.Pack] does.
func (c *Client) NewPacker(each func(Piece, io.Reader) error) *Packer {
	return &Packer{from: c, each: each, blobRepos: map[string]string{}, done: map[string]bool{}}
}

// Mapping exports the image that was imported under name, including its tag.
func (p *Packer) Mapping(ctx context.Context, name string) error {
	r, err := ParseReference(name)
	if err == nil {
		err = p.exportManifest(ctx, r.CarriedRepository(), r.Tag)
	}
	if err != nil {
		return fmt.Errorf("export image %s from the registry: %w", name, err)
	}
	return nil
}

// Module exports a published module with its images and attachments.
func (p *Packer) Module(ctx context.Context, module, digest string) error {
	manifest, err := p.from.Manifest(ctx, module, digest)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(manifest.Artifacts)) {
		if image := imageDigest(manifest.Artifacts[name]); image != "" && err == nil {
			err = p.exportManifest(ctx, ImageRepository(module, name), image)
		}
	}
	if err == nil {
		err = p.exportManifest(ctx, ManifestRepository(module), digest)
	}
	if err != nil {
		return fmt.Errorf("export module %s from the registry: %w", module, err)
	}
	return nil
}

// Packer exports several modules and images from the registry, for example into a backup. It reads shared
// blobs only once.
type Packer struct {
	from      *Client
	each      func(Piece, io.Reader) error
	blobRepos map[string]string // blob digest -> repository it was first packed for
	done      map[string]bool
}

// exportManifest exports an OCI manifest or index after its child manifests, blobs and attachments.
func (p *Packer) exportManifest(ctx context.Context, repository, reference string) error {
	d, err := p.from.getRawManifest(ctx, repository, reference)
	if err != nil {
		return err
	}
	if p.done[repository+"@"+reference] {
		return nil
	}
	p.done[repository+"@"+reference] = true
	content, err := contentFromManifest(repository, d)
	if err != nil {
		return err
	}
	for _, child := range content.Children {
		if err := p.exportManifest(ctx, repository, child); err != nil {
			return err
		}
	}
	for _, blob := range content.Blobs {
		if err := p.exportBlob(ctx, repository, blob); err != nil {
			return err
		}
	}
	tags := []string{ContentTag(d.digest())}
	if placeholder, ok := parsePlaceholder(d); ok {
		tags = append(tags, deferredTag(placeholder.Layers[0].Digest))
	}
	if !IsDigest(reference) {
		tags = append(tags, reference)
	} else if err := p.exportAttachments(ctx, repository, reference); err != nil {
		return err
	}
	piece := Piece{Repository: repository, Digest: d.digest(), Size: int64(len(d.data)), MediaType: d.mediaType, Tags: tags}
	return p.each(piece, bytes.NewReader(d.data))
}

// exportAttachments exports the attachments and the OCI referrers index of the manifest with the given
// digest.
func (p *Packer) exportAttachments(ctx context.Context, repository, digest string) error {
	list, err := p.from.readReferrers(ctx, repository, digest)
	if err != nil || len(list.Manifests) == 0 {
		return err
	}
	return p.exportManifest(ctx, repository, ReferrersTag(digest))
}

func (p *Packer) exportBlob(ctx context.Context, repository string, blob Blob) error {
	mountFrom := p.blobRepos[blob.Digest]
	piece := Piece{Repository: repository, Digest: blob.Digest, Size: blob.Size, From: mountFrom}
	switch mountFrom {
	case repository:
		return nil
	case "":
		p.blobRepos[blob.Digest] = repository
	default:
		return p.each(piece, nil)
	}
	body, size, err := p.from.Blob(ctx, repository, blob.Digest)
	if err != nil {
		return err
	}
	defer body.Close()
	piece.Size = size
	return p.each(piece, body)
}

// Unpack uploads one manifest or blob that [Client.Pack] exported. It calls openContent once per upload
// attempt, and not at all if the registry already has the blob.
func (c *Client) Unpack(ctx context.Context, piece Piece, openContent func() (io.ReadCloser, error)) error {
	if piece.MediaType == "" {
		if piece.From == "" {
			return c.PushBlob(ctx, piece.Repository, piece.Digest, piece.Size, openContent)
		}
		done, err := c.MountBlob(ctx, piece.Repository, piece.Digest, piece.From)
		if err == nil && !done {
			err = fmt.Errorf("repository %s: registry declined to mount blob %s from repository %s", piece.Repository, piece.Digest, piece.From)
		}
		return err
	}
	body, err := openContent()
	if err != nil {
		return err
	}
	defer body.Close()
	d := rawManifest{mediaType: piece.MediaType}
	if d.data, err = io.ReadAll(io.LimitReader(body, MaxDocument)); err != nil {
		return err
	}
	if d.digest() != piece.Digest {
		return fmt.Errorf("%w: wanted %s, got %s", ErrDigest, piece.Digest, d.digest())
	}
	_, isPlaceholder := parsePlaceholder(d)
	for _, tag := range piece.Tags {
		if isPlaceholder && c.checkManifestExists(ctx, piece.Repository, tag) == nil {
			continue // the installer has imported the image, or a more recent URL
		}
		if err := c.putManifest(ctx, piece.Repository, tag, d); err != nil {
			return err
		}
	}
	return nil
}
