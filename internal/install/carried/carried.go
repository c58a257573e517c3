package carried

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
)

// Image is a container image that was assembled on this machine as a substitute for a public image. It is
// stored as an OCI layout in Dir. See [Image.LocalName].
type Image struct {
	Reference string `json:"reference"` // public image reference, such as docker.io/library/postgres:15
	Dir       string `json:"directory"`
}

// format is part of every cache key. Change it whenever the same input files would produce a different image.
const format = "6"

// Maker assembles an image, or returns it from the cache directory.
type Maker func(ctx context.Context, cache string) (Image, error)

// toolchains maps each language to the Maker of its toolchain image.
var toolchains = map[string]Maker{"go": Toolchain, "node": Node, "rust": Rust, "python": Python}

// All assembles the images that a mesh needs, plus the toolchains of the given languages (all by default).
// registryBinary is the path of mesh-registry.
func (s System) All(ctx context.Context, cache, registryBinary string, languages ...string) ([]Image, error) {
	if len(languages) == 0 {
		languages = slices.Collect(maps.Keys(toolchains))
	}
	makers, err := Toolchains(languages...)
	if err != nil {
		return nil, err
	}
	if s.Root != "" {
		if !slices.Equal(languages, []string{"go"}) {
			return nil, fmt.Errorf("assemble images from %s: only the toolchain go is supported", s.Root)
		}
		makers = []Maker{s.Toolchain}
	}
	makers = append(makers, s.Providers()...)
	return Make(ctx, cache, append([]Maker{s.Busybox, s.Postgres, s.Broker, s.Registry(registryBinary), s.BuildKit(os.Stderr)}, makers...)...)
}

// Toolchains returns, for each language, the function that assembles its toolchain image.
func Toolchains(languages ...string) ([]Maker, error) {
	var makers []Maker
	for _, language := range slices.Compact(slices.Sorted(slices.Values(languages))) {
		maker, ok := toolchains[language]
		if !ok {
			return nil, fmt.Errorf("unknown toolchain %q: choose from %s", language, strings.Join(slices.Sorted(maps.Keys(toolchains)), ", "))
		}
		makers = append(makers, maker)
	}
	return makers, nil
}

// Make assembles one image per [Maker], concurrently, and returns the images in the same order.
func Make(ctx context.Context, cache string, makers ...Maker) ([]Image, error) {
	images := make([]Image, len(makers))
	group, ctx := errgroup.WithContext(ctx)
	for i, maker := range makers {
		group.Go(func() (err error) {
			images[i], err = maker(ctx, cache)
			return err
		})
	}
	return images, group.Wait()
}

// cachedImage returns the cached image for key. On a cache miss, it calls writeImage with a temporary
// directory and then renames the directory, so a partial image is never visible.
func cachedImage(cache, name, key, reference string, writeImage func(dir string) error) (Image, error) {
	sum := sha256.Sum256([]byte(format + "\n" + reference + "\n" + key))
	image := Image{Reference: reference, Dir: filepath.Join(cache, name+"-"+hex.EncodeToString(sum[:8]))}
	if _, err := os.Stat(filepath.Join(image.Dir, "index.json")); err == nil {
		return image, nil
	}
	if err := os.MkdirAll(cache, 0o755); err != nil {
		return Image{}, fmt.Errorf("assemble image %s: %w", reference, err)
	}
	dir, err := os.MkdirTemp(cache, "."+name+"-")
	if err != nil {
		return Image{}, fmt.Errorf("assemble image %s: %w", reference, err)
	}
	defer os.RemoveAll(dir)
	if err := writeImage(dir); err != nil {
		return Image{}, fmt.Errorf("assemble image %s: %w", reference, err)
	}
	if err := os.Rename(dir, image.Dir); err != nil {
		if _, statErr := os.Stat(filepath.Join(image.Dir, "index.json")); statErr == nil {
			return image, nil // another process cached the same image first
		}
		return Image{}, fmt.Errorf("assemble image %s: %w", reference, err)
	}
	return image, nil
}

func commandOutput(ctx context.Context, name string, args ...string) (string, error) {
	return runCommandInDir(ctx, "", name, args...)
}

func runCommandInDir(ctx context.Context, dir, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "LC_ALL=C")
	return runCommand(cmd)
}

// runCommand runs cmd and returns its standard output. An error includes its standard error.
func runCommand(cmd *exec.Cmd) (string, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("run %s: %w: %s", filepath.Base(cmd.Path), err, strings.TrimSpace(stderr.String()))
	}
	return string(out), nil
}
