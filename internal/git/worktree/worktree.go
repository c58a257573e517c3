// Package worktree reads a directory on this machine as git would store it: with git's ignore rules, line ends and file modes.
// The result is the same on Linux, macOS and Windows. Detection, checks and snapshots all select a project's files here.
//
// The package asks the git program, which knows every repository format and the user's settings. Where that is missing, as in
// many CI images and on many Windows machines, go-git reads the repository instead. Neither changes it. Content filters are not
// applied, so a file in Git LFS has its real content.
package worktree

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"github.com/go-git/go-git/v5/plumbing/filemode"
)

// Tree holds the files of a directory that git tracks or would add.
type Tree struct {
	Files map[string]File // by slash-separated path
	// AbsentSubmodules lists the submodules that are not checked out. "" is the directory itself.
	AbsentSubmodules []string

	dir        string
	repository repository // nil without git
	index      map[string]storedFile
	nested     map[string]*Tree // the submodules and other repositories, by directory
}

// storedFile is an entry of the index or of a commit.
type storedFile struct {
	hash     string
	mode     filemode.FileMode
	isSparse bool // a sparse checkout may leave it out
}

// repository reads the git repository of a directory. Names are relative to that directory.
type repository interface {
	readIndex(ctx context.Context) (map[string]storedFile, error)
	listUntracked(ctx context.Context) ([]string, error)
	// coreSetting returns "true", "false", another value, or "" if the key is not set.
	coreSetting(ctx context.Context, key string) string
	readAttributes(ctx context.Context, names []string) (map[string]attributes, error)
	readBlob(ctx context.Context, hash string) ([]byte, error)
	// readHead returns zero values before the first commit.
	readHead(ctx context.Context) (Checkout, map[string]storedFile, error)
	// listChanged returns the tracked paths that may differ from HEAD.
	listChanged(ctx context.Context) ([]string, error)
	headContains(ctx context.Context, commit string) bool
}

// List reads a directory. Outside a repository, or in a directory that the repository ignores, it applies the directory's own
// .gitignore files.
func List(ctx context.Context, dir string) (*Tree, error) { return listDirectory(ctx, dir, true) }

// ListExported is like [List], but ignores nothing outside a repository. There, dir may be a copy of a commit, which can have files
// that its .gitignore matches.
func ListExported(ctx context.Context, dir string) (*Tree, error) {
	return listDirectory(ctx, dir, false)
}

func listDirectory(ctx context.Context, given string, ignoreWithoutGit bool) (*Tree, error) {
	dir, err := filepath.Abs(given)
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	if err != nil {
		return nil, err
	}
	if inside, _ := Git(ctx, dir, "rev-parse", "--is-inside-work-tree"); inside == "true" {
		return list(ctx, dir, gitProgram{filepath.Clean(given)}, ignoreWithoutGit)
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return list(ctx, dir, openWithLibrary(dir), ignoreWithoutGit)
}

func list(ctx context.Context, dir string, repository repository, ignoreWithoutGit bool) (*Tree, error) {
	t := &Tree{Files: map[string]File{}, dir: dir, repository: repository, nested: map[string]*Tree{}}
	names, err := t.listNames(ctx, ignoreWithoutGit)
	if err := cmp.Or(ctx.Err(), err); err != nil {
		return nil, err
	}
	if _, isAbsent := t.index["."]; isAbsent { // the parent's entry for the submodule
		t.AbsentSubmodules = []string{""}
		return t, nil
	}
	trustModes := t.InGit() && runtime.GOOS != "windows" && t.repository.coreSetting(ctx, "filemode") != "false"
	for _, name := range names {
		if err := cmp.Or(ctx.Err(), t.addPath(ctx, name, trustModes)); err != nil {
			return nil, err
		}
	}
	return t, t.normalizeLineEnds(ctx, names)
}

// InGit reports whether git tracks any file of the directory.
func (t *Tree) InGit() bool { return len(t.index) > 0 }

func (t *Tree) listNames(ctx context.Context, ignoreWithoutGit bool) (names []string, err error) {
	if t.repository != nil {
		if t.index, err = t.repository.readIndex(ctx); err != nil {
			return nil, err
		}
		if names, err = t.repository.listUntracked(ctx); err != nil {
			return nil, err
		}
	}
	if len(names)+len(t.index) == 0 {
		t.repository = nil
		return walk(ctx, t.dir, ".", ignoreWithoutGit)
	}
	return slices.AppendSeq(names, maps.Keys(t.index)), nil
}

func (t *Tree) addPath(ctx context.Context, name string, trustModes bool) error {
	stored, tracked := t.index[name]
	onDisk := filepath.Join(t.dir, name)
	info, err := os.Lstat(onDisk)
	isMissing := errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
	var file File
	switch {
	case isMissing && stored.isSparse && stored.mode != filemode.Submodule:
		file, err = t.readStored(ctx, stored)
	case isMissing: // the next commit will not have it
		return nil
	case err != nil:
	case info.IsDir() && (!tracked || stored.mode == filemode.Submodule):
		return t.addRepository(ctx, name)
	case info.Mode()&fs.ModeSymlink != 0:
		var target string
		target, err = os.Readlink(onDisk)
		file = Text(filepath.ToSlash(target))
		file.Link = true
	case !info.Mode().IsRegular(): // git skips sockets, pipes and devices
		return nil
	default:
		file = fileOnDisk(onDisk, info.Size())
		file.Link = stored.mode == filemode.Symlink && t.repository.coreSetting(ctx, "symlinks") == "false"
		if trustModes || !t.InGit() {
			file.Executable = info.Mode()&0o100 != 0
		}
		isGuessed := !trustModes && !tracked
		file.Executable = file.Executable || stored.mode == filemode.Executable || (isGuessed && file.isProgram())
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", name, err)
	}
	file.Tracked = tracked
	t.Files[name] = file
	return nil
}

func (t *Tree) readStored(ctx context.Context, stored storedFile) (File, error) {
	content, err := t.repository.readBlob(ctx, stored.hash)
	file := Text(string(content))
	file.Executable = stored.mode == filemode.Executable
	file.Link = stored.mode == filemode.Symlink
	file.Tracked = true
	return file, err
}

// addRepository adds the files of a submodule or another nested repository.
func (t *Tree) addRepository(ctx context.Context, dir string) error {
	nested, err := List(ctx, filepath.Join(t.dir, dir))
	if err != nil {
		return err
	}
	t.nested[dir] = nested
	for name, file := range nested.Files {
		t.Files[path.Join(dir, name)] = file
	}
	for _, name := range nested.AbsentSubmodules {
		t.AbsentSubmodules = append(t.AbsentSubmodules, path.Join(dir, name))
	}
	return nil
}

// IsAbsentSubmodule reports whether a directory is a submodule that is not checked out.
func IsAbsentSubmodule(ctx context.Context, dir string) bool {
	listing, _ := Git(ctx, dir, "ls-files", "-z") // fails for a missing directory
	return strings.HasPrefix(listing, "./\x00")
}
