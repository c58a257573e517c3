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

func diskSpace(dir string) (free, total int64, err error) {
	var stat syscall.Statfs_t
	if err := syscall.Statfs(dir, &stat); err != nil {
		return 0, 0, fmt.Errorf("check free space in %s: %w", dir, err)
	}
	blockSize := int64(stat.Bsize) //nolint:unconvert // the field is a uint32 on macOS

	return int64(stat.Bavail) * blockSize, int64(stat.Blocks) * blockSize, nil //nolint:gosec // no file system is that large
}
