package git

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/filemode"
	"github.com/go-git/go-git/v5/plumbing/object"
	"github.com/go-git/go-git/v5/plumbing/storer"
)

// ErrNoInput reports that a path listed under "inputs" in module.json is not in the commit.
var ErrNoInput = errors.New("no such file or directory in the commit; inputs are paths from the repository's root")

// SourceHash hashes all source files of a module. tree is the git hash of the module's directory, and inputs
// lists the other repository paths that its build reads. If there are none, the result is tree.
//
// The catalogue and the builder must compute the same hash. Otherwise the module would always appear to need
// a rebuild.
func SourceHash(objects storer.EncodedObjectStorer, root plumbing.Hash, tree string, inputs []string) (string, error) {
	if len(inputs) == 0 {
		return tree, nil
	}
	listing := fmt.Appendf(nil, "mesh-inputs/1 %s\x00", tree)
	for _, input := range inputs {
		entry, err := findInput(objects, root, input)
		if err != nil {
			return "", fmt.Errorf("look up module input %q: %w", input, err)
		}
		listing = fmt.Appendf(listing, "%s %s %s\x00", entry.Mode, entry.Hash, input)
	}
	return plumbing.ComputeHash(plumbing.BlobObject, listing).String(), nil
}

// findInput returns the git tree entry for one of a module's "inputs" paths. If the path is inside a
// submodule, it returns the entry of the submodule itself, because the catalogue does not fetch submodules.
func findInput(objects storer.EncodedObjectStorer, root plumbing.Hash, input string) (object.TreeEntry, error) {
	entry := object.TreeEntry{Mode: filemode.Dir, Hash: root}
	for name := range strings.SplitSeq(path.Clean(input), "/") {
		if name == "." || entry.Mode == filemode.Submodule {
			break
		}
		if entry.Mode != filemode.Dir {
			return entry, ErrNoInput
		}
		tree, err := object.GetTree(objects, entry.Hash)
		if err != nil {
			return entry, Errorf(Unreadable, "read git tree %s: %v", entry.Hash, err)
		}
		at := slices.IndexFunc(tree.Entries, func(e object.TreeEntry) bool { return e.Name == name })
		if at < 0 {
			return entry, ErrNoInput
		}
		entry = tree.Entries[at]
	}
	return entry, nil
}
