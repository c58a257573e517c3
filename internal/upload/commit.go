package upload

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"path"
	"sort"
	"time"

	"github.com/go-git/go-billy/v5/osfs"
	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/cache"
	"github.com/go-git/go-git/v5/plumbing/filemode"
	"github.com/go-git/go-git/v5/plumbing/object"
	"github.com/go-git/go-git/v5/storage/filesystem"
)

// Commit describes the commit that a snapshot becomes.
type Commit struct {
	Origin, By string
	Time       time.Time
}

// WriteRepository creates a bare repository in dir, whose branch main has the archive as its only commit.
func (c Commit) WriteRepository(dir string, archive io.Reader) error {
	store := filesystem.NewStorage(osfs.New(dir), cache.NewObjectLRU(0))
	defer store.Close()
	if err := errors.Join(store.Init(), store.SetReference(plumbing.NewSymbolicReference(plumbing.HEAD, plumbing.Main))); err != nil {
		return fmt.Errorf("create the snapshot's repository: %w", err)
	}
	root := &directory{}
	err := Walk(archive, func(header *tar.Header, content io.Reader) error {
		hash, err := writeBlob(store, header.Size, content)
		parent := root.descend(path.Dir(header.Name))
		parent.files = append(parent.files, object.TreeEntry{Name: path.Base(header.Name), Mode: modeOf(header), Hash: hash})
		return err
	})
	if err != nil {
		return err
	}
	author := object.Signature{Name: c.By, When: c.Time.UTC()}
	commit := object.Commit{Author: author, Committer: author, Message: "Snapshot of " + c.Origin + "\n"}
	if commit.TreeHash, err = root.write(store); err != nil {
		return err
	}
	hash, err := writeObject(store, commit.Encode)
	if err != nil {
		return err
	}
	return store.SetReference(plumbing.NewHashReference(plumbing.Main, hash))
}

func modeOf(header *tar.Header) filemode.FileMode {
	switch {
	case header.Typeflag == tar.TypeSymlink:
		return filemode.Symlink
	case header.Mode&0o111 != 0:
		return filemode.Executable
	}
	return filemode.Regular
}

// writeBlob stores a file without holding it in memory.
func writeBlob(store *filesystem.Storage, size int64, content io.Reader) (plumbing.Hash, error) {
	file, writeHeader, err := store.LazyWriter()
	if err == nil {
		err = writeHeader(plumbing.BlobObject, size)
	}
	if err != nil {
		return plumbing.ZeroHash, fmt.Errorf("store a file of the snapshot: %w", err)
	}
	hasher := plumbing.NewHasher(plumbing.BlobObject, size)
	_, err = io.Copy(io.MultiWriter(file, hasher), content)
	return hasher.Sum(), errors.Join(err, file.Close())
}

func writeObject(store *filesystem.Storage, encode func(plumbing.EncodedObject) error) (plumbing.Hash, error) {
	encoded := store.NewEncodedObject()
	if err := encode(encoded); err != nil {
		return plumbing.ZeroHash, fmt.Errorf("encode a git object of the snapshot: %w", err)
	}
	return store.SetEncodedObject(encoded)
}

// directory is a git tree whose files have been stored.
type directory struct {
	files    []object.TreeEntry
	children map[string]*directory
}

func (d *directory) descend(dir string) *directory {
	if dir == "." {
		return d
	}
	parent, name := d.descend(path.Dir(dir)), path.Base(dir)
	if parent.children == nil {
		parent.children = map[string]*directory{}
	}
	if parent.children[name] == nil {
		parent.children[name] = &directory{}
	}
	return parent.children[name]
}

func (d *directory) write(store *filesystem.Storage) (plumbing.Hash, error) {
	tree := object.Tree{Entries: d.files}
	for name, child := range d.children {
		hash, err := child.write(store)
		if err != nil {
			return hash, err
		}
		tree.Entries = append(tree.Entries, object.TreeEntry{Name: name, Mode: filemode.Dir, Hash: hash})
	}
	sort.Sort(object.TreeEntrySorter(tree.Entries))
	return writeObject(store, tree.Encode)
}
