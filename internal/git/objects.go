package git

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/storage/memory"
)

var errStoreFull = errors.New("git pack objects exceed the memory limit")

// objectStore holds unpacked git objects in memory, except for large blobs, which go to files. A small
// malicious pack can expand to gigabytes, so each object's declared size is checked against the memory limit
// before the object is read.
type objectStore struct {
	*memory.Storage
	remaining int64  // unused bytes of the memory limit
	dir       string // holds large blobs; created on first use
}

// spillThreshold is the size from which a blob is stored in a file instead of in memory. A few large blobs
// often make up half of a repository, so this saves much memory with few files.
const spillThreshold = 256 << 10

func newObjectStore(bytes int64, dir string) *objectStore {
	return &objectStore{Storage: memory.NewStorage(), remaining: bytes, dir: dir}
}

// objectOverhead estimates the memory used by an object's map entries.
const objectOverhead = 256

func (o *objectStore) reserveMemory(size int64) error {
	if o.remaining -= size + objectOverhead; o.remaining < 0 || size < 0 {
		return errStoreFull
	}
	return nil
}

// createSpillFile creates a file for a git object that is too large to keep in memory. The file is named
// after the object's offset in the pack.
func (o *objectStore) createSpillFile(offset int64) (*os.File, error) {
	if err := os.MkdirAll(o.dir, 0o700); err != nil {
		return nil, err
	}
	return os.Create(filepath.Join(o.dir, strconv.FormatInt(offset, 10)))
}

// resolvedObject is an immutable, non-delta git object.
type resolvedObject struct {
	kind    plumbing.ObjectType
	hash    plumbing.Hash
	size    int64
	content []byte
	file    string // path of the content, if it is not in memory
}

func (o *resolvedObject) Hash() plumbing.Hash             { return o.hash }
func (o *resolvedObject) Type() plumbing.ObjectType       { return o.kind }
func (o *resolvedObject) SetType(plumbing.ObjectType)     {}
func (o *resolvedObject) Size() int64                     { return o.size }
func (o *resolvedObject) SetSize(int64)                   {}
func (o *resolvedObject) Writer() (io.WriteCloser, error) { return nil, errors.ErrUnsupported }

func (o *resolvedObject) Reader() (io.ReadCloser, error) {
	if o.file != "" {
		return os.Open(o.file)
	}
	return io.NopCloser(bytes.NewReader(o.content)), nil
}
