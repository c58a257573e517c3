package restic

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/mesh-control/mesh/internal/files"
)

// LinkFrom creates the local repository as a copy of the one in dir, and returns the IDs of its snapshots. The copy consists of hard
// links. Restic never changes a file, so either repository can then be changed or deleted without the other.
//
// The repository appears only once it has been checked. Restic would otherwise not store the data that a damaged one claims to have.
func (r Repository) LinkFrom(ctx context.Context, dir string) (snapshots []string, _ error) {
	partial := r
	partial.Location += ".partial"
	partial.Probe = nil
	if err := os.RemoveAll(partial.Location); err != nil {
		return nil, err
	}
	defer os.RemoveAll(partial.Location)
	if err := linkTree(dir, partial.Location); err != nil {
		return nil, err
	}
	if err := partial.run(ctx, call{args: []string{"check", "--no-lock"}}); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(filepath.Join(partial.Location, "snapshots"))
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		snapshots = append(snapshots, entry.Name())
	}
	if err := os.Rename(partial.Location, r.Location); err != nil {
		return nil, err
	}
	return snapshots, files.SyncDirectory(filepath.Dir(r.Location))
}

// linkTree omits the repository's locks.
func linkTree(from, to string) error {
	var dirs []string
	err := filepath.WalkDir(from, func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		relative, err := filepath.Rel(from, name)
		if err != nil {
			return err
		}
		target := filepath.Join(to, relative)
		if entry.IsDir() {
			dirs = append(dirs, target)
			return os.MkdirAll(target, 0o700)
		}
		if filepath.Dir(relative) == "locks" {
			return nil
		}
		return os.Link(name, target)
	})
	if err != nil {
		return err
	}
	for _, dir := range dirs {
		if err := files.SyncDirectory(dir); err != nil {
			return err
		}
	}
	return nil
}
