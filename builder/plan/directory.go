package plan

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/internal/git/worktree"
	"github.com/mesh-control/mesh/internal/input"
	"github.com/mesh-control/mesh/internal/project/buildrules"
)

// directory implements [Files] for a directory on disk.
type directory struct {
	entries map[string]archive.Entry // every file, link and directory
	// absentSubmodules lists the submodules that are not checked out.
	absentSubmodules []string
}

func newDirectory() *directory { return &directory{entries: map[string]archive.Entry{}} }

// Directory is like [DirectoryContext], but cannot be cancelled.
func Directory(root string) (Files, error) { return DirectoryContext(context.Background(), root) }

// DirectoryContext returns the files under root that git would commit, omitting ignored files and empty directories.
// If root is outside a repository or is itself ignored, it returns all files.
func DirectoryContext(ctx context.Context, root string) (Files, error) {
	if info, err := os.Stat(root); err != nil {
		return nil, err
	} else if !info.IsDir() {
		return nil, fmt.Errorf("%s is not a directory", root)
	}
	tree, err := worktree.ListExported(ctx, root)
	if err != nil {
		return nil, err
	}
	if slices.Contains(tree.AbsentSubmodules, "") {
		return nil, fmt.Errorf("submodule %s is not checked out; run %s", root, remedySubmodule)
	}
	return Selected(tree)
}

// Selected returns files that one of Mesh's commands has already selected, such as those of a snapshot.
func Selected(tree *worktree.Tree) (Files, error) {
	d := newDirectory()
	return d, d.addTree("", tree)
}

func (d *directory) addTree(dir string, tree *worktree.Tree) error {
	for name, file := range tree.Files {
		entry := archive.Entry{Name: path.Join(dir, name), Size: file.Size, Open: file.Open}
		if file.Link {
			target, err := file.Read(file.Size)
			if err != nil {
				return err
			}
			entry = archive.Entry{Name: entry.Name, Kind: archive.Link, Target: string(target)}
		} else if file.Executable {
			entry.Kind = archive.Executable
		}
		d.addEntry(entry)
	}
	for _, name := range tree.AbsentSubmodules {
		d.absentSubmodules = append(d.absentSubmodules, path.Join(dir, name))
	}
	return nil
}

// addPath adds a file or directory below root, if it exists.
func (d *directory) addPath(ctx context.Context, root, name string) error {
	onDisk := filepath.Join(root, name)
	switch info, err := os.Lstat(onDisk); {
	case errors.Is(err, fs.ErrNotExist):
		d.findAbsentSubmoduleAbove(ctx, root, name)
		return ctx.Err()
	case err != nil:
		return err
	case !info.IsDir():
		entry, err := archive.OnDisk(name, onDisk)
		if err != nil {
			return err
		}
		d.addEntry(entry)
		return nil
	}
	tree, err := worktree.ListExported(ctx, onDisk)
	if err != nil {
		return err
	}
	return d.addTree(name, tree)
}

// findAbsentSubmoduleAbove records the submodule that contains a missing path, if it is not checked out.
func (d *directory) findAbsentSubmoduleAbove(ctx context.Context, root, name string) {
	for dir := path.Dir(name); dir != "." && dir != "/"; dir = path.Dir(dir) {
		if worktree.IsAbsentSubmodule(ctx, filepath.Join(root, dir)) {
			d.absentSubmodules = append(d.absentSubmodules, dir)
		}
	}
}

func (d *directory) addEntry(entry archive.Entry) {
	d.entries[entry.Name] = entry
	for dir := path.Dir(entry.Name); dir != "."; dir = path.Dir(dir) {
		d.entries[dir] = archive.Entry{Name: dir, Kind: archive.Directory}
	}
}

// Exists implements [Files].
func (d *directory) Exists(name string) bool {
	_, ok := d.entries[path.Clean(name)]
	return ok
}

// Read implements [Files].
func (d *directory) Read(name string) ([]byte, error) {
	switch entry, _ := d.Entry(path.Clean(name)); {
	case entry.Kind == archive.Directory:
		return nil, fmt.Errorf("read %s: no such file", name)
	case entry.Kind == archive.Link:
		return nil, fmt.Errorf("read %s: not a regular file", name)
	case entry.Size > buildrules.MaxRead:
		return nil, &input.TooLargeError{Name: name, Size: entry.Size, Limit: buildrules.MaxRead}
	default:
		return worktree.File{Open: entry.Open}.Read(entry.Size)
	}
}

// Entries implements [Files].
func (d *directory) Entries(dir string) ([]archive.Entry, error) {
	if entry, _ := d.Entry(path.Clean(dir)); entry.Kind != archive.Directory {
		return nil, fmt.Errorf("%s is not a directory", dir)
	}
	var entries []archive.Entry
	for name, entry := range d.entries {
		beneath := true
		if dir != "" {
			entry.Name, beneath = strings.CutPrefix(name, path.Clean(dir)+"/")
		}
		if beneath && entry.Kind != archive.Directory {
			entries = append(entries, entry)
		}
	}
	slices.SortFunc(entries, func(a, b archive.Entry) int { return strings.Compare(a.Name, b.Name) })
	return entries, nil
}

// Entry describes the file, link or directory at a path.
func (d *directory) Entry(name string) (archive.Entry, error) {
	if entry, exists := d.entries[name]; exists {
		return entry, nil
	}
	return archive.Entry{Name: name, Kind: archive.Directory}, nil
}
