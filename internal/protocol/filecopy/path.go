package filecopy

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// OpenPath opens the innermost directory of a path that exists, and returns the path's name in it.
func OpenPath(local string) (_ *os.Root, name string, _ error) {
	if resolved, err := filepath.EvalSymlinks(local); err == nil {
		local = resolved
	}
	name = "."
	for dir := filepath.Clean(local); ; dir = filepath.Dir(dir) {
		switch info, err := os.Stat(dir); {
		case errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir):
		case err != nil:
			return nil, "", err
		case info.IsDir():
			root, err := os.OpenRoot(dir)
			return root, filepath.ToSlash(name), err
		}
		name = filepath.Join(filepath.Base(dir), name)
	}
}
