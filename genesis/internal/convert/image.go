package convert

import (
	"archive/tar"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/mesh-control/mesh/internal/programs/provider"
	"github.com/mesh-control/mesh/registry"
)

// Subcommand is the hidden command of mesh-genesis that calls [Main].
const Subcommand = "convert-data"

// Paths in a transition image.
const (
	imageDirectory   = "/upgrade"
	planFile         = imageDirectory + "/plan.json"
	installerProgram = imageDirectory + "/mesh-genesis"
	selectors        = imageDirectory + "/bin"      // first in PATH; each script runs the version that fits the data
	previousPrograms = imageDirectory + "/previous" // the old programs whose paths the new image uses too
)

const platform = "linux/" + runtime.GOARCH

// ImageInputs are the parts of a transition image.
type ImageInputs struct {
	Old, New string // references of images from package carried
	Program  string // path of a static executable that has [Subcommand]
	TempDir  string
}

// PushImage imports the transition image under a name. It is the new image with the old one's server, and with those of its
// libraries that have been renamed since, such as ICU. The old server thus runs as it would after an upgrade of Debian.
func (p Plan) PushImage(ctx context.Context, client *registry.Client, in ImageInputs, name string) error {
	dir, err := os.MkdirTemp(in.TempDir, "transition-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	file, err := os.Create(filepath.Join(dir, "layer.tar"))
	if err != nil {
		return err
	}
	defer file.Close()
	sum := sha256.New()
	if err := p.writeLayer(ctx, client, in, layer{tar.NewWriter(io.MultiWriter(file, sum))}); err != nil {
		return err
	}
	info, err := file.Stat()
	if err != nil {
		return err
	}
	_, err = client.BundleImage(ctx, filepath.Join(dir, "image"), registry.BundleImage{
		Layer: file.Name(), Digest: fmt.Sprintf("sha256:%x", sum.Sum(nil)), Size: info.Size(), Platform: platform, Base: in.New, Path: []string{selectors},
		Entrypoint: []string{provider.ConvertProgram, "resume", "docker-entrypoint.sh"}, // a provider replaces it, and resumes by itself
	})
	if err != nil {
		return err
	}
	_, err = client.PushLayout(ctx, filepath.Join(dir, "image"), name)
	return err
}

func (p Plan) writeLayer(ctx context.Context, client *registry.Client, in ImageInputs, l layer) error {
	s, inNew, newPrograms := servers[p.Module], map[string]bool{}, map[string]string{}
	_, err := client.WalkImage(ctx, in.New, platform, func(name string) {
		if inNew[name] = true; s.programs.MatchString(name) {
			newPrograms[path.Base(name)] = name
		}
	})
	if err != nil {
		return err
	}
	if err := p.addConverter(l, in.Program); err != nil {
		return err
	}
	_, err = client.ReadImageFiles(ctx, in.Old, platform, func(header *tar.Header, content io.Reader) error {
		name := path.Join("/", header.Name)
		if base := path.Base(name); s.programs.MatchString(name) && newPrograms[base] != "" {
			if inNew[name] {
				name = path.Join(previousPrograms, base)
			}
			const script = "#!/bin/sh\nif [ \"$(cat %s 2>/dev/null)\" = %s ]; then exec %s \"$@\"; fi\nexec %s \"$@\"\n"
			if err := l.addFile(path.Join(selectors, base), fmt.Appendf(nil, script, path.Join(s.data, s.versionFile), p.To, newPrograms[base], name)); err != nil {
				return err
			}
		}
		if (inNew[name] && header.Typeflag != tar.TypeDir) || strings.HasPrefix(name, "/usr/share/zoneinfo/") {
			return nil
		}
		header.Name = name[1:]
		if err := l.WriteHeader(header); err != nil {
			return err
		}
		_, err := io.Copy(l, content)
		return err
	})
	return errors.Join(err, l.Close())
}

func (p Plan) addConverter(l layer, programFile string) error {
	for _, dir := range []string{imageDirectory, selectors, previousPrograms} {
		if err := l.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: dir[1:], Mode: 0o755}); err != nil {
			return err
		}
	}
	program, err := os.ReadFile(programFile)
	if err != nil {
		return err
	}
	plan, err := json.Marshal(p)
	const script = "#!/bin/sh\nexec " + installerProgram + " " + Subcommand + " \"$@\"\n"
	return errors.Join(err, l.addFile(planFile, plan), l.addFile(installerProgram, program), l.addFile(provider.ConvertProgram, []byte(script)))
}

type layer struct{ *tar.Writer }

func (l layer) addFile(name string, content []byte) error {
	if err := l.WriteHeader(&tar.Header{Name: name[1:], Mode: 0o755, Size: int64(len(content))}); err != nil {
		return err
	}
	_, err := l.Write(content)
	return err
}
