package worktree

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/go-git/go-billy/v5/osfs"
	"github.com/go-git/go-git/v5/config"
	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/cache"
	"github.com/go-git/go-git/v5/plumbing/filemode"
	"github.com/go-git/go-git/v5/plumbing/format/gitattributes"
	"github.com/go-git/go-git/v5/plumbing/object"
	"github.com/go-git/go-git/v5/plumbing/storer"
	"github.com/go-git/go-git/v5/storage/filesystem"
	"github.com/go-git/go-git/v5/storage/filesystem/dotgit"

	"github.com/mesh-control/mesh/internal/project/buildrules"
)

// gitLibrary implements [repository] with go-git.
type gitLibrary struct {
	*filesystem.Storage
	top string // of the checkout
	dir string // relative to top
}

// openWithLibrary returns nil unless dir is in a repository that go-git can read.
func openWithLibrary(dir string) repository {
	top := buildrules.FindUpwards(dir, ".git")
	relative, err := filepath.Rel(top, dir)
	if err != nil { // top is empty
		return nil
	}
	// In a submodule or linked work tree, files name the directories.
	private := resolvePath(top, cmp.Or(strings.TrimPrefix(readOptional(top, ".git"), "gitdir:"), ".git"))
	common := resolvePath(private, readOptional(private, "commondir"))
	storage := filesystem.NewStorage(dotgit.NewRepositoryFilesystem(osfs.New(private), osfs.New(common)), cache.NewObjectLRUDefault())
	if _, err := storage.Reference(plumbing.HEAD); err != nil {
		return nil
	}
	return gitLibrary{storage, top, filepath.ToSlash(relative)}
}

func resolvePath(dir, line string) string {
	if line = strings.TrimSpace(line); filepath.IsAbs(line) {
		return line
	}
	return filepath.Join(dir, line)
}

func (g gitLibrary) readIndex(context.Context) (map[string]storedFile, error) {
	index, err := g.Index()
	if err != nil {
		return nil, fmt.Errorf("read the git index of %s: %w; check that `git status` works there", g.top, err)
	}
	entries := map[string]storedFile{}
	for _, e := range index.Entries {
		if name, isInside := relativeTo(g.dir, e.Name); isInside {
			entries[name] = storedFile{hash: e.Hash.String(), mode: e.Mode, isSparse: e.SkipWorktree}
		}
	}
	return entries, nil
}

func (g gitLibrary) listUntracked(ctx context.Context) ([]string, error) {
	index, err := g.readIndex(ctx)
	if err != nil {
		return nil, err
	}
	names, err := walk(ctx, g.top, g.dir, true)
	return slices.DeleteFunc(names, func(name string) bool { return index[name].hash != "" }), err
}

func (g gitLibrary) coreSetting(_ context.Context, key string) (value string) {
	if key == "autocrlf" && runtime.GOOS == "windows" { // Git for Windows sets it in its own directory
		value = "true"
	}
	global, _ := config.LoadConfig(config.GlobalScope) // both are optional
	local, _ := g.Config()
	for _, c := range []*config.Config{global, local} {
		if c != nil {
			value = cmp.Or(c.Raw.Section("core").Option(key), value)
		}
	}
	return normalizeSetting(value)
}

func (g gitLibrary) readAttributes(_ context.Context, names []string) (map[string]attributes, error) {
	all, rulesByDir := map[string]attributes{}, map[string][]gitattributes.MatchAttribute{}
	for _, name := range names {
		parts := splitPath(path.Join(g.dir, name))
		for depth := range parts {
			dir := path.Join(parts[:depth]...)
			if _, read := rulesByDir[dir]; !read {
				text := strings.NewReader(readOptional(g.top, path.Join(dir, ".gitattributes")))
				rulesByDir[dir], _ = gitattributes.ReadAttributes(text, parts[:depth], true) // git only warns of an invalid line
			}
			for _, rule := range rulesByDir[dir] {
				if rule.Pattern != nil && rule.Pattern.Match(parts) {
					all[name] = all[name].with(rule.Attributes)
				}
			}
		}
	}
	return all, nil
}

func (a attributes) with(changes []gitattributes.Attribute) attributes {
	for _, change := range changes {
		switch name := change.Name(); {
		case name == "eol":
			a.eol = change.Value()
		case name == "binary" && change.IsSet(), name == "text" && change.IsUnset():
			a.text = "unset"
		case name == "text" && change.IsSet():
			a.text = "set"
		case name == "text":
			a.text = change.Value()
		}
	}
	return a
}

func (g gitLibrary) readBlob(_ context.Context, hash string) ([]byte, error) {
	blob, err := object.GetBlob(g, plumbing.NewHash(hash))
	if err != nil {
		return nil, err
	}
	return File{Open: blob.Reader}.Read(blob.Size)
}

func (g gitLibrary) headCommit() (*object.Commit, error) {
	head, err := storer.ResolveReference(g, plumbing.HEAD)
	if err != nil {
		return nil, err
	}
	return object.GetCommit(g, head.Hash())
}

func (g gitLibrary) readHead(context.Context) (Checkout, map[string]storedFile, error) {
	commit, err := g.headCommit()
	if errors.Is(err, plumbing.ErrReferenceNotFound) {
		return Checkout{}, nil, nil
	}
	if err != nil {
		return Checkout{}, nil, err
	}
	subject, _, _ := strings.Cut(commit.Message, "\n\n")
	c := Checkout{Head: commit.Hash.String(), Subject: subject, Author: commit.Author.Name, At: commit.Committer.When}
	tree, err := commit.Tree()
	if err != nil {
		return c, nil, err
	}
	files, walker := map[string]storedFile{}, object.NewTreeWalker(tree, true, nil)
	defer walker.Close()
	for {
		name, entry, err := walker.Next()
		if errors.Is(err, io.EOF) {
			return c, files, nil
		}
		if err != nil {
			return c, nil, err
		}
		if name, isInside := relativeTo(g.dir, name); isInside && entry.Mode != filemode.Dir {
			files[name] = storedFile{hash: entry.Hash.String(), mode: entry.Mode}
		}
	}
}

// listChanged returns every tracked file, because go-git's status does not convert line ends.
func (g gitLibrary) listChanged(ctx context.Context) (names []string, _ error) {
	index, indexErr := g.readIndex(ctx)
	_, committed, err := g.readHead(ctx)
	for _, files := range []map[string]storedFile{index, committed} {
		for name, file := range files {
			if file.mode != filemode.Submodule {
				names = append(names, name)
			}
		}
	}
	return names, cmp.Or(indexErr, err)
}

func (g gitLibrary) headContains(_ context.Context, commit string) bool {
	head, err := g.headCommit()
	if err != nil {
		return false
	}
	found, _ := (&object.Commit{Hash: plumbing.NewHash(commit)}).IsAncestor(head) // a shallow history ends in an error
	return found
}
