package layer

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/project/mountdata"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

const (
	// fileDirectory, in the volume of a kept file, holds that file and its journals.
	fileDirectory = ".mesh-file"
	partialFile   = ".mesh-partial"
	blockSize     = 1 << 20

	carriedPrefix, carriedSuffix = "/.mesh", ".kept"
)

// isInternal reports whether a file in a volume is the host's own.
func isInternal(name string) bool { return name == partialFile || name == originsFile }

// compiledCode would cover the next version's code if it were carried.
var compiledCode = regexp.MustCompile(`(^|/)(__pycache__|\.next)(/|$)`)

// Volume is a directory on the node that holds the files of a path in a container.
type Volume struct{ Path, Dir string }

// CarriedTarget returns where a container mounts the volume if its files are carried.
func (v Volume) CarriedTarget() string { return carriedPrefix + v.Path + carriedSuffix }

// PathOf returns the path whose files a mounted volume holds.
func PathOf(m engine.Mount) string {
	if rest, carried := strings.CutPrefix(m.Target, carriedPrefix); carried {
		return strings.TrimSuffix(rest, carriedSuffix)
	}
	return m.Target
}

// Carried returns the volumes whose files a container carries, sorted by path. Engines list mounts in any order.
func Carried(c engine.Container) (volumes []Volume) {
	for _, m := range c.Mounts {
		v := Volume{Path: PathOf(m), Dir: m.Source}
		if m.Volume != "" && v.CarriedTarget() == m.Target {
			volumes = append(volumes, v)
		}
	}
	slices.SortFunc(volumes, func(a, b Volume) int { return strings.Compare(a.Path, b.Path) })
	return volumes
}

// IsEmpty reports whether the volume is known to have no content.
func (v Volume) IsEmpty() bool {
	dir, err := os.Open(v.Dir)
	if err != nil {
		return false
	}
	defer dir.Close()
	_, err = dir.Readdirnames(1)
	return errors.Is(err, io.EOF)
}

func (v Volume) holdsFile() bool {
	_, err := os.Lstat(path.Join(v.Dir, fileDirectory))
	return err == nil
}

// Replace makes the volume hold exactly what a stopped or paused container has written at the path. It can be repeated.
func (v Volume) Replace(l engine.Layer, open Opener) error {
	return retryIncomplete(func() error { return v.store(l, open, true) })
}

// Merge is like [Volume.Replace], but leaves the volume's other files alone.
func (v Volume) Merge(l engine.Layer, open Opener) error {
	return retryIncomplete(func() error { return v.store(l, open, false) })
}

// storer copies one container's files into a volume.
type storer struct {
	Volume
	root    *os.Root
	layer   engine.Layer
	changes map[string]engine.Change
	present map[string]bool // the names in the volume that the container still has
	isFile  bool
}

func (v Volume) store(l engine.Layer, open Opener, deleteOthers bool) error {
	root, err := os.OpenRoot(v.Dir)
	if err != nil {
		return err
	}
	defer root.Close()
	s := &storer{Volume: v, root: root, layer: l, changes: map[string]engine.Change{}, present: map[string]bool{".": true, originsFile: true}}
	for _, c := range l.Changes {
		s.changes[c.Path] = c
	}
	if c, exists := s.changes[v.Path]; exists && !c.Mode.IsRegular() && !c.Mode.IsDir() {
		return nil // a link to the file in the volume; Podman reports such a path as missing
	}
	if err := s.storeArchives(open); err != nil {
		return err
	}
	for _, c := range l.Changes {
		if err := s.storeMountedFile(c); err != nil {
			return err
		}
	}
	if err := s.deleteStale(".", deleteOthers); err != nil {
		return err
	}
	return SyncFileSystem(v.Dir)
}

func (s *storer) storeArchives(open Opener) error {
	for _, suffix := range append([]string{""}, mountdata.JournalSuffixes...) {
		source := s.Path + suffix
		lacksJournal := suffix != "" && (!s.isFile || s.changes[source].Path == "")
		if lacksJournal || s.changes[source].Source != "" {
			continue
		}
		err := open.forEachEntryChecked(s.layer, source, func(name string, h *tar.Header, content io.Reader) error {
			if s.changes[path.Join(source, name)].Source != "" {
				return nil
			}
			return s.storeEntry(path.Join(source, name), name, h, content)
		})
		if err != nil {
			return fmt.Errorf("copy %s out of the container: %w", source, err)
		}
	}
	return nil
}

func (s *storer) storeMountedFile(c engine.Change) error {
	if c.Source == "" || !subpath.Within(c.Path, s.Path) {
		return nil
	}
	dir, err := os.OpenRoot(path.Dir(c.Source))
	if err != nil {
		return err
	}
	defer dir.Close()
	return walk(dir, path.Base(c.Source), func(_ string, h *tar.Header, content *io.SectionReader) error {
		return s.storeEntry(c.Path, path.Join(".", strings.TrimPrefix(c.Path, s.Path)), h, content)
	})
}

// makeFileDirectory lets SQLite create its journals as whichever user the application has.
func makeFileDirectory(root *os.Root) error {
	return errors.Join(root.MkdirAll(fileDirectory, 0o777), root.Chmod(fileDirectory, 0o777), root.Chmod(".", 0o755))
}

