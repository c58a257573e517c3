package layer

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"io/fs"
	"math"
	"os"
	"path"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/project/mountdata"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

// maxSingleFiles is the number of files up to which handling each is quicker than handling their directory or file system.
const maxSingleFiles = 16

// ErrTooLarge means that a [Selection] exceeds its limit.
var ErrTooLarge = errors.New("the files are too large for a restore point")

// Selection is a set of files and links from anywhere in a container.
type Selection struct {
	Files []engine.Change
	layer engine.Layer
}

// Select returns all that a container has written, apart from the excluded files.
func Select(l engine.Layer, excluded func(engine.Change) bool) Selection {
	s := Selection{layer: l}
	for _, c := range l.Changes {
		if (c.Mode.IsRegular() || c.Mode&fs.ModeSymlink != 0) && isWritten(c, l) && !excluded(c) {
			s.Files = append(s.Files, c)
		}
	}
	return s
}

// WithoutRebuilt omits installed programs, and the caches of known frameworks.
func (s Selection) WithoutRebuilt() Selection { return s.without(rebuilt) }

// WithoutCaches also omits all other caches and logs.
func (s Selection) WithoutCaches() Selection { return s.without(cacheOrLog) }

func (s Selection) without(first class) Selection {
	names := Names{}
	s.Files = slices.DeleteFunc(slices.Clone(s.Files), func(c engine.Change) bool { return names.ofFile(c.Path, s.layer.WorkingDir) >= first })
	return s
}

// Bytes returns the size of the files.
func (s Selection) Bytes() (total int64) {
	for _, c := range s.Files {
		if c.Mode.IsRegular() {
			total += c.Size
		}
	}
	return total
}

// CopyTo copies the files to their full paths below dir, up to a number of bytes.
func (s Selection) CopyTo(dir string, container Opener, limit int64) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	w := &treeWriter{root: root, remaining: limit}
	pending := map[string]bool{}
	for _, c := range s.Files {
		switch {
		case c.Source != "":
			err = w.copyFile(path.Dir(c.Source), path.Base(c.Source), c.Path)
		case s.layer.Upper != "":
			err = w.copyFile(s.layer.Upper, "."+c.Path, c.Path)
		default:
			pending[c.Path] = true
		}
		if err != nil {
			return err
		}
	}
	for source := range s.archivePaths(pending) {
		if err := w.copyArchive(container, s.layer, source, pending); err != nil {
			return err
		}
	}
	return w.sync()
}

// archivePaths returns few paths that contain the files, and little of the image.
func (s Selection) archivePaths(files map[string]bool) map[string]bool {
	whole := map[string]bool{}
	for _, c := range s.layer.Changes {
		whole[c.Path] = c.Added && len(files) > maxSingleFiles
	}
	siblings := map[string]int{}
	for file := range files {
		siblings[path.Dir(file)]++
	}
	sources := map[string]bool{}
	for file := range files {
		source, _ := mountdata.Outermost(file, func(name string) bool {
			return name == file || whole[name] || (name != "/" && siblings[name] > maxSingleFiles)
		})
		sources[source] = true
	}
	return sources
}

// CopyFiles copies some of the volume's files to their full paths below dir.
func (v Volume) CopyFiles(files []string, dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	w := &treeWriter{root: root, remaining: math.MaxInt64}
	for _, file := range files {
		if err := w.copyFile(v.Dir, contents{Volume: v}.nameOf(file), file); err != nil {
			return err
		}
	}
	return w.sync()
}

// treeWriter creates files at their full paths below a directory.
type treeWriter struct {
	root      *os.Root
	remaining int64 // bytes
	files     []string
}

func (w *treeWriter) write(file string, h *tar.Header, content io.Reader) error {
	w.remaining -= h.Size
	if w.remaining < 0 {
		return ErrTooLarge
	}
	if h.Typeflag == tar.TypeReg {
		w.files = append(w.files, "."+file)
	}
	return extract(w.root, "."+file, h, content)
}

func (w *treeWriter) copyFile(dir, name, file string) error {
	source, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer source.Close()
	return walk(source, name, func(_ string, h *tar.Header, content *io.SectionReader) error { return w.write(file, h, content) })
}

func (w *treeWriter) copyArchive(container Opener, l engine.Layer, source string, selected map[string]bool) error {
	var unresolved []string // hard links to files that are not selected
	copyEntry := func(name string, h *tar.Header, content io.Reader) error {
		file := path.Join(source, name)
		if !selected[file] {
			return nil
		}
		if h.Typeflag == tar.TypeLink {
			target := path.Join(source, h.Linkname)
			if !selected[target] {
				unresolved = append(unresolved, file)
				return nil
			}
			h.Linkname = "." + target
		}
		return w.write(file, h, content)
	}
	// The layer has no upper directory, so an incomplete archive lacks its first entry, and a failed attempt has written nothing.
	if err := retryIncomplete(func() error { return container.forEachEntryChecked(l, source, copyEntry) }); err != nil {
		return err
	}
	for _, file := range unresolved {
		if err := w.copyArchive(container, l, file, selected); err != nil {
			return err
		}
	}
	return nil
}

func (w *treeWriter) sync() error {
	if len(w.files) > maxSingleFiles {
		return SyncFileSystem(w.root.Name())
	}
	for _, name := range w.files {
		file, err := w.root.Open(name)
		if err != nil {
			return err
		}
		err = file.Sync()
		file.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

// SyncFileSystem flushes the file system that has a directory.
func SyncFileSystem(dir string) error {
	file, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer file.Close()
	return os.NewSyscallError("syncfs", unix.Syncfs(int(file.Fd())))
}

// OpenTree reads single, small files from a directory that [Selection.CopyTo] has filled.
func OpenTree(dir string) Opener {
	return func(file string) (io.ReadCloser, error) {
		root, err := os.OpenRoot(dir)
		if err != nil {
			return nil, err
		}
		defer root.Close()
		var buffer bytes.Buffer
		archive := tar.NewWriter(&buffer)
		err = walk(root, "."+file, func(_ string, h *tar.Header, content *io.SectionReader) error { return writeEntry(archive, h, content) })
		if err != nil {
			return nil, err
		}
		return io.NopCloser(&buffer), archive.Close()
	}
}
