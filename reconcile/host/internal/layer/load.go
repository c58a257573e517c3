package layer

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/project/mountdata"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

// placeholders make git store an empty directory.
var placeholders = []string{".gitkeep", ".keep", ".gitignore"}

// PrepareMount reports whether the volume can be mounted on its path without covering a file of the image. If so, it adds the
// image's empty directories. It returns false for a path that does not exist yet, which may become a file.
func (v Volume) PrepareMount(image Opener) (bool, error) {
	if v.holdsFile() {
		return false, nil
	}
	var dirs []*tar.Header
	err := image.forEachEntry(v.Path, func(name string, h *tar.Header, _ io.Reader) error {
		if h.Name = name; h.Typeflag == tar.TypeDir {
			dirs = append(dirs, h)
		} else if !slices.Contains(placeholders, path.Base(name)) {
			return fs.ErrExist
		}
		return nil
	})
	if errors.Is(err, fs.ErrExist) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	if v.IsEmpty() { // the engine copies the directories
		return len(dirs) > 0, nil
	}
	root, err := os.OpenRoot(v.Dir)
	if err != nil {
		return false, err
	}
	defer root.Close()
	for _, h := range dirs {
		if _, missing := root.Lstat(h.Name); errors.Is(missing, fs.ErrNotExist) {
			err = errors.Join(err, extract(root, h.Name, h, nil))
		}
	}
	if err != nil {
		return false, err
	}
	return true, root.RemoveAll(originsFile)
}

// PackOptions adapt [Volume.Pack] to a container.
type PackOptions struct {
	// Mounted maps the targets of the container's mounted files to their sources. They cannot be replaced, so Pack overwrites the sources.
	Mounted map[string]string
	Omit    []string // paths in the container
	// Detached is set if the container does not mount the volume. It then gets copies of SQLite databases instead of links.
	Detached bool
	// Shared is set if workers use the volume. A kept file is then linked like a database.
	Shared bool
	// Application is set for a job, if its application has copies of the files. Those will overwrite the volume, so the job gets only
	// the links that the application has too.
	Application *engine.Layer
}

func (o PackOptions) allowsLink(target string) bool {
	if o.Application == nil {
		return !o.Detached
	}
	isLink := func(c engine.Change) bool { return c.Path == target && !c.Mode.IsRegular() && !c.Mode.IsDir() }
	return slices.ContainsFunc(o.Application.Changes, isLink)
}

// links reports whether a file stays in the volume, and the container gets a link to it. header has the file's first bytes.
func (o PackOptions) links(v Volume, target string, h *tar.Header, header []byte) bool {
	isKeptFile := target == v.Path && h.Typeflag == tar.TypeReg
	mayBeShared := o.Shared || o.Application != nil
	return (mountdata.IsSQLite(header) || (isKeptFile && mayBeShared)) && o.allowsLink(target)
}

// Pack writes the archive that carries the volume's files into a container.
func (v Volume) Pack(w io.Writer, options PackOptions) error {
	if v.awaitsDatabase() && options.allowsLink(v.Path) && options.Mounted[v.Path] == "" {
		return v.packLinks(w, []string{v.Path}, v.CarriedTarget())
	}
	root, err := os.OpenRoot(v.Dir)
	if err != nil {
		return err
	}
	defer root.Close()
	archive, isFile, linked := tar.NewWriter(w), v.holdsFile(), map[string]bool{}
	err = walk(root, ".", func(name string, h *tar.Header, content *io.SectionReader) error {
		target := path.Join(v.Path, name)
		if isFile {
			target = path.Join(path.Dir(v.Path), path.Base(name))
		}
		header, _ := mountdata.ReadHeader(root, name)
		switch h.Name = strings.TrimPrefix(target, "/"); {
		case isFile && path.Dir(name) != fileDirectory, isInternal(name), linked[mountdata.WithoutJournalSuffix(name)]:
			return nil
		case slices.Contains(options.Omit, target):
			return nil
		case options.Mounted[target] != "":
			return overwrite(options.Mounted[target], content)
		case options.links(v, target, h, header):
			h.Typeflag, h.Size, h.Linkname, linked[name] = tar.TypeSymlink, 0, path.Join(v.CarriedTarget(), name), true
		}
		return writeEntry(archive, h, content)
	})
	if err != nil {
		return err
	}
	return archive.Close()
}

func writeEntry(archive *tar.Writer, h *tar.Header, content io.Reader) error {
	if err := archive.WriteHeader(h); err != nil {
		return err
	}
	_, err := io.CopyN(archive, content, h.Size)
	return err
}

func overwrite(name string, content io.Reader) error {
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_TRUNC, 0)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, content)
	return errors.Join(err, file.Sync(), file.Close())
}

// walk visits directories, files and links in the order of their names, so a database precedes its journals.
func walk(root *os.Root, name string, visit func(string, *tar.Header, *io.SectionReader) error) error {
	info, err := root.Lstat(name)
	if errors.Is(err, fs.ErrNotExist) { // the journal of a running container
		return nil
	} else if err != nil {
		return err
	}
	var link string
	var content io.ReaderAt = bytes.NewReader(nil)
	switch {
	case info.Mode().IsRegular():
		file, err := root.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK, 0)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil {
			return err
		}
		defer file.Close()
		content = file
	case info.Mode()&fs.ModeSymlink != 0:
		if link, err = root.Readlink(name); err != nil {
			return err
		}
	case !info.IsDir():
		return nil
	}
	h, err := tar.FileInfoHeader(info, link)
	if err != nil {
		return err
	}
	h.Uname, h.Gname = "", "" // the node's names mean nothing in a container
	if err := visit(name, h, io.NewSectionReader(content, 0, h.Size)); err != nil {
		return err
	}
	if !info.IsDir() {
		return nil
	}
	children, err := readNames(root, name)
	if err != nil {
		return err
	}
	for _, child := range children {
		if err := walk(root, child, visit); err != nil {
			return err
		}
	}
	return nil
}

// CopyTree copies a directory with its owners, modes and times.
func CopyTree(from, to string) error {
	source, err := os.OpenRoot(from)
	if err != nil {
		return err
	}
	defer source.Close()
	if err := os.MkdirAll(to, 0o700); err != nil {
		return err
	}
	target, err := os.OpenRoot(to)
	if err != nil {
		return err
	}
	defer target.Close()
	return walk(source, ".", func(name string, h *tar.Header, content *io.SectionReader) error {
		return extract(target, name, h, content)
	})
}

// ReadHeader returns the first bytes of a container's file, or nil.
func (open Opener) ReadHeader(name string) (header []byte) {
	_ = open.forEachEntry(name, func(_ string, _ *tar.Header, content io.Reader) error {
		header, _ = io.ReadAll(io.LimitReader(content, mountdata.HeaderBytes))
		return fs.SkipAll
	})
	return header
}

// ReadChangedHeader is like [Opener.ReadHeader] for a changed file on overlayfs. It is much quicker than a call to the engine.
func ReadChangedHeader(l engine.Layer, name string) (header []byte, ok bool) {
	root, err := os.OpenRoot(l.Upper)
	if err != nil {
		return nil, false
	}
	defer root.Close()
	return mountdata.ReadHeader(root, "."+name)
}
