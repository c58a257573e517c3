package git

import (
	"fmt"
	"maps"
	"slices"
	"sort"
	"strings"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/filemode"
	"github.com/go-git/go-git/v5/plumbing/object"
	"github.com/go-git/go-git/v5/plumbing/storer"
)

// Edit describes a commit that changes the files of a branch.
type Edit struct {
	Ref     string
	Parent  string // commit to use as the parent; the default is the branch's head
	Message string
	Remove  []string          // files and directories, which need not exist
	Write   map[string][]byte // by path; applied after Remove
}

// Apply moves the branch of a local repository to the new commit, or to the parent if that has the same files, and returns
// the hash. The commit has the author and time of the branch's head, so it is reproducible. The repository must have no other writer.
func (e Edit) Apply(dir string) (string, error) {
	repository, err := openLocalRepository(dir)
	if err != nil {
		return "", err
	}
	defer repository.Close()
	ref, err := repository.Reference(plumbing.ReferenceName(e.Ref))
	if err != nil {
		return "", fmt.Errorf("read %s in %s: %w", e.Ref, dir, err)
	}
	commit, err := e.commit(repository, ref.Hash())
	if err != nil {
		return "", fmt.Errorf("commit to %s: %w", dir, err)
	}
	return commit.String(), repository.SetReference(plumbing.NewHashReference(ref.Name(), commit))
}

func (e Edit) commit(objects storer.EncodedObjectStorer, at plumbing.Hash) (plumbing.Hash, error) {
	head, err := object.GetCommit(objects, at)
	if err != nil {
		return at, err
	}
	parent := head
	if e.Parent != "" {
		if parent, err = object.GetCommit(objects, plumbing.NewHash(e.Parent)); err != nil {
			return at, err
		}
	}
	blobs := map[string]plumbing.Hash{}
	for _, name := range e.Remove {
		blobs[name] = plumbing.ZeroHash
	}
	for name, content := range e.Write {
		blob := &plumbing.MemoryObject{}
		blob.SetType(plumbing.BlobObject)
		_, _ = blob.Write(content) // writes to memory
		if blobs[name], err = objects.SetEncodedObject(blob); err != nil {
			return at, err
		}
	}
	tree, err := editTree(objects, head.TreeHash, blobs)
	if err != nil {
		return at, err
	}
	if tree == parent.TreeHash {
		return parent.Hash, nil
	}
	return storeObject(objects, &object.Commit{
		Author: head.Author, Committer: head.Committer, Message: e.Message + "\n", TreeHash: tree, ParentHashes: []plumbing.Hash{parent.Hash},
	})
}

// editTree stores a copy of a tree with blobs at their paths. The zero hash stands for a removed path, and for an empty tree.
func editTree(objects storer.EncodedObjectStorer, base plumbing.Hash, blobs map[string]plumbing.Hash) (plumbing.Hash, error) {
	entries := map[string]object.TreeEntry{}
	if !base.IsZero() {
		tree, err := object.GetTree(objects, base)
		if err != nil {
			return base, err
		}
		for _, entry := range tree.Entries {
			entries[entry.Name] = entry
		}
	}
	subtrees := map[string]map[string]plumbing.Hash{}
	for path, blob := range blobs {
		switch name, rest, nested := strings.Cut(path, "/"); {
		case !nested:
			entries[name] = object.TreeEntry{Name: name, Mode: filemode.Regular, Hash: blob}
		case subtrees[name] == nil:
			subtrees[name] = map[string]plumbing.Hash{rest: blob}
		default:
			subtrees[name][rest] = blob
		}
	}
	for name, inside := range subtrees {
		hash, err := editTree(objects, entries[name].Hash, inside)
		if err != nil {
			return base, err
		}
		entries[name] = object.TreeEntry{Name: name, Mode: filemode.Dir, Hash: hash}
	}
	list := slices.DeleteFunc(slices.Collect(maps.Values(entries)), func(entry object.TreeEntry) bool { return entry.Hash.IsZero() })
	if len(list) == 0 {
		return plumbing.ZeroHash, nil
	}
	sort.Sort(object.TreeEntrySorter(list))
	return storeObject(objects, &object.Tree{Entries: list})
}

func storeObject(objects storer.EncodedObjectStorer, value object.Object) (plumbing.Hash, error) {
	encoded := &plumbing.MemoryObject{}
	if err := value.Encode(encoded); err != nil {
		return plumbing.ZeroHash, err
	}
	return objects.SetEncodedObject(encoded)
}
