package mirror

import "path"

// Tree is a file or directory to copy or survey.
type Tree struct {
	Root string
	// Only, unless it is empty, selects files and directories by their paths in Root. They need not exist.
	Only []string
}

// selection maps the paths of a walk to true if they are selected, and to false if they only lead to a selected one.
type selection map[string]bool

func (t Tree) selection() selection {
	base := path.Base(t.Root)
	selected := selection{base: len(t.Only) == 0}
	for _, name := range t.Only {
		for dir := path.Dir(name); dir != path.Dir(dir); dir = path.Dir(dir) {
			selected[path.Join(base, dir)] = false
		}
	}
	for _, name := range t.Only {
		selected[path.Join(base, name)] = true
	}
	return selected
}
