package files

import (
	"fmt"
	"syscall"
)

// FreeSpace returns the available bytes on the file system that contains dir.
func FreeSpace(dir string) int64 {
	free, _ := diskSpace(dir)
	return free
}

// Space returns the size in bytes of the file system that contains dir, or 0 if it is unknown.
func Space(dir string) int64 {
	_, total := diskSpace(dir)
	return total
}

func diskSpace(dir string) (free, total int64) {
	var stat syscall.Statfs_t
	if err := syscall.Statfs(dir, &stat); err != nil {
		return 0, 0
	}
	return int64(stat.Bavail) * stat.Bsize, int64(stat.Blocks) * stat.Bsize //nolint:gosec // no file system is that large
}

// Spare is the number of bytes to leave free on a disk for other writers.
const Spare = 100 << 20

// NeedSpace returns an error unless dir has room for size bytes plus a reserve of 100 MiB.
func NeedSpace(dir string, size int64) error {
	if free := FreeSpace(dir); free < size+Spare {
		return fmt.Errorf("no space in %s: %d MB free, %d MB needed", dir, free>>20, (size+Spare)>>20)
	}
	return nil
}
