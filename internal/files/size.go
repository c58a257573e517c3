package files

import (
	"context"
	"io/fs"
	"path/filepath"
)

// DirectorySize returns the total size of the regular files under dir.
func DirectorySize(dir string) int64 {
	size, _ := DirectorySizeContext(context.Background(), dir)
	return size
}

// DirectorySizeContext is like [DirectorySize], but fails when ctx is done.
func DirectorySizeContext(ctx context.Context, dir string) (size int64, _ error) {
	err := filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			if info, err := entry.Info(); err == nil {
				size += info.Size()
			}
		}
		return ctx.Err()
	})
	return size, err
}
