package toolchain

import (
	"io"
	"os"
	"path/filepath"

	"github.com/mesh-control/mesh/builder/archive"
)

// listFiles recursively lists the files and links under dir.
func listFiles(dir string) ([]archive.Entry, error) {
	var entries []archive.Entry
	err := filepath.WalkDir(dir, func(name string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		relative, err := filepath.Rel(dir, name)
		if err != nil {
			return err
		}
		e, err := archive.OnDisk(filepath.ToSlash(relative), name)
		if err != nil {
			return err
		}
		entries = append(entries, e)
		return nil
	})
	return entries, err
}

// unpackOutput extracts a tar of a container directory into dir, stripping the directory's own name.
func unpackOutput(r io.Reader, dir string, limit int64) error {
	return archive.Unpack(r, dir, limit, 1)
}

// writeEntries writes entries to dir. It uses archive.Unpack, which prevents writes outside dir.
func writeEntries(entries []archive.Entry, dir string) error {
	r, w := io.Pipe()
	go func() { w.CloseWithError(archive.Pack(w, entries)) }()
	defer r.Close()
	return archive.Unpack(r, dir, 1<<62, 0)
}
