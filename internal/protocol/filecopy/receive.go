package filecopy

import (
	"archive/tar"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"time"

	"github.com/mesh-control/mesh/internal/bytemeter"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/project/mountdata"
	"github.com/mesh-control/mesh/internal/shortlist"
)

// Destination specifies where and how [Receive] writes.
type Destination struct {
	Root *os.Root
	// Path, in Root, gets the contents of a directory. A file goes into it if it is a directory, and otherwise gets that name.
	Path      string
	Directory bool // Path is a directory, even if it does not exist yet
	Overwrite bool
	// Name, if not empty, replaces the name that the sender gives a single file.
	Name string
	// NoMerge refuses a directory unless Path is new or empty, for a sender that could pass one off as the requested file.
	NoMerge bool
	InUse   bool // an application may have the files open, so no database may be replaced
	Owner   files.Owner

	// Each of these may be nil.
	CheckPath func(name string) error    // is called with the path in Root of every entry, before anything is written
	CheckRoom func(size int64) error     // is called with the total size, and again before each file
	Replacing func(names []string) error // is called with the paths in Root of the files to replace, before anything is written
	Progress  Progress
}

// receiver writes the entries of one list. Their names are relative to dir, which is in Root.
type receiver struct {
	Destination
	dir      string
	entries  []entry
	existing map[string]bool // the files that may be replaced
	result   Result
}

// Receive writes the files of a stream. If it is interrupted, the complete ones stay. It flushes only those that replace a file.
func Receive(from io.Reader, to Destination) (Result, error) {
	archive := tar.NewReader(from)
	l, err := readList(archive)
	if err != nil {
		return Result{}, err
	}
	r := &receiver{Destination: to, dir: to.Path, entries: l.entries, existing: map[string]bool{}}
	if file := &r.entries[0]; file.kind == tar.TypeReg {
		if info, _ := to.Root.Stat(to.Path); to.Directory || (info != nil && info.IsDir()) {
			file.name = cmp.Or(to.Name, l.name)
		} else {
			r.dir, file.name = path.Dir(to.Path), path.Base(to.Path)
		}
		for i := 1; i < len(r.entries); i++ {
			r.entries[i].name = file.name + r.entries[i].name
		}
	}
	if to.NoMerge && r.entries[0].kind == tar.TypeDir {
		if present, _ := fs.ReadDir(to.Root.FS(), to.Path); len(present) > 0 {
			return Result{}, errors.New("the source is a directory, and the destination is not empty; to merge them, end the source with a slash")
		}
	}
	if err := r.checkEntries(); err != nil {
		return Result{}, err
	}
	if err := r.checkRoom(l.bytes); err != nil {
		return Result{}, err
	}
	if err := r.announceReplaced(); err != nil {
		return Result{}, err
	}
	err = r.writeEntries(archive, to.Progress.meter(l.bytes))
	return r.result, err
}

func (r *receiver) announceReplaced() error {
	if r.Replacing == nil {
		return nil
	}
	var names []string
	for _, e := range r.entries {
		if r.existing[e.name] {
			names = append(names, path.Join(r.dir, e.name))
		}
	}
	return r.Replacing(names)
}

func (r *receiver) checkRoom(size int64) error {
	if r.CheckRoom == nil {
		return nil
	}
	return r.CheckRoom(size)
}

func (r *receiver) checkEntries() error {
	var conflicts []string
	for _, e := range r.entries {
		name := path.Join(r.dir, e.name)
		exists, err := r.checkEntry(name, e)
		if err != nil {
			return fmt.Errorf("%w; nothing was copied", err)
		}
		if exists {
			r.existing[e.name], conflicts = true, append(conflicts, e.name)
		}
	}
	if len(conflicts) > 0 && !r.Overwrite {
		return fmt.Errorf("the destination already has %s; nothing was copied; to replace files, pass --overwrite", shortlist.Join(conflicts, ", ", maxNamed))
	}
	return nil
}

