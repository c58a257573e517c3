package worktree

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
)

// Checkout describes the work in a directory. It has the fields of api.Checkout, which documents them.
type Checkout struct {
	Head, Subject, Author string
	At                    time.Time
	Dirty                 bool
	Edits                 map[string]string
	Base, Patch           string
}

// Describe compares a selection of the tree's files with HEAD. A file that was left out of the selection is not an edit. Without
// git, every file is one.
func (t *Tree) Describe(ctx context.Context, selected map[string]File) (c Checkout, err error) {
	var committed map[string]storedFile
	var changed []string
	if t.InGit() {
		if c, committed, err = t.repository.readHead(ctx); err != nil {
			return c, fmt.Errorf("read HEAD of %s: %w", t.dir, err)
		}
		if changed, err = t.repository.listChanged(ctx); err != nil {
			return c, err
		}
	}
	for name, file := range selected {
		if !file.Tracked || !t.InGit() {
			changed = append(changed, name)
		}
	}
	slices.Sort(changed)
	c.Subject, c.Author, c.Edits = displayLine(c.Subject), displayLine(c.Author), map[string]string{}
	for _, name := range slices.Compact(changed) {
		file, isSelected := selected[name]
		if !isSelected {
			if _, exists := t.Files[name]; !exists && committed[name].hash != "" {
				c.Edits[name] = ""
			}
			continue
		}
		hash, err := file.hashLike(c.Head)
		if err != nil {
			return c, err
		}
		if hash != committed[name].hash || file.mode() != committed[name].mode {
			c.Edits[name] = hash
		}
	}
	c.Dirty = len(c.Edits) > 0
	return c, nil
}

// displayLine returns the start of a text, without control characters.
func displayLine(text string) string {
	return fmt.Sprintf("%.200s", strings.Join(strings.FieldsFunc(text, unicode.IsControl), " "))
}
