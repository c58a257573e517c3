package files

import (
	"context"
	"io/fs"
	"path/filepath"
)

// TreeSize returns the total size of the regular files under dir. It skips those that disappear or cannot be read.
func TreeSize(ctx context.Context, dir string) (size int64, _ error) {
	err := filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		if err != nil && name == dir {
			return err
		}
		if info, err := entry.Info(); err == nil && info.Mode().IsRegular() {
			size += info.Size()
		}
		return ctx.Err()
	})
	return size, err
}
