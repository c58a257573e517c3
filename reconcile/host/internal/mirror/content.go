package mirror

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/files"
)

const (
	blockSize          = 64 << 10
	spaceCheckInterval = 16 << 20 // in written bytes
	maxHeadroom        = 1 << 30
)

// ErrNoSpace means that a copy would leave too little of a disk for the applications.
var ErrNoSpace = errors.New("a copy would fill the disk")

// CheckSpace returns [ErrNoSpace] unless a copy of size bytes leaves 1 GiB or 5% of the disk, besides the host's usual reserve.
func CheckSpace(dir string, size int64) error {
	if err := files.CheckFreeSpace(dir, size+min(maxHeadroom, files.TotalSpace(dir)/20)); err != nil {
		return fmt.Errorf("%w: %w", ErrNoSpace, err)
	}
	return nil
}

// SameFileSystem reports whether both paths exist, and are on one file system.
func SameFileSystem(a, b string) bool {
	var first, second unix.Stat_t
	return unix.Stat(a, &first) == nil && unix.Stat(b, &second) == nil && first.Dev == second.Dev
}

func supportsReflinks(dir string) bool {
	probe, err := os.Create(filepath.Join(dir, "probe"))
	if err != nil {
		return false
	}
	defer probe.Close()
	return unix.IoctlFileClone(int(probe.Fd()), int(probe.Fd())) == nil
}

func (m *Mirror) copyContent(ctx context.Context, source *os.File, path string, size int64) error {
	if m.hardLinks {
		return linkContent(source, path)
	}
	target, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	err = target.Truncate(size)
	if cloned := m.reflinks && unix.IoctlFileClone(int(target.Fd()), int(source.Fd())) == nil; err == nil && !cloned {
		err = m.blocks.update(ctx, source, target, size)
	}
	return errors.Join(err, target.Close())
}

func linkContent(source *os.File, path string) error {
	err := unix.Linkat(unix.AT_FDCWD, fmt.Sprint("/proc/self/fd/", source.Fd()), unix.AT_FDCWD, path, unix.AT_SYMLINK_FOLLOW)
	if errors.Is(err, unix.EEXIST) { // the tree has another name for the file
		return nil
	}
	return err
}

// blockCopier writes only the blocks that differ, which also preserves holes.
type blockCopier struct {
	dir        string
	unchecked  int // bytes written since the free space was checked
	want, have [blockSize]byte
}

func (c *blockCopier) update(ctx context.Context, source, target *os.File, size int64) error {
	for offset := int64(0); offset < size; offset += blockSize {
		if err := context.Cause(ctx); err != nil {
			return err
		}
		n := int(min(blockSize, size-offset))
		if _, err := source.ReadAt(c.want[:n], offset); errors.Is(err, io.EOF) {
			return nil // it has shrunk, so the next pass reads it again
		} else if err != nil {
			return err
		}
		if _, err := target.ReadAt(c.have[:n], offset); err != nil {
			return err
		}
		if bytes.Equal(c.want[:n], c.have[:n]) {
			continue
		}
		if c.unchecked += n; c.unchecked >= spaceCheckInterval {
			c.unchecked = 0
			if err := CheckSpace(c.dir, 0); err != nil {
				return err
			}
		}
		if _, err := target.WriteAt(c.want[:n], offset); err != nil {
			return err
		}
	}
	return nil
}
