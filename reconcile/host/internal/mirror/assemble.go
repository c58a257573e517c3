package mirror

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// Assemble builds the tree that the last pass has found, and returns its path, which has the source's base name. No pass may follow.
func (m *Mirror) Assemble() (string, error) {
	tree := filepath.Join(m.dir, "tree")
	if err := os.Mkdir(tree, 0o700); err != nil {
		return "", err
	}
	for _, n := range m.names {
		if err := m.create(filepath.Join(tree, n.path), n.file); err != nil {
			return "", fmt.Errorf("create the copy of %q: %w", n.path, err)
		}
	}
	for _, n := range slices.Backward(m.names) {
		if err := n.applyMetadata(filepath.Join(tree, n.path)); err != nil {
			return "", fmt.Errorf("set the owner, mode and attributes of the copy of %q: %w", n.path, err)
		}
	}
	return filepath.Join(tree, filepath.Base(m.source.Root)), os.RemoveAll(filepath.Join(m.dir, "inodes"))
}

func (m *Mirror) create(path string, f *file) error {
	switch f.mode & unix.S_IFMT {
	case unix.S_IFDIR:
		return os.Mkdir(path, 0o700)
	case unix.S_IFREG:
		return os.Link(m.contentPath(f.inode), path)
	case unix.S_IFLNK:
		return os.Symlink(f.target, path)
	}
	return unix.Mknod(path, f.mode, int(f.rdev))
}

// applyMetadata sets the owner first, because that clears the setuid bit and the capabilities.
func (f *file) applyMetadata(path string) error {
	err := unix.Lchown(path, int(f.uid), int(f.gid))
	for name, value := range f.attributes {
		err = errors.Join(err, unix.Lsetxattr(path, name, value, 0))
	}
	if f.mode&unix.S_IFMT != unix.S_IFLNK {
		err = errors.Join(err, unix.Chmod(path, f.mode&^unix.S_IFMT))
	}
	return errors.Join(err, unix.UtimesNanoAt(unix.AT_FDCWD, path, []unix.Timespec{f.modified, f.modified}, unix.AT_SYMLINK_NOFOLLOW))
}

// readAttributes returns a file's extended attributes, which include its ACL.
func readAttributes(fd int) (map[string][]byte, error) {
	if size, err := unix.Flistxattr(fd, nil); errors.Is(err, unix.ENOTSUP) || (err == nil && size == 0) {
		return nil, nil
	}
	buffer := make([]byte, 64<<10) // Linux's limit for the list, and for each value
	size, err := unix.Flistxattr(fd, buffer)
	if err != nil {
		return nil, err
	}
	attributes := map[string][]byte{}
	for name := range strings.FieldsFuncSeq(string(buffer[:size]), func(r rune) bool { return r == 0 }) {
		if size, err := unix.Fgetxattr(fd, name, buffer); err == nil {
			attributes[name] = slices.Clone(buffer[:size])
		} else if !errors.Is(err, unix.ENODATA) {
			return nil, err
		}
	}
	return attributes, nil
}
