package fsutil

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
)

// CopyTree copies a directory and preserves symbolic links.
func CopyTree(from, to string) error {
	return mirrorTree(from, to, func(path, target string, entry fs.DirEntry) error {
		if entry.Type()&fs.ModeSymlink == 0 {
			return CopyFile(path, target)
		}
		link, err := os.Readlink(path)
		if err != nil {
			return err
		}
		return os.Symlink(link, target)
	})
}

// CopyFile copies a file and creates its parent directories. Of the mode, it preserves only the executable bit.
func CopyFile(from, to string) error {
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	info, err := os.Stat(from)
	if err != nil {
		return err
	}
	mode := os.FileMode(0o644)
	if info.Mode()&0o111 != 0 {
		mode = 0o755
	}
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return err
	}
	return os.WriteFile(to, text, mode)
}

// CopyChangedFiles copies the directory from to the directory to, skipping identical files. Each file is
// written atomically. It compares contents, so a repeated call repairs files that were copied from a damaged
// or incomplete source.
func CopyChangedFiles(from, to string) error {
	return mirrorTree(from, to, func(path, target string, _ fs.DirEntry) error {
		if same, err := sameContent(path, target); same || err != nil {
			return err
		}
		part := target + ".part"
		if err := CopyFile(path, part); err != nil {
			return err
		}
		return os.Rename(part, target)
	})
}

// mirrorTree recreates the directories of from under to, and calls visit with each file's source and target
// path.
func mirrorTree(from, to string, visit func(path, target string, entry fs.DirEntry) error) error {
	return filepath.WalkDir(from, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		relative, err := filepath.Rel(from, path)
		if err != nil {
			return err
		}
		target := filepath.Join(to, relative)
		if entry.IsDir() {
			return os.MkdirAll(target, 0o755)
		}
		return visit(path, target, entry)
	})
}

// sameContent reports whether two files have the same content. The second may be missing.
func sameContent(path, other string) (bool, error) {
	if !Exists(other) {
		return false, nil
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return false, err
	}
	otherText, err := os.ReadFile(other)
	return bytes.Equal(text, otherText), err
}
