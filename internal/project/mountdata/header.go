package mountdata

import (
	"bytes"
	"io"
	"os"
	"syscall"
)

// IsSQLite reports whether a file with these first bytes is a SQLite database.
func IsSQLite(header []byte) bool { return bytes.HasPrefix(header, []byte("SQLite format 3\x00")) }

// ReadHeader returns the first [HeaderBytes] of a regular file. ok is false for anything else, or if the file cannot be opened.
func ReadHeader(root *os.Root, name string) (header []byte, ok bool) {
	info, err := root.Lstat(name)
	if err != nil {
		return nil, false
	}
	if !info.Mode().IsRegular() {
		return nil, false
	}
	file, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a container may have replaced it with a pipe
	if err != nil {
		return nil, false
	}
	defer file.Close()
	header, _ = io.ReadAll(io.NewSectionReader(file, 0, HeaderBytes)) // fails at once for a pipe
	return header, true
}

// IsDatabase reports whether a file in root is a database.
func IsDatabase(root *os.Root, name string) bool {
	header, ok := ReadHeader(root, name)
	return ok && IsDatabaseFile(name, header)
}
