package registry

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// Saved describes an image written by [Client.SaveImage].
type Saved struct {
	Digest  string   // digest of the image or index that the reference resolved to
	DiffIDs []string // digests of the uncompressed layers
	OnBuild []string // the image's ONBUILD instructions
}

// savedImage is one entry of manifest.json in a tar made by `docker save`.
type savedImage struct {
	Config   string
	RepoTags []string
	Layers   []string
}

// SaveImage writes an imported or external image to w as a tar for `docker load`, with the given tag. The
// unnamed parameter is no longer used.
//
// Each layer is verified as it is written, and the tar's manifest is written last. A damaged layer therefore
// leaves a tar without a manifest, which no engine can load.
func (c *Client) SaveImage(ctx context.Context, reference, platform, tag, _ string, w io.Writer) (Saved, error) {
	p, err := splitPlatform(platform)
	if err != nil {
		return Saved{}, err
	}
	image, err := c.resolveBaseImage(ctx, reference, p)
	if err != nil {
		return Saved{}, fmt.Errorf("export image %s as a tar archive: %w", reference, err)
	}
	diffIDs, err := image.writeDockerArchive(ctx, tag, w)
	if err != nil {
		return Saved{}, fmt.Errorf("export image %s as a tar archive: %w", reference, err)
	}
	return Saved{Digest: image.digest, DiffIDs: diffIDs, OnBuild: image.config.Config.OnBuild}, nil
}

func (b *baseImage) writeDockerArchive(ctx context.Context, tag string, w io.Writer) ([]string, error) {
	tw := tar.NewWriter(w)
	put := func(name string, size int64, r io.Reader) error {
		if err := tw.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o644, Size: size}); err != nil {
			return err
		}
		_, err := io.Copy(tw, r)
		return err
	}
	var names, diffIDs []string
	for i, l := range b.manifest.Layers {
		name := fmt.Sprintf("layer-%d.tar", i)
		body, err := b.source.openBlob(ctx, l.Digest.String(), l.Size)
		if err != nil {
			return nil, err
		}
		if err := errors.Join(put(name, l.Size, body), body.Close()); err != nil {
			return nil, fmt.Errorf("copy layer %s: %w", l.Digest, err)
		}
		names = append(names, name)
		diffIDs = append(diffIDs, b.config.RootFS.DiffIDs[i].String())
	}
	config, err := b.configForEngine(tag)
	if err != nil {
		return nil, err
	}
	if err := put("config.json", int64(len(config)), bytes.NewReader(config)); err != nil {
		return nil, err
	}
	index, err := json.Marshal([]savedImage{{Config: "config.json", RepoTags: []string{tag}, Layers: names}})
	if err != nil {
		return nil, err
	}
	if err := put("manifest.json", int64(len(index)), bytes.NewReader(index)); err != nil {
		return nil, err
	}
	return diffIDs, tw.Close()
}

// configForEngine returns the image config, adjusted for loading into a container engine. It adds any missing
// per-layer history entries, which Podman requires.
//
// It also writes the tag into the config, so that each tag has its own image ID. If two builders shared an
// image ID, one could remove the image while the other was loading it.
func (b *baseImage) configForEngine(tag string) ([]byte, error) {
	var config map[string]any
	decoder := json.NewDecoder(bytes.NewReader(b.rawConfig))
	decoder.UseNumber()
	if err := decoder.Decode(&config); err != nil {
		return nil, fmt.Errorf("read image config: %w", err)
	}
	config["comment"] = tag // makes the image ID unique without affecting derived images, which do not inherit the comment
	historyLayers := 0
	for _, h := range b.config.History {
		if !h.EmptyLayer {
			historyLayers++
		}
	}
	if historyLayers != len(b.manifest.Layers) {
		config["history"] = make([]v1.History, len(b.manifest.Layers))
	}
	return json.Marshal(config)
}

// Inspect looks up an upstream image without copying it. It is a dry run of [Client.Mirror].
func (c *Client) Inspect(ctx context.Context, reference string, platforms []string) (Mirrored, error) {
	r, err := ParseReference(reference)
	if err != nil {
		return Mirrored{}, permanentError{err}
	}
	from, root, err := c.findTrustedImage(ctx, r)
	if err != nil {
		return Mirrored{}, fmt.Errorf("look up image %s: %w", reference, err)
	}
	platforms = platformsToCopy(ctx, root, platforms)
	_, carried := from.(meshSource)
	found := Mirrored{Upstream: root.digest(), Carried: carried}
	if types.MediaType(root.mediaType).IsIndex() && len(platforms) > 0 {
		if root, err = filterPlatforms(root, platforms); err != nil {
			return Mirrored{}, fmt.Errorf("select platforms from image %s: %w", reference, err)
		}
	}
	found.Image = Image{Digest: root.digest(), Size: int64(len(root.data)), MediaType: root.mediaType}
	if found.Platforms, err = c.listPlatforms(ctx, from, root); err != nil {
		return Mirrored{}, fmt.Errorf("list platforms of image %s: %w", reference, err)
	}
	return found, nil
}

// listPlatforms returns the sorted platforms of an image or index.
func (c *Client) listPlatforms(ctx context.Context, from imageReader, d rawManifest) ([]string, error) {
	if !types.MediaType(d.mediaType).IsIndex() {
		manifest, err := v1.ParseManifest(bytes.NewReader(d.data))
		if err != nil {
			return nil, err
		}
		return c.readImagePlatform(ctx, from, manifest)
	}
	index, err := v1.ParseIndexManifest(bytes.NewReader(d.data))
	if err != nil {
		return nil, err
	}
	var all []string
	for _, child := range index.Manifests {
		switch {
		case child.Platform == nil:
			childDocument, err := from.getRawManifest(ctx, child.Digest.String())
			if err != nil {
				return nil, err
			}
			found, err := c.listPlatforms(ctx, from, childDocument)
			if err != nil {
				return nil, err
			}
			all = append(all, found...)
		case child.Platform.OS != "unknown":
			all = append(all, child.Platform.OS+"/"+child.Platform.Architecture)
		}
	}
	slices.Sort(all)
	return slices.Compact(all), nil
}
