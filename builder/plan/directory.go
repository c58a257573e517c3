package plan

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/internal/buildrules"
)

// directory implements [Files] for a directory on disk.
type directory struct {
	root  string
	names map[string]bool // every known path; the value is true for a file or symlink and false for a directory
	// absentSubmodules lists the submodules that are not checked out.
	absentSubmodules []string
}

// Directory is like [DirectoryContext], but cannot be cancelled.
func Directory(root string) (Files, error) { return DirectoryContext(context.Background(), root) }

// DirectoryContext returns the files under root that git would commit, omitting ignored files and empty directories.
// If root is outside a repository or is itself ignored, it returns all files.
func DirectoryContext(ctx context.Context, root string) (Files, error) {
	d := &directory{root: root, names: map[string]bool{}}
	if info, err := os.Stat(root); err != nil {
		return nil, err
	} else if !info.IsDir() {
		return nil, fmt.Errorf("%s is not a directory", root)
	}
	err := d.addFilesRespectingGitignore(ctx, "")
	if slices.Contains(d.absentSubmodules, "") {
		err = fmt.Errorf("submodule %s is not checked out; run %s", root, remedySubmodule)
	}
	return d, err
}

func (d *directory) addFilesRespectingGitignore(ctx context.Context, dir string) error {
	names, err := d.gitListFiles(ctx, dir)
	switch {
	case err != nil:
		return err
	case len(names) == 0:
		return d.addAllFiles(ctx, dir)
	case slices.Contains(names, absentSubmodule):
		d.absentSubmodules = append(d.absentSubmodules, dir)
		return nil
	}
	for _, name := range names {
		if err := cmp.Or(ctx.Err(), d.addPath(ctx, path.Join(dir, name))); err != nil {
			return err
		}
	}
	return nil
}

// absentSubmodule is what git ls-files prints in a submodule that is not checked out: the parent's entry for it.
const absentSubmodule = "./"

// gitListFiles lists the tracked and unignored files under dir, relative to it. It returns none if dir is outside a
// repository, or git is not installed.
func (d *directory) gitListFiles(ctx context.Context, dir string) ([]string, error) {
	out, err := d.runGit(ctx, dir, "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", ".")
	failure, ran := errors.AsType[*exec.ExitError](err)
	if ran && failure.Exited() {
		if inside, _ := d.runGit(ctx, dir, "rev-parse", "--is-inside-work-tree"); inside != "true\n" {
			return nil, ctx.Err()
		}
	}
	if ran && ctx.Err() == nil {
		return nil, fmt.Errorf("git ls-files in %s: %w: %s", filepath.Join(d.root, dir), err, bytes.TrimSpace(failure.Stderr))
	}
	return strings.FieldsFunc(out, func(r rune) bool { return r == 0 }), ctx.Err()
}

func (d *directory) runGit(ctx context.Context, dir string, args ...string) (string, error) {
	// The two -c options stop git from running programs named in an untrusted repository's configuration.
	git := exec.CommandContext(ctx, "git", append([]string{"-c", "core.fsmonitor=false", "-c", "safe.bareRepository=explicit"}, args...)...)
	git.Dir = filepath.Join(d.root, dir)
	out, err := git.Output()
	return string(out), err
}

// addPath records a path printed by git ls-files. If the path is a directory, it is a nested repository, and
// its files are added recursively. If the file has been deleted from disk, it is skipped, because the next
// commit will not contain it.
func (d *directory) addPath(ctx context.Context, name string) error {
	info, err := os.Lstat(filepath.Join(d.root, name))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case info.IsDir():
		return d.addFilesRespectingGitignore(ctx, name)
	}
	d.addFile(name)
	return nil
}

// findAbsentSubmoduleAbove records the submodule that contains a missing path, if it is not checked out.
func (d *directory) findAbsentSubmoduleAbove(ctx context.Context, name string) error {
	for dir := path.Dir(name); dir != "." && dir != "/"; dir = path.Dir(dir) {
		if names, err := d.gitListFiles(ctx, dir); err != nil {
			return err
		} else if slices.Contains(names, absentSubmodule) {
			d.absentSubmodules = append(d.absentSubmodules, dir)
		}
	}
	return nil
}

func (d *directory) addAllFiles(ctx context.Context, dir string) error {
	return filepath.WalkDir(filepath.Join(d.root, dir), func(at string, entry fs.DirEntry, err error) error {
		switch err = cmp.Or(ctx.Err(), err); {
		case err != nil:
			return err
		case entry.IsDir() && entry.Name() == ".git":
			return filepath.SkipDir
		case entry.IsDir():
			return nil
		}
		name, err := filepath.Rel(d.root, at)
		if err == nil {
			d.addFile(filepath.ToSlash(name))
		}
		return err
	})
}

func (d *directory) addFile(name string) {
	d.names[name] = true
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		d.names[dir] = false
	}
}

// Exists implements [Files].
func (d *directory) Exists(name string) bool {
	_, ok := d.names[path.Clean(name)]
	return ok
}

// Read implements [Files].
func (d *directory) Read(name string) ([]byte, error) {
	if name = path.Clean(name); !d.names[name] {
		return nil, fmt.Errorf("read %s: no such file", name)
	}
	return ReadFile(filepath.Join(d.root, name))
}

// ReadFile reads a regular file. It rejects symbolic links because builds reject them too. It rejects pipes
// and devices because reading them could block forever.
func ReadFile(name string) ([]byte, error) { return buildrules.ReadFile(name) }

// Entries implements [Files].
func (d *directory) Entries(dir string) ([]archive.Entry, error) {
	if dir != "" && d.names[path.Clean(dir)] {
		return nil, fmt.Errorf("%s is not a directory", dir)
	}
	var entries []archive.Entry
	for name, file := range d.names {
		inner, beneath := name, true
		if dir != "" {
			inner, beneath = strings.CutPrefix(name, path.Clean(dir)+"/")
		}
		if !file || !beneath {
			continue
		}
		entry, err := d.archiveEntryForFile(name)
		if err != nil {
			return nil, err
		}
		entry.Name = inner
		entries = append(entries, entry)
	}
	slices.SortFunc(entries, func(a, b archive.Entry) int { return strings.Compare(a.Name, b.Name) })
	return entries, nil
}

// Entry describes the file, link or directory at a path.
func (d *directory) Entry(name string) (archive.Entry, error) {
	if !d.names[name] {
		return archive.Entry{Name: name, Kind: archive.Directory}, nil
	}
	return d.archiveEntryForFile(name)
}

func (d *directory) archiveEntryForFile(name string) (archive.Entry, error) {
	return archive.OnDisk(name, filepath.Join(d.root, name))
}
