package git

import (
	"io"
	"io/fs"
	"path"
	"slices"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/filemode"
	"github.com/go-git/go-git/v5/plumbing/object"
	"github.com/go-git/go-git/v5/plumbing/storer"
)

// Files reads single files of a commit by their clean paths; the root is ".". It follows no symbolic links. It does not
// fetch submodules, so every path in one looks like a directory with content.
type Files struct {
	objects storer.EncodedObjectStorer
	root    plumbing.Hash
	trees   map[plumbing.Hash]*object.Tree
}

// NewFiles returns the files of a root tree.
func NewFiles(objects storer.EncodedObjectStorer, root plumbing.Hash) *Files {
	return &Files{objects: objects, root: root, trees: map[plumbing.Hash]*object.Tree{}}
}

func (f *Files) readTree(hash plumbing.Hash) (tree *object.Tree, err error) {
	if tree = f.trees[hash]; tree == nil {
		if tree, err = object.GetTree(f.objects, hash); err != nil {
			return nil, Errorf(Unreadable, "read git tree %s: %v", hash, err)
		}
		f.trees[hash] = tree
	}
	return tree, nil
}

func (f *Files) find(name string) (object.TreeEntry, error) {
	if name == "." {
		return object.TreeEntry{Mode: filemode.Dir, Hash: f.root}, nil
	}
	parent, err := f.find(path.Dir(name))
	if err != nil || parent.Mode == filemode.Submodule {
		return parent, err
	}
	if parent.Mode != filemode.Dir {
		return parent, fs.ErrNotExist
	}
	tree, err := f.readTree(parent.Hash)
	if err != nil {
		return parent, err
	}
	base := path.Base(name)
	if i := slices.IndexFunc(tree.Entries, func(e object.TreeEntry) bool { return e.Name == base }); i >= 0 {
		return tree.Entries[i], nil
	}
	return parent, fs.ErrNotExist
}

// Stat returns a path's mode and size, or [fs.ErrNotExist].
func (f *Files) Stat(name string) (mode fs.FileMode, size int64, err error) {
	entry, err := f.find(name)
	if err != nil {
		return 0, 0, err
	}
	if mode, err = entry.Mode.ToOSFileMode(); err == nil && !mode.IsDir() {
		size, err = f.objects.EncodedObjectSize(entry.Hash)
	}
	return mode, size, err
}

// Read returns a file's content or a link's target. The caller must have checked the size.
func (f *Files) Read(name string) ([]byte, error) {
	entry, err := f.find(name)
	if err != nil {
		return nil, err
	}
	blob, err := object.GetBlob(f.objects, entry.Hash)
	if err != nil {
		return nil, Errorf(Unreadable, "read git blob %s: %v", entry.Hash, err)
	}
	reader, err := blob.Reader()
	if err != nil {
		return nil, Errorf(Unreadable, "read git blob %s: %v", entry.Hash, err)
	}
	defer reader.Close()
	return io.ReadAll(reader)
}

// List returns the names in a directory. For a submodule, it returns ".git".
func (f *Files) List(dir string) (names []string, err error) {
	entry, err := f.find(dir)
	if err != nil || entry.Mode == filemode.Submodule {
		return []string{".git"}, err
	}
	tree, err := f.readTree(entry.Hash)
	if err != nil {
		return nil, err
	}
	for _, e := range tree.Entries {
		names = append(names, e.Name)
	}
	return names, nil
}
