package worktree

import (
	"context"
	"fmt"
	"strings"
)

// Committed returns the versions that HEAD has of some of the tree's files, by name. It omits a file that is only in the index.
func (t *Tree) Committed(ctx context.Context, names []string) (map[string]File, error) {
	files := map[string]File{}
	heads := map[*Tree]map[string]storedFile{}
	for _, name := range names {
		owner, relative := t.findOwner(name)
		if !owner.InGit() {
			continue
		}
		if _, isRead := heads[owner]; !isRead {
			_, head, err := owner.repository.readHead(ctx)
			if err != nil {
				return nil, fmt.Errorf("read HEAD of %s: %w", owner.dir, err)
			}
			heads[owner] = head
		}
		stored, isCommitted := heads[owner][relative]
		if !isCommitted {
			continue
		}
		file, err := owner.readStored(ctx, stored)
		if err != nil {
			return nil, fmt.Errorf("read %s in HEAD: %w", name, err)
		}
		files[name] = file
	}
	return files, nil
}

// findOwner returns the innermost repository that has a file, and the file's name there.
func (t *Tree) findOwner(name string) (*Tree, string) {
	for dir, nested := range t.nested {
		if relative, isInside := strings.CutPrefix(name, dir+"/"); isInside {
			return nested.findOwner(relative)
		}
	}
	return t, name
}
