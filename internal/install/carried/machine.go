package carried

import (
	"context"
	"debug/elf"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/mesh-control/mesh/internal/install/foundation"
)

// addLocalDir copies a directory tree from the system to the same path in the image, omitting entries for
// which the skip callback returns true. It returns the ELF files that it found, which the caller should pass
// to addSharedLibraries.
func (t imageFiles) addLocalDir(root string, skip func(base string) bool) ([]string, error) {
	var programs []string
	err := filepath.WalkDir(t.system.localPath(root), func(local string, d fs.DirEntry, err error) error {
		name := strings.TrimPrefix(local, t.system.Root)
		switch {
		case err != nil:
			return err
		case skip(d.Name()) && d.IsDir():
			return fs.SkipDir
		case skip(d.Name()) || d.IsDir():
			return nil
		case d.Type()&fs.ModeSymlink != 0 && isDirectory(local):
			to, err := os.Readlink(local)
			if err != nil {
				return err
			}
			t.addLink(name, to)
			return nil
		}
		if isELFExecutableOrLibrary(local) {
			programs = append(programs, name)
		}
		return t.addLocalFile(name)
	})
	return programs, err
}

// copyLocalDir copies the local directory root to the path dest in the image. It omits entries for which the
// skip callback returns true, and links that point outside root.
func (t imageFiles) copyLocalDir(root, dest string, skip func(relative string) bool) error {
	return filepath.WalkDir(root, func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		relative, err := filepath.Rel(root, name)
		if err != nil {
			return err
		}
		target := path.Join(dest, filepath.ToSlash(relative))
		switch {
		case skip(filepath.ToSlash(relative)) && d.IsDir():
			return fs.SkipDir
		case skip(filepath.ToSlash(relative)) || d.IsDir():
			return nil
		case d.Type()&fs.ModeSymlink != 0:
			to, err := os.Readlink(name)
			if err == nil && filepath.IsLocal(filepath.Join(filepath.Dir(relative), to)) {
				t.addLink(target, to)
			}
			return err
		case !d.Type().IsRegular():
			return nil
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		t.addFile(target, name, normalizedFileMode(info))
		return nil
	})
}

// addCACertificates adds the system's CA bundle, if it has one.
func (t imageFiles) addCACertificates() error {
	const bundle = "/etc/ssl/certs/ca-certificates.crt"
	text, err := os.ReadFile(t.system.localPath(bundle))
	if err == nil {
		t.addTextFile(bundle, string(text), 0o644)
	}
	if os.IsNotExist(err) {
		return nil
	}
	return err
}

func isDirectory(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.IsDir()
}

func isELFExecutableOrLibrary(name string) bool {
	file, err := elf.Open(name)
	if err != nil {
		return false
	}
	defer file.Close()
	return file.Type == elf.ET_EXEC || file.Type == elf.ET_DYN
}

var (
	lddMissing = regexp.MustCompile(`(\S+) => not found`)
	lddLine    = regexp.MustCompile(`(?m)^\s+(?:\S+ => )?(/\S+) \(0x`)
)

// addSharedLibraries adds the shared libraries that the programs need.
func (t imageFiles) addSharedLibraries(ctx context.Context, programs []string) error {
	libraries, err := t.system.sharedLibraries(ctx, programs)
	if err != nil {
		return err
	}
	for _, library := range libraries {
		if err := t.addLocalFile(library); err != nil {
			return err
		}
	}
	return nil
}

func (s System) sharedLibraries(ctx context.Context, programs []string) (libraries []string, err error) {
	if s.Root != "" {
		return s.linkedFiles(programs)
	}
	out, err := commandOutput(ctx, "ldd", programs...)
	if err != nil {
		return nil, err
	}
	if missing := lddMissing.FindStringSubmatch(out); missing != nil {
		return nil, fmt.Errorf("shared library %s is missing on this machine; install the package that provides it", missing[1])
	}
	for _, match := range lddLine.FindAllStringSubmatch(out, -1) {
		libraries = append(libraries, match[1])
	}
	return libraries, nil
}

// checkInstalled returns an error with an installation hint if the package's file does not exist.
func checkInstalled(file, packageName string) error {
	if _, err := os.Stat(file); err != nil {
		return fmt.Errorf("%s is not installed; apt-get install %s", packageName, packageName)
	}
	return nil
}

// CheckPackages verifies that the software needed to assemble a mesh's images is installed. The error names
// the first missing package.
func CheckPackages(withBroker bool) error {
	if _, err := exec.LookPath("dpkg-query"); err != nil {
		return errors.New("this system is not based on Debian; run the mesh-genesis of a release tarball or a carried directory, which include the images")
	}
	if _, err := exec.LookPath("go"); err != nil {
		return errors.New("go is not installed")
	}
	finders := []func() (string, error){System{}.findBusybox, foundation.PostgresBin}
	if withBroker {
		finders = append(finders, foundation.BrokerBin)
	}
	for _, find := range finders {
		if _, err := find(); err != nil {
			return err
		}
	}
	return nil
}

// isTimeZoneVariant matches the directories of /usr/share/zoneinfo that repeat all zones.
func isTimeZoneVariant(base string) bool { return base == "posix" || base == "right" }
