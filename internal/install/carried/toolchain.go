package carried

import (
	"context"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/mesh-control/mesh/internal/build/goflags"
)

// ToolchainReference is the name of the official Go image, without a tag. [Toolchain] assembles a local
// substitute under this name, tagged with a version such as 1.27.
const ToolchainReference = "docker.io/library/golang"

// buildCache is the path of GOCACHE in a builder's toolchain containers.
const buildCache = "/cache/build"

// Toolchain assembles a container image from the system's Go installation. The image also contains a shell,
// the system's CA certificates and a precompiled standard library. If gcc and git are installed, they are
// included too.
func (s System) Toolchain(ctx context.Context, cache string) (Image, error) {
	root, version, err := s.goInstallation(ctx)
	if err != nil {
		return Image{}, fmt.Errorf("assemble image for the Go toolchain: %w", err)
	}
	reference := ToolchainReference + ":" + majorMinor(version)
	key, err := s.packagesKey(ctx) // part of the cache key, because the image includes files from Debian packages
	if err != nil {
		return Image{}, fmt.Errorf("assemble image %s: %w", reference, err)
	}
	return cachedImage(cache, "golang", strings.TrimPrefix(root, s.Root)+"\n"+version+"\n"+key, reference, func(dir string) error {
		t, err := s.goToolchainImageFiles(ctx, root)
		if err != nil {
			return err
		}
		if err := t.addCACertificates(); err != nil {
			return err
		}
		if err := t.addStdlibCache(ctx); err != nil {
			return err
		}
		t.addDir("go", 0o777)
		return writeImageLayout(dir, t, v1.Config{
			Env: []string{
				"PATH=/go/bin:/usr/local/go/bin:/usr/sbin:/usr/bin:/sbin:/bin",
				"GOPATH=/go", "GOTOOLCHAIN=local",
			},
			WorkingDir: "/go",
		})
	})
}

// majorMinor shortens go1.27.5 to 1.27.
func majorMinor(version string) string {
	parts := strings.SplitN(strings.TrimPrefix(version, "go"), ".", 3)
	return strings.Join(parts[:min(2, len(parts))], ".")
}

func (s System) goToolchainImageFiles(ctx context.Context, goRoot string) (imageFiles, error) {
	t := s.newMinimalRootFS()
	if err := t.addGoRoot(goRoot, "."); err != nil {
		return t, err
	}
	if s.arch() == runtime.GOARCH {
		if err := t.checkGoCanCompile(ctx); err != nil {
			return t, err
		}
	}
	if err := t.addDebianPackages(ctx, "gcc", "libc6-dev", "git"); err != nil {
		return t, err
	}
	return t, t.addShell(ctx)
}

// addStdlibCache seeds the image's build cache with the compiled standard library from the local GOCACHE.
// This saves about a third of the time of a first build.
//
// The cache format is undocumented, so entries that do not look as expected are skipped. Go compiles those
// packages on demand.
func (t imageFiles) addStdlibCache(ctx context.Context) error {
	cmd := exec.CommandContext(ctx, "go", "list", "-export", goflags.TrimPath, goflags.NoDWARF, "-f", "{{.BuildID}} {{.Export}}", "std")
	cmd.Env = append(os.Environ(), "GOENV=off", "GOWORK=off", "GOFLAGS=", "CGO_ENABLED=0", "GOOS=linux", "GOARCH="+t.system.arch())
	cmd.Env = append(cmd.Env, goflags.RareGC()...)
	out, err := runCommand(cmd)
	if err != nil {
		return err
	}
	for line := range strings.Lines(out) {
		id, archive, _ := strings.Cut(strings.TrimSpace(line), " ")
		action, _, _ := strings.Cut(id, "/")
		actionPrefix, err := base64.RawURLEncoding.DecodeString(action)
		if err != nil || len(actionPrefix) == 0 || archive == "" {
			continue
		}
		cache, name := filepath.Dir(filepath.Dir(archive)), hex.EncodeToString(actionPrefix)
		records, err := filepath.Glob(filepath.Join(cache, name[:2], name+"*-a"))
		if err != nil || len(records) != 1 {
			continue
		}
		record, err := os.ReadFile(records[0])
		if err != nil {
			return err
		}
		// The last field of a Go build cache entry is a timestamp. Replace it with a constant to keep the
		// image reproducible.
		words := strings.Fields(string(record))
		if len(words) != 5 || words[0] != "v1" {
			continue
		}
		text := fmt.Sprintf("%s %s %s %20s %20d\n", words[0], words[1], words[2], words[3], 1)
		imagePath := func(file string) string {
			return path.Join(buildCache, filepath.Base(filepath.Dir(file)), filepath.Base(file))
		}
		t.addTextFile(imagePath(records[0]), text, 0o644)
		t.addFile(imagePath(archive), archive, 0o644)
	}
	return nil
}
