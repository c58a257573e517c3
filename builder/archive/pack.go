package archive

import (
	"archive/tar"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"time"
)

// Kind says what an [Entry] is.
type Kind uint8

// The kinds of entry. Directories are implied by the names of the others; Directory is for
// one that would otherwise be empty.
const (
	File Kind = iota
	Executable
	Link
	Directory
)

// Entry is one thing to pack. Name is a clean relative slash path. Size and Open describe
// a file's bytes, Target a link's.
type Entry struct {
	Name   string
	Kind   Kind
	Size   int64
	Target string
	Open   func() (io.ReadCloser, error)
}

// Text is a file that is held in memory.
func Text(name, content string) Entry {
	return Entry{Name: name, Size: int64(len(content)), Open: func() (io.ReadCloser, error) {
		return io.NopCloser(strings.NewReader(content)), nil
	}}
}

// OnDisk is what stands at a place on disk, a link as itself. Its bytes are read when it is packed.
func OnDisk(name, at string) (Entry, error) {
	info, err := os.Lstat(at)
	if err != nil {
		return Entry{}, err
	}
	e := Entry{Name: name, Size: info.Size(), Open: func() (io.ReadCloser, error) { return os.Open(at) }}
	switch {
	case info.Mode()&fs.ModeSymlink != 0:
		e.Kind, e.Size, e.Open = Link, 0, nil
		e.Target, err = os.Readlink(at)
	case !info.Mode().IsRegular():
		err = fmt.Errorf("%s is neither file nor link", name)
	case info.Mode()&0o111 != 0:
		e.Kind = Executable
	}
	return e, err
}

// Refused says that an archive, or what was to become one, breaks a rule. Name is the
// entry at fault.
type Refused struct {
	Name string
	Why  string
}

func (r *Refused) Error() string { return fmt.Sprintf("%.200q: %s", r.Name, r.Why) }

func refuse(name, format string, args ...any) error {
	return &Refused{Name: name, Why: fmt.Sprintf(format, args...)}
}

// Pack checks the entries against everything [Unpack] would refuse and writes them as one
// deterministic tar. The order of entries does not matter.
func Pack(w io.Writer, entries []Entry) error { return pack(w, entries, true) }

// PackContext is [Pack] for a tar that is read by a container engine and not by [Unpack]:
// names that differ only in case are fine there.
func PackContext(w io.Writer, entries []Entry) error { return pack(w, entries, false) }

func pack(w io.Writer, entries []Entry, caseless bool) error {
	all, err := checked(entries, caseless)
	if err != nil {
		return err
	}
	return write(w, all)
}

// Check says what [Pack] would refuse, without reading a file.
func Check(entries []Entry) error {
	_, err := checked(entries, true)
	return err
}

func checked(entries []Entry, caseless bool) ([]Entry, error) {
	all, tree, err := checkNames(entries, caseless)
	if err != nil {
		return nil, err
	}
	return all, tree.checkLinks()
}

func checkNames(entries []Entry, caseless bool) ([]Entry, *tree, error) {
	all, err := arrange(entries)
	if err != nil {
		return nil, nil, err
	}
	tree := newTree()
	for _, e := range all {
		if err := tree.add(e.Name, e.Kind, e.Target, caseless); err != nil {
			return nil, nil, err
		}
	}
	return all, tree, nil
}

// arrange returns the entries with every implied directory, in the order they are written.
func arrange(entries []Entry) ([]Entry, error) {
	dirs := map[string]bool{}
	all := make([]Entry, 0, len(entries)+len(entries)/4)
	for _, e := range entries {
		if why := badName(e.Name); why != "" {
			return nil, refuse(e.Name, "%s", why)
		}
		if e.Name != path.Clean(e.Name) {
			return nil, refuse(e.Name, "is not a clean path")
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
	slices.SortFunc(all, func(a, b Entry) int { return strings.Compare(written(a), written(b)) })
	return all, nil
}

// written is the entry's name as it stands in the tar.
func written(e Entry) string {
	if e.Kind == Directory {
		return e.Name + "/"
	}
	return e.Name
}

// copyBuffer is what files pass through. All share one: a tree has thousands, most of them small.
const copyBuffer = 128 << 10

func write(w io.Writer, entries []Entry) error {
	tw, buffer := tar.NewWriter(w), make([]byte, copyBuffer)
	for _, e := range entries {
		if err := writeEntry(tw, e, buffer); err != nil {
			return fmt.Errorf("pack %s: %w", e.Name, err)
		}
	}
	return tw.Close()
}

func writeEntry(tw *tar.Writer, e Entry, buffer []byte) error {
	header := &tar.Header{Name: written(e), Format: tar.FormatPAX, ModTime: time.Unix(0, 0)}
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
		return refuse(e.Name, "has unknown kind %d", e.Kind)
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
	// Only a Reader: a file would bring a buffer of its own.
	n, err := io.CopyBuffer(tw, struct{ io.Reader }{r}, buffer)
	if err == nil && n != e.Size {
		err = fmt.Errorf("has %d bytes, %d were announced", n, e.Size)
	}
	return err
}

// CheckContext validates the names in an image's build context. Unlike in an archive, they may
// differ only in case, and links may point anywhere: they are resolved inside the image.
func CheckContext(entries []Entry) error {
	_, _, err := checkNames(entries, false)
	return err
}
