package files

import (
	"fmt"

	"golang.org/x/sys/windows"
)

// SyncDirectory does nothing, because Windows refuses to flush a directory that was opened for reading.
func SyncDirectory(string) error { return nil }

// ReadSpace returns the state of the file system that contains dir.
func ReadSpace(dir string) (Space, error) {
	name, err := windows.UTF16PtrFromString(dir)
	if err != nil {
		return Space{}, fmt.Errorf("check free space in %s: %w", dir, err)
	}
	var available, size, unused uint64
	if err := windows.GetDiskFreeSpaceEx(name, &available, &size, &unused); err != nil {
		return Space{}, fmt.Errorf("check free space in %s: %w", dir, err)
	}
	return Space{Total: int64(size), Used: int64(size - min(size, unused)), Free: int64(available)}, nil
}
