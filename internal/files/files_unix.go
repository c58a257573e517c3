//go:build unix

package files

import (
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// SyncDirectory flushes a directory's entries to disk.
func SyncDirectory(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}

// Owns reports whether a file has o's user and group. A UID or GID of -1 matches any value.
func (o Owner) Owns(info fs.FileInfo) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return !ok || ((o.UID < 0 || int(stat.Uid) == o.UID) && (o.GID < 0 || int(stat.Gid) == o.GID))
}

// ReadSpace returns the state of the file system that contains dir.
func ReadSpace(dir string) (Space, error) {
	var stat syscall.Statfs_t
	if err := syscall.Statfs(dir, &stat); err != nil {
		return Space{}, fmt.Errorf("check free space in %s: %w", dir, err)
	}
	bytes := func(blocks uint64) int64 {
		return int64(blocks) * int64(stat.Bsize) //nolint:unconvert // the field is a uint32 on macOS
	}
	return Space{
		Total: bytes(stat.Blocks), Used: bytes(stat.Blocks - stat.Bfree), Free: bytes(stat.Bavail),
		Inodes: stat.Files, FreeInodes: stat.Ffree,
	}, nil
}
