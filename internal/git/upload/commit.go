package upload

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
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

// Hash returns the hash of the commit that an archive becomes.
func (c Commit) Hash(archive io.Reader) (string, error) {
	hash, err := c.write(archive, hashObject)
	return hash.String(), err
}

// WriteRepository adds the archive's commit to the bare repository in dir, which it creates if necessary, and points a branch at it.
func (c Commit) WriteRepository(dir, branch string, archive io.Reader) error {
	store := filesystem.NewStorage(osfs.New(dir), cache.NewObjectLRU(0))
	defer store.Close()
	if err := errors.Join(store.Init(), writeRef(dir, "HEAD", "ref: "+plumbing.Main.String())); err != nil {
		return fmt.Errorf("create the snapshot's repository: %w", err)
	}
	hash, err := c.write(archive, storeObjectsIn(store))
	if err != nil {
		return err
	}
	return SetBranch(dir, branch, hash.String())
}

// SetBranch points a branch of the repository in dir at a commit.
func SetBranch(dir, branch, commit string) error { return writeRef(dir, "refs/heads/"+branch, commit) }

// writeRef replaces a ref atomically, because the repository may be served meanwhile.
func writeRef(dir, name, value string) error {
	temporary := filepath.Join(dir, "ref.new")
	if err := os.WriteFile(temporary, []byte(value+"\n"), 0o600); err != nil {
		return err
	}
	return os.Rename(temporary, filepath.Join(dir, name))
}

func (c Commit) write(archive io.Reader, store objectWriter) (plumbing.Hash, error) {
	root := &directory{}
	err := Walk(archive, func(header *tar.Header, content io.Reader) error {
		hash, err := store(plumbing.BlobObject, header.Size, content)
		if err != nil {
			return err
		}
		parent := root.descend(path.Dir(header.Name))
		parent.files = append(parent.files, object.TreeEntry{Name: path.Base(header.Name), Mode: modeOf(header), Hash: hash})
		return nil
	})
	if err != nil {
		return plumbing.ZeroHash, err
	}
	author := object.Signature{Name: c.By, When: c.Time.UTC()}
	commit := object.Commit{Author: author, Committer: author, Message: "Snapshot of " + c.Origin + "\n"}
	if commit.TreeHash, err = root.write(store); err != nil {
		return plumbing.ZeroHash, err
	}
	return writeObject(store, commit.Encode)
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

// objectWriter receives a git object without holding it in memory, and returns its hash.
type objectWriter func(kind plumbing.ObjectType, size int64, content io.Reader) (plumbing.Hash, error)

func hashObject(kind plumbing.ObjectType, size int64, content io.Reader) (plumbing.Hash, error) {
	hasher := plumbing.NewHasher(kind, size)
	_, err := io.Copy(hasher, content)
	return hasher.Sum(), err
}

func storeObjectsIn(store *filesystem.Storage) objectWriter {
	return func(kind plumbing.ObjectType, size int64, content io.Reader) (plumbing.Hash, error) {
		file, writeHeader, err := store.LazyWriter()
		if err == nil {
			err = writeHeader(kind, size)
		}
		if err != nil {
			return plumbing.ZeroHash, fmt.Errorf("store a git object of the snapshot: %w", err)
		}
		hash, err := hashObject(kind, size, io.TeeReader(content, file))
		return hash, errors.Join(err, file.Close())
	}
}

func writeObject(store objectWriter, encode func(plumbing.EncodedObject) error) (plumbing.Hash, error) {
	var encoded plumbing.MemoryObject
	if err := encode(&encoded); err != nil {
		return plumbing.ZeroHash, fmt.Errorf("encode a git object of the snapshot: %w", err)
	}
	content, _ := encoded.Reader() // it reads from memory
	return store(encoded.Type(), encoded.Size(), content)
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

func (d *directory) write(store objectWriter) (plumbing.Hash, error) {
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
