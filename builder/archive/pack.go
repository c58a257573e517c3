package archive

import (
	"archive/tar"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"time"
)

// Kind is the file type of an [Entry].
type Kind uint8

// Entry kinds. Parent directories are added automatically, so Directory is needed only for empty ones.
const (
	File Kind = iota
	Executable
	Link
	Directory
)

// Entry is a file, symbolic link or directory to pack. Name is a clean, relative, slash-separated path. Size
// and Open apply to files, and Target to links.
type Entry struct {
	Name   string
	Kind   Kind
	Size   int64
	Target string
	Open   func() (io.ReadCloser, error)
	// ContentID, if set, identifies a file's content, so that the file need not be read to recognise it.
	ContentID string
}

// Text returns a file entry with the given content.
func Text(name, content string) Entry {
	return Entry{Name: name, Size: int64(len(content)), Open: func() (io.ReadCloser, error) {
		return io.NopCloser(strings.NewReader(content)), nil
	}}
}

// OnDisk returns an entry for the file or symbolic link at diskPath, without following the link. The content
// is read when the entry is packed.
func OnDisk(name, diskPath string) (Entry, error) {
	info, err := os.Lstat(diskPath)
	if err != nil {
		return Entry{}, err
	}
	e := Entry{Name: name, Size: info.Size(), Open: func() (io.ReadCloser, error) { return os.Open(diskPath) }}
	switch {
	case info.Mode()&fs.ModeSymlink != 0:
		e.Kind, e.Size, e.Open = Link, 0, nil
		e.Target, err = os.Readlink(diskPath)
	case !info.Mode().IsRegular():
		err = fmt.Errorf("%s is not a regular file or symbolic link", name)
	case info.Mode()&0o111 != 0:
		e.Kind = Executable
	}
	return e, err
}

// Refused is the error for an entry that violates the archive rules. Name identifies the entry.
type Refused struct {
	Name string
	Why  string
}

func (r *Refused) Error() string { return fmt.Sprintf("%.200q: %s", r.Name, r.Why) }

func newRefusedError(name, format string, args ...any) error {
	return &Refused{Name: name, Why: fmt.Sprintf(format, args...)}
}

// Pack writes the entries as a deterministic tar, whatever their order. It returns an error for any entry
// that [Unpack] would reject.
func Pack(w io.Writer, entries []Entry) error { return validateEntriesAndWriteTar(w, entries, true) }

// PackContext is like [Pack], but allows names that differ only in case. Use it for a tar that a container
// engine reads.
func PackContext(w io.Writer, entries []Entry) error {
	return validateEntriesAndWriteTar(w, entries, false)
}

func validateEntriesAndWriteTar(w io.Writer, entries []Entry, foldCase bool) error {
	all, err := validateEntries(entries, foldCase)
	if err != nil {
		return err
	}
	return writeTar(w, all, time.Unix(0, 0))
}

// PackDated is like [Pack], but derives one time for all entries from their content. Web frameworks compute a file's ETag from
// its size and time, so with a constant time they miss a change that keeps the size. A commit's time would miss a changed
// build variable, and would give the same files several digests.
func PackDated(w io.Writer, entries []Entry) error {
	all, err := validateEntries(entries, true)
	if err != nil {
		return err
	}
	sum := crc32.NewIEEE()
	if err := writeTar(sum, all, time.Unix(0, 0)); err != nil {
		return err
	}
	const year2017, eightYears = 1483228800, 1 << 28
	return writeTar(w, all, time.Unix(year2017+int64(sum.Sum32()%eightYears), 0))
}

// Check validates entries as [Pack] does, without reading their content.
func Check(entries []Entry) error {
	_, err := validateEntries(entries, true)
	return err
}

func validateEntries(entries []Entry, foldCase bool) ([]Entry, error) {
	all, tree, err := sortAndIndexEntries(entries, foldCase)
	if err != nil {
		return nil, err
	}
	return all, tree.checkLinks()
}

