package carried

import (
	"cmp"
	"context"
	"debug/elf"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/install/foundation"
)

// System is the Debian system that images are assembled from. The zero value is this machine.
type System struct {
	// Root is a directory of unpacked packages that scripts/sysroot wrote. Its programs may be for another
	// architecture, so they are read and never run.
	Root string
	Arch string // GOARCH of the programs in Root
}

// Makers of images from this machine's packages.
var (
	Busybox   Maker = System{}.Busybox
	Postgres  Maker = System{}.Postgres
	Broker    Maker = System{}.Broker
	Toolchain Maker = System{}.Toolchain
	BuildKit        = System{}.BuildKit
	Registry        = System{}.Registry
)

func (s System) arch() string { return cmp.Or(s.Arch, runtime.GOARCH) }

// localPath returns the path on this machine of one of the system's files.
func (s System) localPath(name string) string { return s.Root + name }

// queryPackages runs dpkg-query on the system's package database.
func (s System) queryPackages(ctx context.Context, args ...string) (string, error) {
	if s.Root != "" {
		args = append([]string{"--admindir", s.localPath("/var/lib/dpkg")}, args...)
	}
	return commandOutput(ctx, "dpkg-query", args...)
}

// packagesKey returns the list of the system's packages and versions, for use as a cache key.
func (s System) packagesKey(ctx context.Context) (string, error) {
	return s.queryPackages(ctx, "-W", "-f", "${Package} ${Version} ${Architecture}\n")
}

func (s System) debianArchitecture(ctx context.Context) (string, error) {
	if s.Root != "" {
		return s.arch(), nil // Debian and Go have the same names for amd64 and arm64
	}
	out, err := commandOutput(ctx, "dpkg", "--print-architecture")
	return strings.TrimSpace(out), err
}

func (s System) postgresBin() (string, error) {
	if s.Root == "" {
		return foundation.PostgresBin()
	}
	return s.findDirectory("/usr/lib/postgresql/*/bin")
}

func (s System) brokerBin() (string, error) {
	if s.Root == "" {
		return foundation.BrokerBin()
	}
	return s.findDirectory("/usr/lib/rabbitmq/lib/rabbitmq_server-*/sbin")
}

// findDirectory returns the system's only directory that matches the pattern.
func (s System) findDirectory(pattern string) (string, error) {
	found, _ := filepath.Glob(s.localPath(pattern))
	if len(found) != 1 {
		return "", fmt.Errorf("%d directories match %s, want one; recreate %s with scripts/sysroot", len(found), pattern, s.Root)
	}
	return strings.TrimPrefix(found[0], s.Root), nil
}

// goInstallation returns the local path and the version of the system's Go.
func (s System) goInstallation(ctx context.Context) (root, version string, err error) {
	if s.Root == "" {
		out, err := commandOutput(ctx, "go", "env", "GOROOT", "GOVERSION")
		if err != nil {
			return "", "", err
		}
		root, version, _ = strings.Cut(strings.TrimSpace(out), "\n")
		return root, version, nil
	}
	root = s.localPath("/" + imageGoRoot)
	text, err := os.ReadFile(filepath.Join(root, "VERSION"))
	if err != nil {
		return "", "", err
	}
	version, _, _ = strings.Cut(string(text), "\n")
	return root, version, nil
}

// linkedFiles returns the dynamic loader and the shared libraries that the programs need, directly or not. Unlike ldd,
// it only reads them.
func (s System) linkedFiles(programs []string) ([]string, error) {
	standard, err := s.findDirectory("/usr/lib/*-linux-gnu")
	if err != nil {
		return nil, err
	}
	files := slices.Clone(programs)
	for i := 0; i < len(files); i++ {
		needed, err := s.directlyLinkedFiles(files[i], standard)
		if err != nil {
			return nil, fmt.Errorf("find the shared libraries of %s: %w", files[i], err)
		}
		for _, name := range needed {
			if !slices.Contains(files, name) {
				files = append(files, name)
			}
		}
	}
	return files[len(programs):], nil
}

func (s System) directlyLinkedFiles(program, standardDir string) (files []string, err error) {
	file, err := elf.Open(s.localPath(program))
	if err != nil {
		return nil, err
	}
	defer file.Close()
	for _, segment := range file.Progs {
		if segment.Type == elf.PT_INTERP {
			loader, err := io.ReadAll(segment.Open())
			if err != nil {
				return nil, err
			}
			files = append(files, strings.TrimRight(string(loader), "\x00"))
		}
	}
	libraries, err := file.ImportedLibraries()
	if err != nil {
		return nil, err
	}
	runPath, err := file.DynString(elf.DT_RUNPATH)
	if err != nil {
		return nil, err
	}
	dirs := filepath.SplitList(strings.ReplaceAll(strings.Join(append(runPath, standardDir, "/usr/lib"), ":"), "$ORIGIN", path.Dir(program)))
	for _, library := range libraries {
		at := slices.IndexFunc(dirs, func(dir string) bool { return isELFExecutableOrLibrary(s.localPath(path.Join(dir, library))) })
		if at < 0 {
			return nil, fmt.Errorf("shared library %s is missing in %s", library, s.Root)
		}
		files = append(files, path.Join(dirs[at], library))
	}
	return files, nil
}
