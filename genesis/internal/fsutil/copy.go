package fsutil

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/mesh-control/mesh/internal/files"
)

// CopyTree copies a directory and preserves symbolic links.
func CopyTree(src, dst string) error {
	return mirrorTree(src, dst, func(path, target string, entry fs.DirEntry) error {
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

// CopyFile copies src to dst and creates dst's parent directories. The copy has mode 0755 if src is
// executable, and 0644 otherwise.
func CopyFile(src, dst string) error {
	text, err := os.ReadFile(src)
	if err != nil {
		return err
	}
	info, err := os.Stat(src)
	if err != nil {
		return err
	}
	mode := os.FileMode(0o644)
	if info.Mode()&0o111 != 0 {
		mode = 0o755
	}
	if err := os.MkdirAll(filepath.Dir(dst), 0o755); err != nil {
		return err
	}
	return os.WriteFile(dst, text, mode)
}

// CopyChangedFiles copies the directory src to dst, skipping identical files. Each file is written
// atomically. Files are compared by content, so a repeated call repairs files that were copied from a damaged
// or incomplete source.
func CopyChangedFiles(src, dst string) error {
	return CopyChangedFilesExcept(src, dst, func(string) bool { return false })
}

// CopyChangedFilesExcept is like [CopyChangedFiles], without the files for which skip returns true.
func CopyChangedFilesExcept(src, dst string, skip func(path string) bool) error {
	return mirrorTree(src, dst, func(path, target string, _ fs.DirEntry) error {
		if skip(path) {
			return nil
		}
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

// mirrorTree recreates the directories of src under dst, and calls visit with each file's source and target
// path.
func mirrorTree(src, dst string, visit func(path, target string, entry fs.DirEntry) error) error {
	return filepath.WalkDir(src, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		relative, err := filepath.Rel(src, path)
		if err != nil {
			return err
		}
		target := filepath.Join(dst, relative)
		if entry.IsDir() {
			return os.MkdirAll(target, 0o755)
		}
		return visit(path, target, entry)
	})
}

// sameContent reports whether two files have the same content. The second may be missing.
func sameContent(path, other string) (bool, error) {
	if !files.Exists(other) {
		return false, nil
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return false, err
	}
	otherText, err := os.ReadFile(other)
	return bytes.Equal(text, otherText), err
}
