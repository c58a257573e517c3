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
	return s.root.OpenFile(s.pathOf(name), os.O_RDONLY|syscall.O_NONBLOCK, 0)
}

func (s *Source) pathOf(name string) string {
	if s.list.isJournal(name) {
		return s.path + name
	}
	return path.Join(s.path, name)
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
		watched := databases.only(s.pathOf(e.name))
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
