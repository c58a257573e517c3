package registry

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/klauspost/compress/zstd"
)

// WalkImage calls visit with the absolute path of every entry in an image's layers, and returns
// the image's environment. It also visits files that a later layer deletes.
func (c *Client) WalkImage(ctx context.Context, reference, platform string, visit func(name string)) ([]string, error) {
	return c.ReadImageFiles(ctx, reference, platform, func(header *tar.Header, _ io.Reader) error {
		visit(path.Join("/", header.Name))
		return nil
	})
}

// ReadImageFiles is like [Client.WalkImage], with each entry's header and content. It stops at the first error of visit.
func (c *Client) ReadImageFiles(ctx context.Context, reference, platform string, visit func(*tar.Header, io.Reader) error) ([]string, error) {
	wanted, err := splitPlatform(platform)
	if err != nil {
		return nil, err
	}
	image, err := c.resolveBaseImage(ctx, reference, wanted)
	if err != nil {
		return nil, fmt.Errorf("read image %s: %w", reference, err)
	}
	for _, layer := range image.manifest.Layers {
		if err := image.visitLayerFiles(ctx, layer, visit); err != nil {
			return nil, fmt.Errorf("read layer %s of image %s: %w", layer.Digest, reference, err)
		}
	}
	return image.config.Config.Env, nil
}

func (b *baseImage) visitLayerFiles(ctx context.Context, layer v1.Descriptor, visit func(*tar.Header, io.Reader) error) error {
	body, err := b.source.openBlob(ctx, layer.Digest.String(), layer.Size)
	if err != nil {
		return err
	}
	defer body.Close()
	var plain io.Reader = body
	switch mediaType := string(layer.MediaType); {
	case strings.HasSuffix(mediaType, "gzip"):
		if plain, err = gzip.NewReader(body); err != nil {
			return err
		}
	case strings.HasSuffix(mediaType, "zstd"):
		decoder, err := zstd.NewReader(body)
		if err != nil {
			return err
		}
		defer decoder.Close()
		plain = decoder
	}
	for r := tar.NewReader(plain); ; {
		header, err := r.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := visit(header, r); err != nil {
			return err
		}
	}
}
