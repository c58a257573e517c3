package files

import (
	"fmt"
)

// Space is the state of a file system.
type Space struct {
	Total, Used        int64  // bytes
	Free               int64  // bytes, for users other than root
	Inodes, FreeInodes uint64 // 0 if their number is not fixed
}

// FreeSpace returns the available bytes on the file system that contains dir, or 0 if that is unknown.
func FreeSpace(dir string) int64 {
	space, _ := ReadSpace(dir)
	return space.Free
}

// TotalSpace returns the size in bytes of the file system that contains dir, or 0 if it is unknown.
func TotalSpace(dir string) int64 {
	space, _ := ReadSpace(dir)
	return space.Total
}

// ReservedBytes is the number of bytes to leave free on a disk for other writers.
const ReservedBytes = 100 << 20

// CheckFreeSpace returns an error unless dir has room for size bytes plus a reserve of 100 MiB.
func CheckFreeSpace(dir string, size int64) error {
	space, err := ReadSpace(dir)
	if err != nil {
		return err
	}
	if space.Free < size+ReservedBytes {
		return fmt.Errorf("no space in %s: %d MB free, %d MB needed", dir, space.Free>>20, (size+ReservedBytes)>>20)
	}
	return nil
}
