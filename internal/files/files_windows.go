package files

import (
	"fmt"

	"golang.org/x/sys/windows"
)

// SyncDirectory does nothing, because Windows refuses to flush a directory that was opened for reading.
func SyncDirectory(string) error { return nil }

func diskSpace(dir string) (free, total int64, err error) {
	name, err := windows.UTF16PtrFromString(dir)
	if err != nil {
		return 0, 0, fmt.Errorf("check free space in %s: %w", dir, err)
	}
	var available, size uint64
	if err := windows.GetDiskFreeSpaceEx(name, &available, &size, nil); err != nil {
		return 0, 0, fmt.Errorf("check free space in %s: %w", dir, err)
	}
	return int64(available), int64(size), nil
}
