package files

import (
	"fmt"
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
