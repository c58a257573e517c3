package git

import (
	"fmt"
	"maps"
	"slices"
	"sort"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/filemode"
	"github.com/go-git/go-git/v5/plumbing/object"
	"github.com/go-git/go-git/v5/plumbing/storer"
)

// AddGenerated adds files to the commit's root directory, in memory, and returns their names. It adds none that the commit
// has, and none at all if the commit has its own module.json.
//
// The commit keeps its hash and gets another tree. The catalogue and the builder therefore compute the source hash that the
// module would have with those files committed.
func (c *Commit) AddGenerated(files map[string]string) (added []string, _ error) {
	root, err := object.GetTree(c.Objects, c.Tree)
	if err != nil {
		return nil, Errorf(Unreadable, "read the commit's root git tree: %v", err)
	}
	has := func(name string) bool {
		return slices.ContainsFunc(root.Entries, func(e object.TreeEntry) bool { return e.Name == name })
	}
	if len(files) == 0 || has("module.json") {
		return nil, nil
	}
	objects := overlay{c.Objects, map[plumbing.Hash]plumbing.EncodedObject{}}
	tree := object.Tree{Entries: slices.Clone(root.Entries)}
	for _, name := range slices.DeleteFunc(slices.Sorted(maps.Keys(files)), has) {
		blob := &plumbing.MemoryObject{}
		blob.SetType(plumbing.BlobObject)
		_, _ = blob.Write([]byte(files[name])) // writes to memory
		objects.added[blob.Hash()], added = blob, append(added, name)
		tree.Entries = append(tree.Entries, object.TreeEntry{Name: name, Mode: filemode.Regular, Hash: blob.Hash()})
	}
	sort.Sort(object.TreeEntrySorter(tree.Entries))
	encoded := &plumbing.MemoryObject{}
	if err := tree.Encode(encoded); err != nil {
		return nil, fmt.Errorf("add the generated files to commit %.12s: %w", c.Commit, err)
	}
	objects.added[encoded.Hash()] = encoded
	c.Tree, c.Objects = encoded.Hash(), objects
	return added, nil
}

// overlay adds objects to a store without writing to it.
type overlay struct {
	storer.EncodedObjectStorer
	added map[plumbing.Hash]plumbing.EncodedObject
}

func (o overlay) SetEncodedObject(added plumbing.EncodedObject) (plumbing.Hash, error) {
	o.added[added.Hash()] = added
	return added.Hash(), nil
}

func (o overlay) EncodedObject(kind plumbing.ObjectType, hash plumbing.Hash) (plumbing.EncodedObject, error) {
	if found, ok := o.added[hash]; ok {
		return found, nil
	}
	return o.EncodedObjectStorer.EncodedObject(kind, hash)
}

func (o overlay) EncodedObjectSize(hash plumbing.Hash) (int64, error) {
	if found, ok := o.added[hash]; ok {
		return found.Size(), nil
	}
	return o.EncodedObjectStorer.EncodedObjectSize(hash)
}
