package worktree

import (
	"bytes"
	"crypto/sha1" //nolint:gosec // git's object names
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/go-git/go-git/v5/plumbing/filemode"
)

// File is a file or symbolic link. A link's content is its target.
type File struct {
	Size             int64
	Executable, Link bool
	Tracked          bool
	Open             func() (io.ReadCloser, error)
}

// Text returns a file with the given content.
func Text(content string) File {
	return File{Size: int64(len(content)), Open: func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(content)), nil }}
}

func fileOnDisk(name string, size int64) File {
	return File{Size: size, Open: func() (io.ReadCloser, error) { return os.Open(name) }}
}

// Read returns at most the first limit bytes.
func (f File) Read(limit int64) ([]byte, error) {
	content, err := f.Open()
	if err != nil {
		return nil, err
	}
	defer content.Close()
	return io.ReadAll(io.LimitReader(content, limit))
}

// isProgram reports whether the file is a script or a Linux executable.
func (f File) isProgram() bool {
	start, _ := f.Read(4)                                                                                                 // an unreadable file matters only if it is used
	return (bytes.HasPrefix(start, []byte("#!")) && !bytes.HasPrefix(start, []byte("#!["))) || string(start) == "\x7fELF" // "#![" is Rust
}

func (f File) mode() filemode.FileMode {
	switch {
	case f.Link:
		return filemode.Symlink
	case f.Executable:
		return filemode.Executable
	}
	return filemode.Regular
}

// hashLike returns the file's git hash, with the algorithm of another hash.
func (f File) hashLike(other string) (string, error) {
	sum := sha1.New() //nolint:gosec // git's object names
	if len(other) == 2*sha256.Size {
		sum = sha256.New()
	}
	content, err := f.Open()
	if err != nil {
		return "", err
	}
	defer content.Close()
	fmt.Fprintf(sum, "blob %d\x00", f.Size)
	_, err = io.Copy(sum, content)
	return hex.EncodeToString(sum.Sum(nil)), err
}
