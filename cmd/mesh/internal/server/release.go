package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/bytemeter"
	"github.com/mesh-control/mesh/internal/input"
	"github.com/mesh-control/mesh/internal/install/prerequisites"
)

const (
	checksumsFile = "SHA256SUMS"
	// uploadDir holds a release until it is installed. Only root can write to its parent.
	uploadDir = "/var/cache/mesh-setup"
)

// Role selects the programs that a machine gets.
type Role int

// The roles.
const (
	FirstMachine Role = iota
	JoiningMachine
)

// Release is a release at a URL or in a local directory. The zero value means that none is known.
type Release struct {
	Complete bool // install Go and all optional files, even if the machine does not need them

	url, dir string
	files    []releaseFile
}

type releaseFile struct{ name, checksum string }

var (
	releaseTag   = regexp.MustCompile(`^v\d+\.\d+\.\d+(-(alpha|beta|rc)[.\d]*)?$`)
	checksumLine = regexp.MustCompile(`(?m)^([0-9a-f]{64}) [ *](\w[\w.+~-]*)$`)
)

// ReleaseOfModule returns the URL of the release that go install has downloaded a program from, or "".
func ReleaseOfModule(main debug.Module) string {
	if main.Sum == "" || !releaseTag.MatchString(main.Version) { // a checkout's module path need not be a repository of its authors
		return ""
	}
	return "https://" + main.Path + "/releases/download/" + main.Version
}

// FindRelease returns the release at a URL or in a directory. For an empty location, it returns the zero value.
func FindRelease(location string) (Release, error) {
	if location == "" || strings.HasPrefix(location, "https://") || strings.HasPrefix(location, "http://") {
		return Release{url: strings.TrimSuffix(location, "/")}, nil
	}
	dir := strings.TrimPrefix(location, "file://")
	text, err := input.ReadFile(filepath.Join(dir, checksumsFile), 1<<20)
	if err != nil {
		return Release{}, fmt.Errorf("%w; name a URL, or a directory that make packages has filled", err)
	}
	return Release{dir: dir, files: parseChecksums(string(text))}, nil
}

func parseChecksums(text string) (files []releaseFile) {
	for _, match := range checksumLine.FindAllStringSubmatch(text, -1) {
		files = append(files, releaseFile{name: match[2], checksum: match[1]})
	}
	return files
}

// omitsGo reports whether an upload to the first machine leaves out Go and its modules, which are half of a release.
func (r Release) omitsGo(machine State) bool {
	hasGo := slices.ContainsFunc(machine.Packages, func(name string) bool { return strings.HasPrefix(name, "mesh-genesis-complete_") })
	offered := slices.ContainsFunc(r.files, func(f releaseFile) bool { return strings.HasPrefix(f.name, "mesh-genesis-databases_") })
	return offered && machine.HasApt && !r.Complete && !hasGo && !machine.NeedsGo
}

// filesFor returns the files that install.sh reads from a local directory.
func (r Release) filesFor(machine State, role Role) ([]releaseFile, error) {
	pattern := `mesh(-genesis|-genesis-complete)?_.*_` + machine.Arch + `\.deb`
	if !machine.HasApt {
		pattern = `mesh_.*_linux_` + machine.Arch + `\.tar\.gz`
	} else if role == JoiningMachine {
		pattern = `mesh-host_.*_` + machine.Arch + `\.deb`
	} else if r.omitsGo(machine) {
		pattern = `mesh(-genesis|-genesis-databases)?_.*_` + machine.Arch + `\.deb`
	}
	wanted := regexp.MustCompile(`^(install\.sh|` + pattern + `)$`)
	var files []releaseFile
	for _, file := range r.files {
		if wanted.MatchString(file.name) {
			files = append(files, file)
		}
	}
	if len(files) < 2 {
		return nil, fmt.Errorf("the release in %s has no files for the server; add them with: make packages TARGETS=linux/%s", r.dir, machine.Arch)
	}
	return append(files, releaseFile{name: checksumsFile}), nil
}

const downloadScript = `url=$1 script=$(mktemp); trap 'rm -f "$script"' EXIT
if command -v curl >/dev/null; then curl -fsSL --proto-redir "=https,${url%%:*}" --retry 3 --connect-timeout 30 -o "$script" "$url/install.sh"
elif command -v wget >/dev/null; then wget -q -T 60 -O "$script" "$url/install.sh"
else echo "the server has neither curl nor wget"; false
fi || { echo "cannot download $url/install.sh; --release DIRECTORY uploads a release instead"; exit 1; }
sh "$script" "$@"`

