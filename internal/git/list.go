package git

import (
	"fmt"

	"github.com/go-git/go-git/v5/plumbing/object"
)

// List returns the entry names of a directory in git's order. An empty dir means the root.
func (c *Commit) List(dir string) ([]string, error) {
	tree, err := object.GetTree(c.Objects, c.Tree)
	if err == nil && dir != "" {
		tree, err = tree.Tree(dir)
	}
	if err != nil {
		return nil, fmt.Errorf("list directory %q in commit %.12s: %w", dir, c.Commit, err)
	}
	names := make([]string, len(tree.Entries))
	for i, entry := range tree.Entries {
		names[i] = entry.Name
	}
	return names, nil
}
