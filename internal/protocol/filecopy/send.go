package filecopy

import (
	"archive/tar"
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/mesh-control/mesh/internal/project/mountdata"
	"github.com/mesh-control/mesh/internal/shortlist"
)

// maxNamed is how many files a message names.
const maxNamed = 3

// Place is a path in a root.
type Place struct {
	Root *os.Root
	Path string
}

// Source is a file or directory whose entries have been listed.
type Source struct {
	top     Place
	mounts  map[string]Place // by the name of the entry
	list    list
	special []string
	include func(name string) bool // nil for all entries
}

// List reads the entries at a path in root. It follows a symbolic link only at the path itself. A file that is copied into a
// directory gets the given name. A database includes its journals, which may have its latest writes.
func List(root *os.Root, at, name string) (*Source, error) { return ListSome(root, at, name, nil) }

// ListSome is like [List], but omits each entry below the path that include rejects, with its contents.
func ListSome(root *os.Root, at, name string, include func(name string) bool) (*Source, error) {
	return (&Source{top: Place{root, at}, list: list{name: name}, include: include}).read()
}

// ListWithMounts is like [List], but reads the entries at some names below the path from other places.
func ListWithMounts(root *os.Root, at, name string, mounts map[string]Place) (*Source, error) {
	return (&Source{top: Place{root, at}, list: list{name: name}, mounts: mounts}).read()
}

func (s *Source) read() (*Source, error) {
	root := s.top.Root
	at := s.top.Path
	info, err := root.Stat(at)
	if err != nil {
		return nil, err
	}
	if !info.IsDir() && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is neither a file nor a directory", s.list.name)
	}
	if err := s.add(".", info); err != nil {
		return nil, err
	}
	for _, suffix := range mountdata.JournalSuffixes {
		if journal, _ := root.Lstat(at + suffix); journal != nil && journal.Mode().IsRegular() && mountdata.IsDatabase(root, at) {
			err = errors.Join(err, s.add(suffix, journal))
		}
	}
	return s, err
}

func (s *Source) add(name string, info fs.FileInfo) error {
	e := entry{name: name, mode: int64(info.Mode().Perm())}
	switch info.Mode().Type() {
	case 0:
		e.kind = tar.TypeReg
		s.list.bytes += info.Size()
	case fs.ModeSymlink:
		place := s.locate(name)
		link, err := place.Root.Readlink(place.Path)
		if err != nil {
			return err
		}
		e.kind, e.link = tar.TypeSymlink, filepath.ToSlash(link)
	case fs.ModeDir:
		e.kind = tar.TypeDir
		if err := s.list.add(e); err != nil {
			return err
		}
		children, err := s.readNames(name)
		if err != nil {
			return err
		}
		return s.addChildren(name, children)
	default:
		s.special = append(s.special, name)
		return nil
	}
	return s.list.add(e)
}

// readNames does without package io/fs, which refuses names that are not UTF-8.
func (s *Source) readNames(name string) ([]string, error) {
	dir, err := s.open(name)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return dir.Readdirnames(0)
}

// mountedChildren returns the children of a directory that are mounts or lead to one. The directory itself may lack them.
func (s *Source) mountedChildren(name string) (children []string) {
	for mount := range s.mounts {
		if below, ok := strings.CutPrefix(mount, name+"/"); ok || name == "." {
			child, _, _ := strings.Cut(below, "/")
			children = append(children, child)
		}
	}
	return children
}

func (s *Source) addChildren(name string, children []string) error {
	children = append(children, s.mountedChildren(name)...)
	slices.Sort(children)
	for _, child := range slices.Compact(children) {
		if s.include != nil && !s.include(path.Join(name, child)) {
			continue
		}
		if err := s.addChild(path.Join(name, child)); err != nil && !errors.Is(err, fs.ErrNotExist) { // otherwise it was deleted meanwhile
			return err
		}
	}
	return nil
}

