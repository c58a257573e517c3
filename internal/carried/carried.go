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

// Image is an OCI layout on disk and the public image that it can replace. See [Image.LocalName].
type Image struct {
	Reference string `json:"reference"` // docker.io/library/postgres:15
	Dir       string `json:"directory"`
}

// format changes whenever what is written changes for the same files.
const format = "3"

// Maker makes an image, or takes it from the cache.
type Maker func(ctx context.Context, cache string) (Image, error)

// toolchains are the makers of images that bundles are compiled in.
var toolchains = map[string]Maker{"go": Toolchain, "node": Node, "rust": Rust, "python": Python}

// All makes what a mesh runs on, and the toolchains of the languages named, or of every one.
// registry is the program of [Registry].
func All(ctx context.Context, cache, registry string, languages ...string) ([]Image, error) {
	if len(languages) == 0 {
		languages = slices.Collect(maps.Keys(toolchains))
	}
	makers, err := Toolchains(languages...)
	if err != nil {
		return nil, err
	}
	return Make(ctx, cache, append([]Maker{Busybox, Postgres, Broker, Registry(registry), BuildKit(os.Stderr)}, makers...)...)
}

// Toolchains returns the makers of the languages' toolchain images.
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

// Make makes images, several at a time.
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

// cached gives the layout for a key, made by fill when the cache has none. Half of one is
// never seen: it is made beside and renamed.
func cached(cache, name, key, reference string, fill func(dir string) error) (Image, error) {
	sum := sha256.Sum256([]byte(format + "\n" + reference + "\n" + key))
	image := Image{Reference: reference, Dir: filepath.Join(cache, name+"-"+hex.EncodeToString(sum[:8]))}
	if _, err := os.Stat(filepath.Join(image.Dir, "index.json")); err == nil {
		return image, nil
	}
	if err := os.MkdirAll(cache, 0o755); err != nil {
		return Image{}, fmt.Errorf("carry %s: %w", reference, err)
	}
	dir, err := os.MkdirTemp(cache, "."+name+"-")
	if err != nil {
		return Image{}, fmt.Errorf("carry %s: %w", reference, err)
	}
	defer os.RemoveAll(dir)
	if err := fill(dir); err != nil {
		return Image{}, fmt.Errorf("carry %s: %w", reference, err)
	}
	if err := os.Rename(dir, image.Dir); err != nil {
		if _, there := os.Stat(filepath.Join(image.Dir, "index.json")); there == nil {
			return image, nil // another process was faster
		}
		return Image{}, fmt.Errorf("carry %s: %w", reference, err)
	}
	return image, nil
}

// packages is the state of the machine's packages, as a key.
func packages(ctx context.Context) (string, error) {
	return output(ctx, "dpkg-query", "-W", "-f", "${Package} ${Version} ${Architecture}\n")
}

func output(ctx context.Context, name string, args ...string) (string, error) {
	return outputIn(ctx, "", name, args...)
}

func outputIn(ctx context.Context, dir, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "LC_ALL=C")
	return said(cmd)
}

// said runs a command and gives what it printed.
func said(cmd *exec.Cmd) (string, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("run %s: %w: %s", filepath.Base(cmd.Path), err, strings.TrimSpace(stderr.String()))
	}
	return string(out), nil
}
