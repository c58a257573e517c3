package source

import (
	"context"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/filemode"
	"github.com/go-git/go-git/v5/plumbing/object"
	"github.com/go-git/go-git/v5/plumbing/storer"

	"github.com/mesh-control/mesh/internal/git"
)

// FileName is the name of the file that defines a module. It is not configurable.
const FileName = "module.json"

// MeshFileName is the name of the file at a repository's root that defines the desired state of a mesh.
const MeshFileName = "mesh.json"

// Limits on file size, directory depth and tree entries. The module.json parser also rejects files over
// MaxFileBytes.
const (
	MaxFileBytes     = 256 << 10
	MaxMeshFileBytes = 4 << 20
	maxDepth         = 64
	maxEntries       = 4 << 20
)

// Snapshot gives read access to the files of one git commit, until it is closed.
type Snapshot struct{ *git.Commit }

// File locates a module.json or mesh.json in a commit. Path is the module's directory, or "" for the root.
type File struct {
	Path string
	Tree string // git tree hash of the module's directory
	Blob string // git blob hash of the file
	Size int64
	// Problem explains why the file cannot be read. It is empty for a readable file.
	Problem string
	// Known is true if the caller of [Snapshot.Walk] has already recorded this directory with the same tree
	// hash. Nothing below it can have changed, so Walk skipped it.
	Known bool
}

// Walk returns every module.json in the commit, sorted by path.
//
// The optional isUnchanged callback receives a directory's path and git tree hash. It reports whether the
// caller has already recorded a module there with that hash. If so, Walk skips the directory's contents and
// returns the module with [File.Known] set.
func (s *Snapshot) Walk(ctx context.Context, isUnchanged func(path, tree string) bool) ([]File, error) {
	w := &walker{ctx: ctx, objects: s.Objects, known: isUnchanged}
	if err := w.walkDirectory("", s.Tree, 0); err != nil {
		return nil, git.Classify(ctx, s.Head.Commit, nil, err)
	}
	slices.SortFunc(w.files, func(a, b File) int { return strings.Compare(a.Path, b.Path) })
	return w.files, nil
}

// MeshFile returns the mesh.json at the root, or nil if there is none.
func (s *Snapshot) MeshFile() (*File, error) {
	tree, err := object.GetTree(s.Objects, s.Tree)
	if err != nil {
		return nil, git.Errorf(git.Unreadable, "read the commit's root git tree: %v", err)
	}
	for _, entry := range tree.Entries {
		if entry.Name == MeshFileName {
			f := (&walker{objects: s.Objects}).statDocumentFile("", s.Tree, entry, MaxMeshFileBytes)
			return &f, nil
		}
	}
	return nil, nil //nolint:nilnil // the file is optional
}

// Read returns the contents of a module.json found by [Snapshot.Walk].
func (s *Snapshot) Read(blob string) ([]byte, error) { return s.readBlob(blob, FileName, MaxFileBytes) }

// ReadMeshFile returns the contents of a mesh.json found by [Snapshot.MeshFile].
func (s *Snapshot) ReadMeshFile(blob string) ([]byte, error) {
	return s.readBlob(blob, MeshFileName, MaxMeshFileBytes)
}

func (s *Snapshot) readBlob(blob, name string, maxBytes int64) ([]byte, error) {
	found, err := object.GetBlob(s.Objects, plumbing.NewHash(blob))
	if err != nil {
		return nil, git.Errorf(git.Unreadable, "read git blob %s: %v", blob, err)
	}
	if found.Size > maxBytes {
		return nil, git.Errorf(git.TooLarge, "%s is %d bytes; the limit is %d", name, found.Size, maxBytes)
	}
	reader, err := found.Reader()
	if err != nil {
		return nil, git.Errorf(git.Unreadable, "read git blob %s: %v", blob, err)
	}
	defer reader.Close()
	data, err := io.ReadAll(io.LimitReader(reader, maxBytes))
	if err != nil {
		return nil, git.Errorf(git.Unreadable, "read git blob %s: %v", blob, err)
	}
	return data, nil
}

type walker struct {
	ctx     context.Context //nolint:containedctx // lives for one walk
	objects storer.EncodedObjectStorer
	known   func(path, tree string) bool
	files   []File
	entries int
}

func (w *walker) walkDirectory(dir string, hash plumbing.Hash, depth int) error {
	if err := w.ctx.Err(); err != nil {
		return err
	}
	if depth > maxDepth {
		return git.Errorf(git.TooLarge, "directories are nested more than %d deep", maxDepth)
	}
	if w.known != nil && w.known(dir, hash.String()) {
		w.files = append(w.files, File{Path: dir, Tree: hash.String(), Known: true})
		return nil
	}
	tree, err := object.GetTree(w.objects, hash)
	if err != nil {
		return git.Errorf(git.Unreadable, "read git tree for directory %q: %v", dir, err)
	}
	if w.entries += len(tree.Entries); w.entries > maxEntries {
		return git.Errorf(git.TooLarge, "commit has more than %d files", maxEntries)
	}
	for _, entry := range tree.Entries {
		if entry.Name == FileName {
			w.files = append(w.files, w.statDocumentFile(dir, hash, entry, MaxFileBytes))
		}
	}
	for _, entry := range tree.Entries {
		if entry.Mode != filemode.Dir || strings.ContainsAny(entry.Name, "/\x00") {
			continue
		}
		if err := w.walkDirectory(path.Join(dir, entry.Name), entry.Hash, depth+1); err != nil {
			return err
		}
	}
	return nil
}

func (w *walker) statDocumentFile(dir string, tree plumbing.Hash, entry object.TreeEntry, maxBytes int64) File {
	f := File{Path: dir, Tree: tree.String(), Blob: entry.Hash.String()}
	switch entry.Mode {
	case filemode.Regular, filemode.Executable, filemode.Deprecated:
	case filemode.Symlink:
		f.Problem = "is a link; it must be a file"
		return f
	default:
		f.Problem = "is not a file"
		return f
	}
	size, err := w.objects.EncodedObjectSize(entry.Hash)
	switch {
	case err != nil:
		f.Problem = "cannot be read: " + git.Errorf(git.Unreadable, "%v", err).Message
	case size > maxBytes:
		f.Problem = fmt.Sprintf("is larger than %d KiB", maxBytes>>10)
	}
	f.Size = size
	return f
}