func (s *Source) addChild(name string) error {
	place := s.locate(name)
	info, err := place.Root.Lstat(place.Path)
	if errors.Is(err, fs.ErrNotExist) && len(s.mountedChildren(name)) > 0 {
		if err := s.list.add(entry{name: name, kind: tar.TypeDir, mode: 0o755}); err != nil {
			return err
		}
		return s.addChildren(name, nil)
	}
	if err != nil {
		return err
	}
	return s.add(name, info)
}

// open does not block if the entry has been replaced with a pipe.
func (s *Source) open(name string) (*os.File, error) {
	place := s.locate(name)
	return place.Root.OpenFile(place.Path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
}

// locate returns the place of an entry, in the innermost mount that has it.
func (s *Source) locate(name string) Place {
	if s.list.isJournal(name) {
		return Place{s.top.Root, s.top.Path + name}
	}
	for dir := name; dir != "."; dir = path.Dir(dir) {
		if mount, found := s.mounts[dir]; found {
			return Place{mount.Root, path.Join(mount.Path, name[len(dir):])}
		}
	}
	return Place{s.top.Root, path.Join(s.top.Path, name)}
}

// Warnings describes what the copy will lack.
func (s *Source) Warnings() (warnings []string) {
	if len(s.special) > 0 {
		warnings = append(warnings, "sockets, pipes and devices are not copied: "+shortlist.Join(s.special, ", ", maxNamed))
	}
	var absolute []string
	for _, e := range s.list.entries {
		if path.IsAbs(e.link) {
			absolute = append(absolute, e.name)
		}
	}
	if len(absolute) > 0 {
		warnings = append(warnings, "these are links to absolute paths, whose content is not copied: "+shortlist.Join(absolute, ", ", maxNamed))
	}
	return warnings
}

// Send writes the stream that [Receive] reads. progress may be nil. It fails if a database changes meanwhile.
func (s *Source) Send(to io.Writer, progress Progress) error {
	databases := s.statDatabases()
	buffered := bufio.NewWriterSize(to, 32<<10)
	archive, sent := tar.NewWriter(buffered), progress.meter(s.list.bytes)
	if err := s.list.write(archive); err != nil {
		return err
	}
	regular := slices.DeleteFunc(slices.Clone(s.list.entries), func(e entry) bool { return e.kind != tar.TypeReg })
	for i, e := range regular {
		watched := databases.only(s.locate(e.name))
		if i == len(regular)-1 {
			watched = databases
		}
		if err := s.sendFile(archive, e.name, watched, sent); err != nil {
			return fmt.Errorf("send %s: %w", path.Join(s.list.name, e.name), err)
		}
	}
	return cmp.Or(archive.Close(), buffered.Flush())
}

var errChanged = errors.New("it has changed during the copy; try again")

// sendFile withholds the file's last byte if a watched file has changed, so that the receiver fails too.
func (s *Source) sendFile(archive *tar.Writer, name string, watched databaseFiles, sent io.Writer) error {
	if err := s.checkUnchanged(watched); err != nil {
		return err
	}
	file, err := s.open(name)
	if errors.Is(err, fs.ErrNotExist) && name != "." {
		return archive.WriteHeader(&tar.Header{Name: name, Typeflag: typeDeleted})
	}
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return errChanged
	}
	if err := archive.WriteHeader(&tar.Header{Name: name, Typeflag: tar.TypeReg, Size: info.Size(), ModTime: info.ModTime()}); err != nil {
		return err
	}
	to := io.MultiWriter(archive, sent)
	last := min(info.Size(), 1)
	if err := copyBytes(to, file, info.Size()-last); err != nil {
		return err
	}
	if err := s.checkUnchanged(watched); err != nil {
		return err
	}
	return copyBytes(to, file, last)
}

func copyBytes(to io.Writer, file io.Reader, count int64) error {
	_, err := io.CopyN(to, file, count)
	if errors.Is(err, io.EOF) {
		return errChanged
	}
	return err
}
