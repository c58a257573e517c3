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
)

// ToolchainReference is the public image that [Toolchain] stands for, without its tag, which
// is the version of Go as the public image's moving tag has it: 1.26 for every 1.26.x.
const ToolchainReference = "docker.io/library/golang"

// buildCache is where a builder has Go's cache in a container that compiles.
const buildCache = "/cache/build"

// Toolchain is the Go toolchain that this machine's `go` is, with the machine's certificates and the
// standard library compiled. It has a shell, and gcc and git if they are installed.
func Toolchain(ctx context.Context, cache string) (Image, error) {
	out, err := output(ctx, "go", "env", "GOROOT", "GOVERSION")
	if err != nil {
		return Image{}, fmt.Errorf("carry the Go toolchain: %w", err)
	}
	root, version, _ := strings.Cut(strings.TrimSpace(out), "\n")
	reference := ToolchainReference + ":" + minor(version)
	key, err := packages(ctx) // the certificates are one's
	if err != nil {
		return Image{}, fmt.Errorf("carry %s: %w", reference, err)
	}
	return cached(cache, "golang", root+"\n"+version+"\n"+key, reference, func(dir string) error {
		t, err := toolchainTree(ctx, root)
		if err != nil {
			return err
		}
		if err := t.certificates(); err != nil {
			return err
		}
		if err := t.standardLibrary(ctx); err != nil {
			return err
		}
		t.dir("go", 0o777)
		return write(dir, t, v1.Config{
			Env: []string{
				"PATH=/go/bin:/usr/local/go/bin:/usr/sbin:/usr/bin:/sbin:/bin",
				"GOPATH=/go", "GOTOOLCHAIN=local",
			},
			WorkingDir: "/go",
		})
	})
}

// minor shortens go1.26.8 to 1.26.
func minor(version string) string {
	parts := strings.SplitN(strings.TrimPrefix(version, "go"), ".", 3)
	return strings.Join(parts[:min(2, len(parts))], ".")
}

func toolchainTree(ctx context.Context, root string) (tree, error) {
	t := base()
	if err := t.goRoot(root, "."); err != nil {
		return nil, err
	}
	if err := t.checkGo(ctx); err != nil {
		return nil, err
	}
	if err := t.debianPackages(ctx, "gcc", "libc6-dev", "git"); err != nil {
		return nil, err
	}
	return t, t.shell(ctx)
}

// standardLibrary adds the standard library as this machine's Go has it compiled in its cache, where the
// cache of a compilation begins: it is a third of the work of compiling a program for the first time.
//
// Go documents neither names nor content of its cache's files. What is not found as expected is left
// out, and is compiled where it is needed.
func (t tree) standardLibrary(ctx context.Context) error {
	cmd := exec.CommandContext(ctx, "go", "list", "-export", "-trimpath", "-f", "{{.BuildID}} {{.Export}}", "std")
	cmd.Env = append(os.Environ(), "GOENV=off", "GOWORK=off", "GOFLAGS=", "CGO_ENABLED=0", "GOOS=linux", "GOARCH="+runtime.GOARCH)
	out, err := said(cmd)
	if err != nil {
		return err
	}
	for line := range strings.Lines(out) {
		id, archive, _ := strings.Cut(strings.TrimSpace(line), " ")
		action, _, _ := strings.Cut(id, "/")
		begin, err := base64.RawURLEncoding.DecodeString(action)
		if err != nil || len(begin) == 0 || archive == "" {
			continue
		}
		cache, name := filepath.Dir(filepath.Dir(archive)), hex.EncodeToString(begin)
		records, err := filepath.Glob(filepath.Join(cache, name[:2], name+"*-a"))
		if err != nil || len(records) != 1 {
			continue
		}
		record, err := os.ReadFile(records[0])
		if err != nil {
			return err
		}
		// The last word is when it was compiled: the same files give the same image.
		words := strings.Fields(string(record))
		if len(words) != 5 || words[0] != "v1" {
			continue
		}
		text := fmt.Sprintf("%s %s %s %20s %20d\n", words[0], words[1], words[2], words[3], 1)
		at := func(file string) string {
			return path.Join(buildCache, filepath.Base(filepath.Dir(file)), filepath.Base(file))
		}
		t.text(at(records[0]), text, 0o644)
		t.file(at(archive), archive, 0o644)
	}
	return nil
}