func sortAndIndexEntries(entries []Entry, foldCase bool) ([]Entry, *entryIndex, error) {
	all, err := addParentDirsAndSort(entries)
	if err != nil {
		return nil, nil, err
	}
	tree := newEntryIndex()
	for _, e := range all {
		if err := tree.addEntry(e.Name, e.Kind, e.Target, foldCase); err != nil {
			return nil, nil, err
		}
	}
	return all, tree, nil
}

// addParentDirsAndSort adds the entries' parent directories and returns everything in tar order.
func addParentDirsAndSort(entries []Entry) ([]Entry, error) {
	dirs := map[string]bool{}
	all := make([]Entry, 0, len(entries)+len(entries)/4)
	for _, e := range entries {
		if problem := describeInvalidName(e.Name); problem != "" {
			return nil, newRefusedError(e.Name, "%s", problem)
		}
		if e.Name != path.Clean(e.Name) {
			return nil, newRefusedError(e.Name, "is not a clean path")
		}
		for dir := path.Dir(e.Name); dir != "."; dir = path.Dir(dir) {
			if dirs[dir] {
				break
			}
			dirs[dir] = true
		}
		if e.Kind == Directory {
			dirs[e.Name] = true
			continue
		}
		all = append(all, e)
	}
	for dir := range dirs {
		all = append(all, Entry{Name: dir, Kind: Directory})
	}
	slices.SortFunc(all, func(a, b Entry) int { return strings.Compare(tarName(a), tarName(b)) })
	return all, nil
}

// tarName returns the entry's name in the tar header.
func tarName(e Entry) string {
	if e.Kind == Directory {
		return e.Name + "/"
	}
	return e.Name
}

// copyBufferSize is the size of the buffer for copying files into a tar. All files share one buffer, to avoid
// an allocation per file.
const copyBufferSize = 128 << 10

func writeTar(w io.Writer, entries []Entry, modified time.Time) error {
	tw, buffer := tar.NewWriter(w), make([]byte, copyBufferSize)
	for _, e := range entries {
		if err := writeEntry(tw, e, modified, buffer); err != nil {
			return fmt.Errorf("pack %s into the tar archive: %w", e.Name, err)
		}
	}
	return tw.Close()
}

func writeEntry(tw *tar.Writer, e Entry, modified time.Time, buffer []byte) error {
	header := &tar.Header{Name: tarName(e), Format: tar.FormatPAX, ModTime: modified}
	switch e.Kind {
	case Directory:
		header.Typeflag, header.Mode = tar.TypeDir, 0o755
	case Link:
		header.Typeflag, header.Mode, header.Linkname = tar.TypeSymlink, 0o777, e.Target
	case Executable:
		header.Typeflag, header.Mode, header.Size = tar.TypeReg, 0o755, e.Size
	case File:
		header.Typeflag, header.Mode, header.Size = tar.TypeReg, 0o644, e.Size
	default:
		return newRefusedError(e.Name, "has unknown kind %d", e.Kind)
	}
	if err := tw.WriteHeader(header); err != nil {
		return err
	}
	if header.Typeflag != tar.TypeReg {
		return nil
	}
	r, err := e.Open()
	if err != nil {
		return err
	}
	defer r.Close()
	// Wrap r to hide its WriteTo method. Otherwise an *os.File would ignore our buffer and allocate its own.
	n, err := io.CopyBuffer(tw, struct{ io.Reader }{r}, buffer)
	if err == nil && n != e.Size {
		err = fmt.Errorf("file size mismatch: read %d bytes, expected %d", n, e.Size)
	}
	return err
}

// CheckContext validates the entries of an image's build context. Unlike [Check], it allows names that differ
// only in case, and links with any target, because links are resolved inside the image.
func CheckContext(entries []Entry) error {
	_, _, err := sortAndIndexEntries(entries, false)
	return err
}
