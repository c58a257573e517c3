package carried

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"os"
	"path"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// PythonReference is the name, without a tag, of the public Python image. The [Python] function builds a
// local substitute for that image and tags it with a version such as 3.11.
const PythonReference = "docker.io/library/python"

// debianPython is the path of Debian's Python interpreter. A PATH lookup could find a different Python.
const debianPython = "/usr/bin/python3"

// Python assembles an image from Debian's Python and pip packages.
func Python(ctx context.Context, cache string) (Image, error) {
	if err := checkInstalled(debianPython, "python3"); err != nil {
		return Image{}, fmt.Errorf("assemble image for Python: %w", err)
	}
	out, err := commandOutput(ctx, debianPython, "-I", "-c", "import sys; print('%d.%d' % sys.version_info[:2])")
	if err != nil {
		return Image{}, fmt.Errorf("assemble image for Python: %w", err)
	}
	version := strings.TrimSpace(out)
	reference := PythonReference + ":" + version
	const pip = "/usr/lib/python3/dist-packages/pip"
	if err := checkInstalled(pip, "python3-pip"); err != nil {
		return Image{}, fmt.Errorf("assemble image %s: %w", reference, err)
	}
	key, err := System{}.packagesKey(ctx)
	if err != nil {
		return Image{}, fmt.Errorf("assemble image %s: %w", reference, err)
	}
	return cachedImage(cache, "python", key, reference, func(dir string) error {
		t := System{}.newMinimalRootFS()
		program := "/usr/bin/python" + version
		programs, err := t.addLocalDir("/usr/lib/python"+version, isUnneededPythonLibraryFile)
		if err != nil {
			return err
		}
		const packages = "/usr/lib/python3/dist-packages/"
		for _, library := range []string{pip, packages + "_distutils_hack", packages + "setuptools", packages + "pkg_resources", packages + "wheel"} {
			if checkInstalled(library, "") != nil {
				continue // not installed, and pip works without this library
			}
			more, err := t.addLocalDir(library, isUnneededPythonLibraryFile)
			if err != nil {
				return err
			}
			programs = append(programs, more...)
		}
		t.addPythonBytecode(version)
		if err := t.addLocalFile(program); err != nil {
			return err
		}
		if err := t.addSharedLibraries(ctx, append(programs, program)); err != nil {
			return err
		}
		t.addLink("usr/bin/python3", path.Base(program))
		t.addLink("usr/bin/python", path.Base(program))
		if err := t.addShell(ctx); err != nil {
			return err
		}
		t.addDir("usr/local/bin", 0o755)
		if err := t.addCACertificates(); err != nil {
			return err
		}
		return writeImageLayout(dir, t, v1.Config{
			Env: []string{"PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}, Cmd: []string{"python3"},
		})
	})
}

// addPythonBytecode adds the machine's up-to-date .pyc files for the Python modules in the image. Without
// them, every container would compile pip and the standard library again.
func (t imageFiles) addPythonBytecode(version string) {
	const timeStart, timeEnd = 8, 12 // byte range in a .pyc header that holds the .py file's modification time; see PEP 552
	suffix := ".cpython-" + strings.ReplaceAll(version, ".", "") + ".pyc"
	for _, e := range maps.Clone(t.entries) {
		module, ok := strings.CutSuffix(e.from, ".py")
		if !ok {
			continue
		}
		name := path.Join(path.Dir(module), "__pycache__", path.Base(module)+suffix)
		code, err := os.ReadFile(name)
		if err != nil || len(code) < timeEnd {
			continue
		}
		source, err := os.Stat(e.from)
		if err == nil && int64(binary.LittleEndian.Uint32(code[timeStart:])) == source.ModTime().Unix() {
			clear(code[timeStart:timeEnd]) // Python uses a .pyc only if this timestamp equals the .py file's mtime, which is zero in the image
			t.addTextFile(name, string(code), 0o644)
		}
	}
}

func isUnneededPythonLibraryFile(base string) bool {
	switch base {
	case "__pycache__", "test", "tests", "idlelib", "tkinter", "turtledemo", "EXTERNALLY-MANAGED":
		return true
	}
	return strings.HasPrefix(base, "config-3")
}
