// Package filecopy sends a file or directory through a stream, for `mesh cp`. The CLI and the host each use both ends.
//
// The stream is a tar archive in two halves. The first lists every entry without content, so that the receiver can refuse
// the copy before it writes anything. The second repeats the regular files, with their content.
//
// Neither end trusts the other, or the application that shares its directory. All access goes through [os.Root], and an entry
// is accepted only inside a directory that the list itself contains.
//
// A file gets its name once it is complete. On Linux it has none before, so a killed process leaves nothing behind.
package filecopy

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/mesh-control/mesh/internal/bytemeter"
	"github.com/mesh-control/mesh/internal/project/mountdata"
)

// The PAX records of the first entry, which is the copied file or directory itself, under the name ".".
const (
	recordName    = "MESH.name"
	recordEntries = "MESH.entries"
	recordBytes   = "MESH.bytes"
)

// typeDeleted, in the second half, marks a file that was deleted after it had been listed.
const typeDeleted = 'D'

// Both ends hold the list in memory. These limits allow for about half a million files.
const (
	maxListBytes  = 128 << 20
	entryOverhead = 200
)

var errTooManyFiles = errors.New("there are too many files; copy one subdirectory at a time")

// Progress receives the bytes that have been copied, and the expected total.
type Progress func(done, total int64)

// Result describes a copy, or the part of it that preceded a failure.
type Result struct {
	Files    int   `json:"files"` // including symbolic links
	Bytes    int64 `json:"bytes"`
	Replaced int   `json:"replaced"`
	// RestorePoint is the ID of the backup that undoes an upload.
	RestorePoint string `json:"restorePoint,omitempty"`
}

type entry struct {
	name, link string
	kind       byte // a tar type flag
	mode       int64
}

type list struct {
	name    string // the base name of the source
	entries []entry
	bytes   int64
	memory  int
}

// isJournal reports whether an entry accompanies a single database file. Its name is then only the suffix.
func (l *list) isJournal(name string) bool {
	return l.entries[0].kind == tar.TypeReg && slices.Contains(mountdata.JournalSuffixes, name)
}

func (l *list) add(e entry) error {
	if l.memory += entryOverhead + len(e.name) + len(e.link); l.memory > maxListBytes {
		return errTooManyFiles
	}
	l.entries = append(l.entries, e)
	return nil
}

func (l *list) write(archive *tar.Writer) error {
	for i, e := range l.entries {
		header := &tar.Header{Name: e.name, Linkname: e.link, Typeflag: e.kind, Mode: e.mode}
		if i == 0 {
			header.PAXRecords = map[string]string{recordName: l.name, recordEntries: strconv.Itoa(len(l.entries)), recordBytes: strconv.FormatInt(l.bytes, 10)}
		}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
	}
	return nil
}

func readList(archive *tar.Reader) (l list, _ error) {
	first, err := nextHeader(archive)
	if err != nil {
		return l, err
	}
	count, countErr := strconv.Atoi(first.PAXRecords[recordEntries])
	size, err := strconv.ParseUint(first.PAXRecords[recordBytes], 10, 60)
	if err := errors.Join(countErr, err); err != nil {
		return l, fmt.Errorf("read the list of files: %w", err)
	}
	l = list{name: first.PAXRecords[recordName], bytes: int64(size), entries: []entry{{name: ".", kind: first.Typeflag, mode: first.Mode}}}
	if isFile := first.Typeflag == tar.TypeReg && isValidName(l.name) && path.Dir(l.name) == "."; !isFile && first.Typeflag != tar.TypeDir {
		return l, fmt.Errorf("cannot create %.200q here", l.name)
	}
	kinds := map[string]byte{".": first.Typeflag}
	for len(l.entries) < count {
		h, err := nextHeader(archive)
		if err != nil {
			return l, err
		}
		supported := h.Typeflag == tar.TypeReg || h.Typeflag == tar.TypeDir || h.Typeflag == tar.TypeSymlink
		hasPlace := kinds[path.Dir(h.Name)] == tar.TypeDir || (l.isJournal(h.Name) && h.Typeflag == tar.TypeReg)
		if !supported || !isValidName(h.Name) || kinds[h.Name] != 0 || !hasPlace {
			return l, fmt.Errorf("cannot create %.200q here", h.Name)
		}
		kinds[h.Name] = h.Typeflag
		if err := l.add(entry{h.Name, h.Linkname, h.Typeflag, h.Mode}); err != nil {
			return l, err
		}
	}
	return l, nil
}

// isValidName also refuses the names that mean something else on Windows, if that is this system.
func isValidName(name string) bool {
	return name != "." && filepath.IsLocal(name) && name == filepath.ToSlash(filepath.Clean(name))
}

func nextHeader(archive *tar.Reader) (*tar.Header, error) {
	header, err := archive.Next()
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return header, err
}

// meter returns a writer that reports each write.
func (report Progress) meter(total int64) *bytemeter.Meter {
	if report == nil {
		return new(bytemeter.Meter)
	}
	return bytemeter.New(0, func(done int64) { report(done, max(done, total)) })
}