// InstallDependencies installs a container engine and sqlite3 if they are missing, and the machine has apt. Before a first
// installation, it also starts the engine: Podman's package leaves its socket off.
func (s *Server) InstallDependencies(ctx context.Context) error {
	installedWithoutEngine := s.Installed && s.FirstNode.Engine == ""
	if !s.HasApt || installedWithoutEngine {
		return nil
	}
	script := prerequisites.PackagesScript + "install_dependencies 120"
	if !s.Installed {
		script += " && start_engine"
	}
	if err := s.run(ctx, nil, script); err != nil {
		return fmt.Errorf("prepare a container engine: %w", err)
	}
	return nil
}

// InstallPrograms runs a release's install.sh on the machine.
func (s *Server) InstallPrograms(ctx context.Context, release Release, role Role) error {
	if release.dir == "" && release.url == "" {
		return errors.New("this build of the CLI has no published release: pass --release with a URL, or a directory that make packages has filled")
	}
	if err := s.InstallDependencies(ctx); err != nil { // install.sh would fail only after the transfer
		return err
	}
	script, args := downloadScript, []string{release.url}
	if release.dir != "" {
		files, err := release.filesFor(s.State, role)
		if err != nil {
			return err
		}
		missing := func(f releaseFile) bool {
			return strings.HasSuffix(f.name, ".deb") && !slices.Contains(s.Packages, f.name)
		}
		if s.HasApt && !slices.ContainsFunc(files, missing) {
			fmt.Fprintln(s.Log, "  the server already has this release's packages")
			return nil
		}
		if err := s.upload(ctx, release.dir, files); err != nil {
			return err
		}
		script, args = `sh `+uploadDir+`/install.sh "$@"; rm -r `+uploadDir, []string{"file://" + uploadDir}
	}
	switch {
	case role == JoiningMachine:
		args = append(args, "--host")
	case release.Complete:
		args = append(args, "--complete")
	case release.omitsGo(s.State):
		args = append(args, "--without-go")
	}
	if err := s.run(ctx, nil, script, args...); err != nil {
		return fmt.Errorf("run install.sh: %w", err)
	}
	return nil
}

// upload skips the files that an interrupted run has completed.
func (s *Server) upload(ctx context.Context, dir string, files []releaseFile) error {
	present, err := s.Host.Values(ctx, s.Log, `mkdir -p "$1"; cd "$1"
for file in *; do [ ! -f "$file" ] || value "$file" "$(sha256sum <"$file" | cut -c -64)"; done`, uploadDir)
	if err != nil {
		return fmt.Errorf("prepare the upload: %w", err)
	}
	for _, file := range files {
		if file.checksum != "" && present[file.name] == file.checksum {
			continue
		}
		if err := s.uploadFile(ctx, dir, file); err != nil {
			return fmt.Errorf("upload %s: %w", file.name, err)
		}
	}
	return nil
}

func (s *Server) uploadFile(ctx context.Context, dir string, file releaseFile) error {
	content, err := os.Open(filepath.Join(dir, file.name))
	if err != nil {
		return err
	}
	defer content.Close()
	info, err := content.Stat()
	if err != nil {
		return err
	}
	if megabytes := info.Size() / 1e6; megabytes > 0 {
		fmt.Fprintf(s.Log, "  uploading %s (%d MB)\n", file.name, megabytes)
	}
	// This takes no lock, which a lost connection would hold for hours. Its writer keeps only the removed file.
	const script = `rm -f "$1"; cat >"$1"
[ -z "$2" ] || [ "$(sha256sum <"$1" | cut -c -64)" = "$2" ] || { echo "${1##*/} is damaged: it does not match SHA256SUMS"; exit 1; }`
	progress := bytemeter.New(progressInterval, func(sent int64) { fmt.Fprintf(s.Log, "  %d%%\n", 100*sent/max(info.Size(), 1)) })
	return s.Host.Run(ctx, io.TeeReader(content, progress), s.Log, s.Log, script, uploadDir+"/"+file.name, file.checksum)
}