// checkEntry reports whether an entry would replace a file.
func (r *receiver) checkEntry(name string, e entry) (exists bool, _ error) {
	if r.CheckPath != nil {
		if err := r.CheckPath(name); err != nil {
			return false, err
		}
	}
	if database := mountdata.WithoutJournalSuffix(name); r.InUse && mountdata.IsDatabase(r.Root, database) {
		return false, fmt.Errorf("the database %s may be open; first stop the module with mesh stop", database)
	}
	stat := r.Root.Lstat
	if e.name == "." {
		stat = r.Root.Stat
	}
	switch info, err := stat(name); {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil:
		return false, err
	case info.IsDir() != (e.kind == tar.TypeDir):
		return false, fmt.Errorf("%s is a directory on only one side; remove or rename it", name)
	case slices.Contains(mountdata.ServerFiles, path.Base(name)):
		return false, fmt.Errorf("%s belongs to a database server, and a mixture of two copies would be corrupt; load a dump instead", name)
	}
	return e.kind != tar.TypeDir, nil
}

func (r *receiver) writeEntries(archive *tar.Reader, received *bytemeter.Meter) error {
	mode := fs.FileMode(0o755)
	if r.entries[0].kind == tar.TypeDir {
		mode = r.entries[0].permissions()
	}
	if err := files.MakeDirectoryIn(r.Root, r.dir, mode, r.Owner); err != nil {
		return err
	}
	root, err := r.Root.OpenRoot(r.dir)
	if err != nil {
		return err
	}
	defer root.Close()
	for _, e := range r.entries {
		switch e.kind {
		case tar.TypeDir:
			err = files.MakeDirectoryIn(root, e.name, e.permissions(), r.Owner)
		case tar.TypeSymlink:
			err = r.writeLink(root, e)
		default:
			err = r.writeFile(root, e, archive, received)
		}
		if errors.Is(err, errDeleted) {
			continue
		}
		if err != nil {
			return fmt.Errorf("write %s: %w", e.name, err)
		}
		if e.kind != tar.TypeDir {
			r.result.Files, r.result.Bytes = r.result.Files+1, received.Bytes()
		}
		if r.existing[e.name] {
			r.result.Replaced++
		}
	}
	return nil
}

// permissions lets the owner use the entry, and nobody else change it. Windows reports every file as writable by all.
func (e entry) permissions() fs.FileMode {
	if e.kind == tar.TypeDir {
		return fs.FileMode(e.mode&0o755 | 0o700)
	}
	return fs.FileMode(e.mode&0o755 | 0o600)
}

func (r *receiver) writeLink(root *os.Root, e entry) error {
	if r.existing[e.name] {
		if err := root.Remove(e.name); err != nil {
			return err
		}
	}
	if err := root.Symlink(e.link, e.name); err != nil {
		return err
	}
	if r.Owner == files.KeepOwner {
		return nil
	}
	return root.Lchown(e.name, r.Owner.UID, r.Owner.GID)
}

var errDeleted = errors.New("the source has been deleted")

func (r *receiver) writeFile(root *os.Root, e entry, archive *tar.Reader, received *bytemeter.Meter) error {
	header, err := nextHeader(archive)
	if err != nil {
		return err
	}
	if header.Typeflag == typeDeleted {
		return errDeleted
	}
	if err := r.checkRoom(header.Size); err != nil {
		return err
	}
	file, err := createPending(root, e.name)
	if err != nil {
		return err
	}
	defer file.discard()
	if _, err := io.Copy(io.MultiWriter(file, received), archive); err != nil {
		return err
	}
	if err := files.SetAccess(file.File, e.permissions(), r.Owner); err != nil {
		return err
	}
	if r.existing[e.name] {
		if err := file.Sync(); err != nil {
			return err
		}
		if err := removeJournals(root, e.name); err != nil {
			return err
		}
	}
	if err := file.publish(r.existing[e.name]); err != nil {
		return err
	}
	if err := root.Chtimes(e.name, time.Time{}, header.ModTime); !errors.Is(err, fs.ErrNotExist) { // the application may have consumed it
		return err
	}
	return nil
}

// removeJournals deletes the journals of a database that is being replaced. Those of the new one come later in a sorted list.
func removeJournals(root *os.Root, name string) error {
	if !mountdata.IsDatabase(root, name) {
		return nil
	}
	for _, suffix := range mountdata.JournalSuffixes {
		if err := root.Remove(name + suffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
