package git

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"sort"
	"strings"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/filemode"
	"github.com/go-git/go-git/v5/plumbing/object"
	"github.com/go-git/go-git/v5/plumbing/storer"
)

// Limits on what both sides of a merge have changed.
const (
	maxMergedFileBytes = 4 << 20
	maxMergedDepth     = 64
)

// treeMerger merges two trees that have a common base. It adds the new objects to its overlay.
type treeMerger struct {
	objects overlay
	// fetchBaseFiles returns a store that also has the files of the base, which the server may have omitted.
	fetchBaseFiles func() (storer.EncodedObjectStorer, error)
}

// versions holds one path's entries in the base, the proposed commit and the target. The zero entry stands for a missing one.
type versions [3]object.TreeEntry

func (t *treeMerger) merge(base, ours, theirs plumbing.Hash) (plumbing.Hash, error) {
	var roots versions
	for i, hash := range []plumbing.Hash{base, ours, theirs} {
		roots[i] = object.TreeEntry{Mode: filemode.Dir, Hash: hash}
	}
	root, err := t.mergeEntry("", roots)
	if err != nil {
		return plumbing.ZeroHash, err
	}
	if root.Hash.IsZero() {
		return storeObject(t.objects, &object.Tree{})
	}
	return root.Hash, nil
}

func (t *treeMerger) mergeEntry(at string, v versions) (object.TreeEntry, error) {
	if entry, ok := chooseChanged(v[0], v[1], v[2]); ok {
		return entry, nil
	}
	isNoDirectory := func(e object.TreeEntry) bool { return e.Mode != filemode.Dir && e.Mode != filemode.Empty }
	isNoFile := func(e object.TreeEntry) bool { return !e.Mode.IsRegular() && e.Mode != filemode.Executable }
	switch {
	case !slices.ContainsFunc(v[:], isNoDirectory) && strings.Count(at, "/") < maxMergedDepth:
		return t.mergeDirectories(at, v)
	case !slices.ContainsFunc(v[:], isNoFile):
		return t.mergeFiles(at, v)
	}
	return object.TreeEntry{}, conflictIn(at)
}

// chooseChanged returns the side that differs from the base, unless both differ in their own ways.
func chooseChanged[T comparable](base, ours, theirs T) (_ T, ok bool) {
	if ours == base {
		return theirs, true
	}
	return ours, theirs == base || theirs == ours
}

func conflictIn(name string) error {
	return &MergeError{fmt.Sprintf("its change of %q conflicts with the watched ref", name)}
}

func (t *treeMerger) mergeDirectories(at string, v versions) (object.TreeEntry, error) {
	children := map[string]versions{}
	for i, directory := range v {
		if directory.Hash.IsZero() {
			continue
		}
		tree, err := object.GetTree(t.objects, directory.Hash)
		if err != nil {
			return object.TreeEntry{}, Errorf(Unreadable, "read git tree for directory %q: %v", at, err)
		}
		for _, entry := range tree.Entries {
			child := children[entry.Name]
			child[i] = entry
			children[entry.Name] = child
		}
	}
	var merged object.Tree
	for _, name := range slices.Sorted(maps.Keys(children)) {
		entry, err := t.mergeEntry(path.Join(at, name), children[name])
		if err != nil {
			return object.TreeEntry{}, err
		}
		if !entry.Hash.IsZero() {
			entry.Name = name
			merged.Entries = append(merged.Entries, entry)
		}
	}
	if len(merged.Entries) == 0 {
		return object.TreeEntry{}, nil
	}
	sort.Sort(object.TreeEntrySorter(merged.Entries))
	hash, err := storeObject(t.objects, &merged)
	return object.TreeEntry{Mode: filemode.Dir, Hash: hash}, err
}

func (t *treeMerger) mergeFiles(at string, v versions) (object.TreeEntry, error) {
	mode, _ := chooseChanged(v[0].Mode, v[1].Mode, v[2].Mode) // a file has one of two modes
	if hash, ok := chooseChanged(v[0].Hash, v[1].Hash, v[2].Hash); ok {
		return object.TreeEntry{Mode: mode, Hash: hash}, nil
	}
	var texts [3]string
	for i, file := range v {
		content, err := t.readFile(file.Hash)
		if err != nil {
			return object.TreeEntry{}, fmt.Errorf("read %q: %w", at, err)
		}
		if len(content) > maxMergedFileBytes || bytes.IndexByte(content, 0) >= 0 {
			return object.TreeEntry{}, conflictIn(at)
		}
		texts[i] = string(content)
	}
	text, ok := mergeLines(texts[0], texts[1], texts[2])
	if !ok {
		return object.TreeEntry{}, conflictIn(at)
	}
	blob := &plumbing.MemoryObject{}
	blob.SetType(plumbing.BlobObject)
	_, _ = blob.Write([]byte(text)) // writes to memory
	hash, err := t.objects.SetEncodedObject(blob)
	return object.TreeEntry{Mode: mode, Hash: hash}, err
}

// readFile returns at most one byte more than [maxMergedFileBytes].
func (t *treeMerger) readFile(hash plumbing.Hash) ([]byte, error) {
	blob, err := object.GetBlob(t.objects, hash)
	if errors.Is(err, plumbing.ErrObjectNotFound) {
		if t.objects.EncodedObjectStorer, err = t.fetchBaseFiles(); err != nil {
			return nil, err
		}
		blob, err = object.GetBlob(t.objects, hash)
	}
	if err != nil {
		return nil, err
	}
	reader, err := blob.Reader()
	if err != nil {
		return nil, err
	}
	defer reader.Close()
	return io.ReadAll(io.LimitReader(reader, maxMergedFileBytes+1))
}
