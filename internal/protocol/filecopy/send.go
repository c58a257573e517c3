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
	"syscall"

	"github.com/mesh-control/mesh/internal/project/mountdata"
	"github.com/mesh-control/mesh/internal/shortlist"
)

// maxNamed is how many files a message names.
const maxNamed = 3

// Source is a file or directory whose entries have been listed.
type Source struct {
	root    *os.Root
	path    string
	list    list
	special []string
	include func(name string) bool // nil for all entries
}

// List reads the entries at a path in root. It follows a symbolic link only at the path itself. A file that is copied into a
// directory gets the given name. A database includes its journals, which may have its latest writes.
func List(root *os.Root, at, name string) (*Source, error) { return ListSome(root, at, name, nil) }

// ListSome is like [List], but omits each entry below the path that include rejects, with its contents.
func ListSome(root *os.Root, at, name string, include func(name string) bool) (*Source, error) {
	info, err := root.Stat(at)
	if err != nil {
		return nil, err
	}
	if !info.IsDir() && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is neither a file nor a directory", name)
	}
	s := &Source{root: root, path: at, list: list{name: name}, include: include}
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
		link, err := s.root.Readlink(path.Join(s.path, name))
		if err != nil {
			return err
		}
		e.kind, e.link = tar.TypeSymlink, filepath.ToSlash(link)
	case fs.ModeDir:
		e.kind = tar.TypeDir
		if err := s.list.add(e); err != nil {
			return err
		}
		return s.addChildren(name)
	default:
		s.special = append(s.special, name)
		return nil
	}
	return s.list.add(e)
}

// addChildren does without package io/fs, which refuses names that are not UTF-8.
func (s *Source) addChildren(name string) error {
	dir, err := s.open(name)
	if err != nil {
		return err
	}
	children, err := dir.Readdirnames(0)
	if dir.Close(); err != nil {
		return err
	}
	slices.Sort(children)
	for _, child := range children {
		if s.include != nil && !s.include(path.Join(name, child)) {
			continue
		}
		info, err := s.root.Lstat(path.Join(s.path, name, child))
		if err == nil {
			err = s.add(path.Join(name, child), info)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // otherwise it was deleted meanwhile
			return err
		}
	}
	return nil
}

// open does not block if the entry has been replaced with a pipe.
func (s *Source) open(name string) (*os.File, error) {
	file := path.Join(s.path, name)
	if s.list.isJournal(name) {
		file = s.path + name
	}
	return s.root.OpenFile(file, os.O_RDONLY|syscall.O_NONBLOCK, 0)
}

// Warnings describes what the copy will lack. inUse means that an application may be writing to the files.
func (s *Source) Warnings(inUse bool) (warnings []string) {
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
	isDatabase := func(e entry) bool {
		return slices.Contains(mountdata.ServerFiles, path.Base(e.name)) || mountdata.IsDatabase(s.root, path.Join(s.path, e.name))
	}
	if inUse && slices.ContainsFunc(s.list.entries, isDatabase) {
		warnings = append(warnings, "the copy of a database that is in use can be inconsistent; stop the module first")
	}
	return warnings
}

// Send writes the stream that [Receive] reads. progress may be nil.
func (s *Source) Send(to io.Writer, progress Progress) error {
	buffered := bufio.NewWriterSize(to, 32<<10)
	archive, sent := tar.NewWriter(buffered), progress.meter(s.list.bytes)
	if err := s.list.write(archive); err != nil {
		return err
	}
	for _, e := range s.list.entries {
		if e.kind != tar.TypeReg {
			continue
		}
		if err := s.sendFile(archive, e.name, sent); err != nil {
			return fmt.Errorf("send %s: %w", path.Join(s.list.name, e.name), err)
		}
	}
	return cmp.Or(archive.Close(), buffered.Flush())
}

var errChanged = errors.New("it has changed during the copy; try again")

func (s *Source) sendFile(archive *tar.Writer, name string, sent io.Writer) error {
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
	if _, err = io.CopyN(io.MultiWriter(archive, sent), file, info.Size()); errors.Is(err, io.EOF) {
		return errChanged
	}
	return err
}
