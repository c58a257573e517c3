package registry

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
)

// Piece is one thing of those that a published module consists of: a manifest, an index or a blob.
type Piece struct {
	Repository string   `json:"repository"`
	Digest     string   `json:"digest"`
	Size       int64    `json:"size"`
	MediaType  string   `json:"mediaType,omitempty"` // of a manifest or an index
	Tags       []string `json:"tags,omitempty"`      // likewise
	From       string   `json:"from,omitempty"`      // of a blob: the repository of an earlier piece that has it, and its bytes
}

// Pack gives every piece of a published module, with images and attachments, in an order in which
// [Client.Unpack] puts them into another registry: what is named goes before what names it. The
// content of a piece that another one has already is nil.
func (c *Client) Pack(ctx context.Context, module, digest string, each func(Piece, io.Reader) error) error {
	return c.NewPacker(each).Module(ctx, module, digest)
}

// NewPacker returns a packer that passes pieces to each, as [Client.Pack] does.
func (c *Client) NewPacker(each func(Piece, io.Reader) error) *Packer {
	return &Packer{from: c, each: each, places: map[string]string{}, done: map[string]bool{}}
}

// Mapping packs a mapped image with its name.
func (p *Packer) Mapping(ctx context.Context, name string) error {
	r, err := ParseReference(name)
	if err == nil {
		err = p.document(ctx, r.CarriedRepository(), r.Tag)
	}
	if err != nil {
		return fmt.Errorf("pack image %s: %w", name, err)
	}
	return nil
}

// Module packs a published module.
func (p *Packer) Module(ctx context.Context, module, digest string) error {
	manifest, err := p.from.Manifest(ctx, module, digest)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(manifest.Artifacts)) {
		if image := imageOf(manifest.Artifacts[name]); image != "" && err == nil {
			err = p.document(ctx, ImageRepository(module, name), image)
		}
	}
	if err == nil {
		err = p.document(ctx, ManifestRepository(module), digest)
	}
	if err != nil {
		return fmt.Errorf("pack module %s: %w", module, err)
	}
	return nil
}

// Packer packs several modules and images, reading the blobs that they share once.
type Packer struct {
	from   *Client
	each   func(Piece, io.Reader) error
	places map[string]string // blob to a repository that was given it
	done   map[string]bool
}

// document gives a manifest or an index by its digest, after what is attached to it.
func (p *Packer) document(ctx context.Context, repository, reference string) error {
	d, err := p.from.document(ctx, repository, reference)
	if err != nil {
		return err
	}
	if p.done[repository+"@"+reference] {
		return nil
	}
	p.done[repository+"@"+reference] = true
	content, err := contentOf(repository, d)
	if err != nil {
		return err
	}
	for _, child := range content.Children {
		if err := p.document(ctx, repository, child); err != nil {
			return err
		}
	}
	for _, blob := range content.Blobs {
		if err := p.blob(ctx, repository, blob); err != nil {
			return err
		}
	}
	tags := []string{ContentTag(d.digest())}
	if !IsDigest(reference) {
		tags = append(tags, reference)
	} else if err := p.attached(ctx, repository, reference); err != nil {
		return err
	}
	return p.each(Piece{Repository: repository, Digest: d.digest(), Size: int64(len(d.data)), MediaType: d.mediaType, Tags: tags}, bytes.NewReader(d.data))
}

// attached gives what is attached to a digest, and the list of it.
func (p *Packer) attached(ctx context.Context, repository, digest string) error {
	list, err := p.from.referrers(ctx, repository, digest)
	if err != nil || len(list.Manifests) == 0 {
		return err
	}
	return p.document(ctx, repository, ReferrersTag(digest))
}

func (p *Packer) blob(ctx context.Context, repository string, blob Blob) error {
	place := p.places[blob.Digest]
	piece := Piece{Repository: repository, Digest: blob.Digest, Size: blob.Size, From: place}
	switch place {
	case repository:
		return nil
	case "":
		p.places[blob.Digest] = repository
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

// Unpack puts a piece into this registry. open is called once for every attempt; nobody calls it
// for what is there already.
func (c *Client) Unpack(ctx context.Context, piece Piece, open func() (io.ReadCloser, error)) error {
	if piece.MediaType == "" {
		if piece.From == "" {
			return c.PushBlob(ctx, piece.Repository, piece.Digest, piece.Size, open)
		}
		done, err := c.MountBlob(ctx, piece.Repository, piece.Digest, piece.From)
		if err == nil && !done {
			err = fmt.Errorf("the registry does not give %s the blob %s of %s", piece.Repository, piece.Digest, piece.From)
		}
		return err
	}
	body, err := open()
	if err != nil {
		return err
	}
	defer body.Close()
	d := document{mediaType: piece.MediaType}
	if d.data, err = io.ReadAll(io.LimitReader(body, MaxDocument)); err != nil {
		return err
	}
	if d.digest() != piece.Digest {
		return fmt.Errorf("%w: wanted %s, got %s", ErrDigest, piece.Digest, d.digest())
	}
	for _, tag := range piece.Tags {
		if err := c.put(ctx, piece.Repository, tag, d); err != nil {
			return err
		}
	}
	return nil
}
