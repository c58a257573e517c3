package archive

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"
)

// ErrTooLarge is returned when an archive exceeds its declared size.
var ErrTooLarge = errors.New("archive is larger than its declared size")

// Unpack extracts the tar in r into dir, which must be empty or not exist yet. An invalid entry causes a
// [*Refused] error.
//
// limit is the archive's declared size; it caps the bytes read and written. strip removes leading path
// components, like tar --strip-components. Stripping a file's whole name is an error.
//
// Unpack does not sync to disk. The caller must sync before switching to the extracted files.
func Unpack(r io.Reader, dir string, limit int64, strip int) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := checkEmptyDir(root); err != nil {
		return err
	}
	u := &unpacker{root: root, tree: newEntryIndex(), createdDirs: map[string]bool{}, strip: strip, remaining: limit}
	limited := &limitedReader{r: r, remaining: limit}
	tr := tar.NewReader(limited)
	for {
		header, err := tr.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			return fmt.Errorf("read archive: %w", err)
		}
		if err := u.extractEntry(header, tr); err != nil {
			return err
		}
	}
	if err := u.tree.checkLinks(); err != nil {
		return err
	}
	for _, name := range sortedKeys(u.tree.targets) {
		if err := u.createParentDir(name); err != nil {
			return err
		}
		if err := root.Symlink(u.tree.targets[name], name); err != nil {
			return err
		}
	}
	// Read the padding at the end of the tar stream too. It must count against the size limit, and the caller
	// may be hashing everything read from r.
	_, err = io.Copy(io.Discard, limited)
	return err
}

func checkEmptyDir(root *os.Root) error {
	d, err := root.Open(".")
	if err != nil {
		return err
	}
	defer d.Close()
	if names, err := d.Readdirnames(1); err == nil {
		return fmt.Errorf("unpack into %s: directory is not empty: it contains %s", root.Name(), names[0])
	} else if err != io.EOF {
		return err
	}
	return nil
}

type unpacker struct {
	root        *os.Root
	tree        *entryIndex
	createdDirs map[string]bool
	strip       int
	remaining   int64
}

func (u *unpacker) extractEntry(header *tar.Header, r io.Reader) error {
	if header.Typeflag == tar.TypeXGlobalHeader {
		return nil
	}
	if problem := describeInvalidName(header.Name); problem != "" && header.Name != "." && header.Name != "./" {
		return newRefusedError(header.Name, "%s", problem)
	}
	if header.Mode&0o7000 != 0 {
		return newRefusedError(header.Name, "has a set-user-id, set-group-id or sticky bit")
	}
	for key := range header.PAXRecords {
		if strings.HasPrefix(key, "GNU.sparse.") {
			return newRefusedError(header.Name, "is a sparse file")
		}
	}
	kind, err := entryKindFromHeader(header)
	if err != nil {
		return err
	}
	name, err := u.stripComponents(path.Clean(header.Name), kind)
	if err != nil || name == "" {
		return err
	}
	if err := u.tree.addEntry(name, kind, header.Linkname, true); err != nil {
		return err
	}
	switch kind {
	case Directory:
		return u.createDir(name)
	case Link:
		return nil // links are created last
	}
	return u.writeFile(name, kind, header.Size, r)
}

func entryKindFromHeader(header *tar.Header) (Kind, error) {
	switch header.Typeflag {
	case tar.TypeDir:
		return Directory, nil
	case tar.TypeSymlink:
		return Link, nil
	case tar.TypeReg:
		if header.Mode&0o111 != 0 {
			return Executable, nil
		}
		return File, nil
	case tar.TypeLink:
		return 0, newRefusedError(header.Name, "is a hard link")
	case tar.TypeChar, tar.TypeBlock, tar.TypeFifo:
		return 0, newRefusedError(header.Name, "is a device or pipe")
	}
	return 0, newRefusedError(header.Name, "has unsupported entry type %q", header.Typeflag)
}

// stripComponents removes the first u.strip components from a path, like tar --strip-components. It returns
// "" if the entry should be skipped.
func (u *unpacker) stripComponents(name string, kind Kind) (string, error) {
	if name == "." {
		return "", nil
	}
	parts := strings.Split(name, "/")
	if len(parts) > u.strip {
		return path.Join(parts[u.strip:]...), nil
	}
	if kind == Directory {
		return "", nil
	}
	return "", newRefusedError(name, "has no name left after stripping %d leading components", u.strip)
}

func (u *unpacker) createDir(name string) error {
	if name == "." || u.createdDirs[name] {
		return nil
	}
	if err := u.createDir(path.Dir(name)); err != nil {
		return err
	}
	if err := u.root.Mkdir(name, 0o755); err != nil {
		return err
	}
	u.createdDirs[name] = true
	// Set the mode explicitly, so that it does not depend on the umask.
	return u.root.Chmod(name, 0o755)
}

// createParentDir creates the parent directories of name. entryIndex.add has verified that none of them is a
// file or link.
func (u *unpacker) createParentDir(name string) error {
	return u.createDir(path.Dir(name))
}

func (u *unpacker) writeFile(name string, kind Kind, size int64, r io.Reader) error {
	if u.remaining -= size; u.remaining < 0 {
		return fmt.Errorf("unpack %s: %w", name, ErrTooLarge)
	}
	if err := u.createParentDir(name); err != nil {
		return err
	}
	mode := os.FileMode(0o644)
	if kind == Executable {
		mode = 0o755
	}
	f, err := u.root.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, mode)
	if err != nil {
		return err
	}
	if _, err = io.Copy(f, r); err != nil {
		f.Close()
		return fmt.Errorf("unpack archive entry %s: %w", name, err)
	}
	if err := f.Chmod(mode); err != nil {
		f.Close()
		return err
	}
	return f.Close()
}

// limitedReader is like [io.LimitedReader], but returns ErrTooLarge instead of EOF beyond the limit.
type limitedReader struct {
	r         io.Reader
	remaining int64
}

func (b *limitedReader) Read(p []byte) (int, error) {
	if b.remaining < 0 {
		return 0, ErrTooLarge
	}
	if int64(len(p)) > b.remaining+1 {
		p = p[:b.remaining+1]
	}
	n, err := b.r.Read(p)
	if b.remaining -= int64(n); b.remaining < 0 {
		return 0, ErrTooLarge
	}
	return n, err
}
