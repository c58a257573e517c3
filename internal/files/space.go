package files

import (
	"fmt"
	"syscall"
)

// FreeSpace returns the available bytes on the file system that contains dir, or 0 if that is unknown.
func FreeSpace(dir string) int64 {
	free, _, _ := diskSpace(dir)
	return free
}

// TotalSpace returns the size in bytes of the file system that contains dir, or 0 if it is unknown.
func TotalSpace(dir string) int64 {
	_, total, _ := diskSpace(dir)
	return total
}

func diskSpace(dir string) (free, total int64, err error) {
	var stat syscall.Statfs_t
	if err := syscall.Statfs(dir, &stat); err != nil {
		return 0, 0, fmt.Errorf("check free space in %s: %w", dir, err)
	}
	return int64(stat.Bavail) * stat.Bsize, int64(stat.Blocks) * stat.Bsize, nil //nolint:gosec // no file system is that large
}

// ReservedBytes is the number of bytes to leave free on a disk for other writers.
const ReservedBytes = 100 << 20

// CheckFreeSpace returns an error unless dir has room for size bytes plus a reserve of 100 MiB.
func CheckFreeSpace(dir string, size int64) error {
	free, _, err := diskSpace(dir)
	if err != nil {
		return err
	}
	if free < size+ReservedBytes {
		return fmt.Errorf("no space in %s: %d MB free, %d MB needed", dir, free>>20, (size+ReservedBytes)>>20)
	}
	return nil
}