func (s *storer) storeEntry(source, name string, h *tar.Header, content io.Reader) error {
	if isWorkerLink(h) {
		return nil
	}
	if name == "." && h.Typeflag != tar.TypeDir {
		name, s.isFile, s.present[fileDirectory] = path.Join(fileDirectory, path.Base(source)), true, true
		if err := makeFileDirectory(s.root); err != nil {
			return err
		}
	}
	if linked, ok := strings.CutPrefix(h.Linkname, s.CarriedTarget()+"/"); ok && h.Typeflag == tar.TypeSymlink {
		for _, suffix := range mountdata.JournalSuffixes {
			s.markPresent(linked + suffix)
		}
		if s.markPresent(linked); linked == name {
			return nil
		}
	}
	change, changed := s.changes[source]
	old, missing := s.root.Lstat(name)
	isOwn := changed && (h.Typeflag == tar.TypeDir || isWritten(change, s.layer) || missing == nil) // a carried file keeps its old time
	hasJournal := slices.ContainsFunc(mountdata.JournalSuffixes, func(suffix string) bool { return s.changes[source+suffix].Added })
	if name != "." && ((!isOwn && !hasJournal) || compiledCode.MatchString(name)) {
		return nil
	}
	s.markPresent(name)
	// A file that was carried in and not written since needs no space. Such a file is older than its container.
	untouched := missing == nil && change.Modified.Before(s.layer.Created) && change.Modified.Equal(old.ModTime())
	if untouched && h.Typeflag == tar.TypeReg && old.Mode() == h.FileInfo().Mode() && old.Size() == h.Size {
		return s.refresh(name, h, content)
	}
	return extract(s.root, name, h, content)
}

// refresh writes only the blocks that differ. They do if a rename has replaced the file with one of the same size and time.
func (s *storer) refresh(name string, h *tar.Header, content io.Reader) (err error) {
	file, err := s.root.OpenFile(name, os.O_RDWR|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	want, have := make([]byte, min(h.Size, blockSize)), make([]byte, min(h.Size, blockSize))
	for offset := int64(0); offset < h.Size; offset += blockSize {
		n, err := io.ReadFull(content, want[:min(blockSize, h.Size-offset)])
		if err != nil {
			return err
		}
		if read, _ := file.ReadAt(have[:n], offset); bytes.Equal(have[:read], want[:n]) {
			continue
		}
		if _, err := file.WriteAt(want[:n], offset); err != nil {
			return err
		}
	}
	return file.Chown(h.Uid, h.Gid)
}

func (s *storer) markPresent(name string) {
	for ; !s.present[name]; name = path.Dir(name) {
		s.present[name] = true
	}
}

// deleteStale always deletes the journals of an earlier copy of a database, which would corrupt the new one.
func (s *storer) deleteStale(dir string, all bool) error {
	names, err := readNames(s.root, dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if info, statErr := s.root.Lstat(name); statErr == nil && info.IsDir() && s.present[name] {
			err = errors.Join(err, s.deleteStale(name, all))
		} else if !s.present[name] && (all || s.present[mountdata.WithoutJournalSuffix(name)]) {
			err = errors.Join(err, s.root.RemoveAll(name))
		}
	}
	return err
}

// readNames returns the sorted paths of a directory's entries. Unlike package fs, it accepts names that are not UTF-8.
func readNames(root *os.Root, dir string) ([]string, error) {
	file, err := root.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	names, err := file.Readdirnames(0)
	if err != nil {
		return nil, err
	}
	for i, name := range names {
		names[i] = path.Join(dir, name)
	}
	slices.Sort(names)
	return names, nil
}

// extract creates one entry of an archive. A file replaces its predecessor atomically.
func extract(root *os.Root, name string, h *tar.Header, content io.Reader) (err error) {
	mode := h.FileInfo().Mode() &^ fs.ModeSetuid
	if old, err := root.Lstat(name); err == nil && old.IsDir() != mode.IsDir() {
		if err := root.RemoveAll(name); err != nil {
			return err
		}
	}
	if mode.IsDir() {
		return errors.Join(root.MkdirAll(name, 0o700), root.Lchown(name, h.Uid, h.Gid), root.Chmod(name, mode))
	}
	if err := errors.Join(root.MkdirAll(path.Dir(name), 0o755), root.RemoveAll(partialFile)); err != nil {
		return err
	}
	defer func() { _ = root.Remove(partialFile) }()
	switch h.Typeflag {
	case tar.TypeReg:
		if err = writeNew(root, partialFile, content); err == nil {
			err = errors.Join(root.Lchown(partialFile, h.Uid, h.Gid), root.Chmod(partialFile, mode), root.Chtimes(partialFile, h.ModTime, h.ModTime))
		}
	case tar.TypeSymlink:
		err = errors.Join(root.Symlink(h.Linkname, partialFile), root.Lchown(partialFile, h.Uid, h.Gid))
	case tar.TypeLink:
		err = root.Link(h.Linkname, partialFile)
	default: // pipes and devices hold no data
		return nil
	}
	if err != nil {
		return err
	}
	return root.Rename(partialFile, name)
}

func writeNew(root *os.Root, name string, content io.Reader) error {
	file, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, content)
	return errors.Join(err, file.Close())
}
