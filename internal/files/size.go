package files

import (
	"io/fs"
	"path/filepath"
)

// DirectorySize returns the total size of the regular files under dir.
func DirectorySize(dir string) int64 {
	var size int64
	_ = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			if info, err := entry.Info(); err == nil {
				size += info.Size()
			}
		}
		return nil
	})
	return size
}
