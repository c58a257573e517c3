package clone

import (
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/filemode"
	"github.com/go-git/go-git/v5/plumbing/object"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/git"
)

// maxRead is the size limit for a file that is read into memory, such as module.json.
const maxRead = 16 << 20

// ErrNotFound is returned for a file that does not exist.
var ErrNotFound = errors.New("no such file")

// treeNode is a file or directory, together with the repository that stores it. A submodule is represented by
// its root directory.
type treeNode struct {
	*repository
	mode filemode.FileMode
	hash plumbing.Hash
}

// findTreeNode looks up a path, descending into submodules.
func (c *Clone) findTreeNode(name string) (treeNode, error) {
	node := treeNode{repository: c.top, mode: filemode.Dir, hash: c.top.root.Hash}
	fullPath := ""
	for part := range strings.SplitSeq(path.Clean(name), "/") {
		if part == "." {
			continue
		}
		if node.mode != filemode.Dir {
			return node, fmt.Errorf("%s: %w", name, ErrNotFound)
		}
		tree, err := node.readTree(node.hash, fullPath)
		if err != nil {
			return node, err
		}
		entry, err := tree.FindEntry(part)
		if err != nil {
			return node, fmt.Errorf("%s: %w", name, ErrNotFound)
		}
		fullPath = path.Join(fullPath, part)
		if node, err = c.resolveEntry(node.repository, fullPath, *entry); err != nil {
			return node, err
		}
	}
	return node, nil
}

// resolveEntry converts a git tree entry to a treeNode. If the entry is a submodule, it fetches that first.
func (c *Clone) resolveEntry(r *repository, fullPath string, entry object.TreeEntry) (treeNode, error) {
	if entry.Mode != filemode.Submodule {
		return treeNode{repository: r, mode: entry.Mode, hash: entry.Hash}, nil
	}
	submodule, err := c.fetchSubmodule(r, fullPath, entry)
	if err != nil {
		return treeNode{}, err
	}
	return treeNode{repository: submodule, mode: filemode.Dir, hash: submodule.root.Hash}, nil
}

// findDirectory looks up a path in the cloned commit, and fails unless it is a directory.
func (c *Clone) findDirectory(dir string) (treeNode, error) {
	found, err := c.findTreeNode(dir)
	if errors.Is(err, ErrNotFound) || (err == nil && found.mode != filemode.Dir) {
		return found, fault.Failed(ReasonPath, "", "no directory %s at commit %s", dir, c.Commit)
	}
	return found, err
}

// TreeHash returns the git tree hash of a directory; "" is the root.
func (c *Clone) TreeHash(dir string) (string, error) {
	found, err := c.findDirectory(dir)
	return found.hash.String(), err
}

// SourceHash returns a hash of a module's directory and of the additional paths in its "inputs" field.
func (c *Clone) SourceHash(dir string, inputs []string) (string, error) {
	tree, err := c.TreeHash(dir)
	if err != nil {
		return "", err
	}
	return git.SourceHash(c.top.commit.Objects, c.top.root.Hash, tree, inputs)
}

// Files returns the commit's own files, as the catalogue sees them: without submodules and Git LFS.
func (c *Clone) Files() *git.Files { return git.NewFiles(c.top.commit.Objects, c.top.root.Hash) }

// Entry describes the file, link or directory at a path.
func (c *Clone) Entry(name string) (archive.Entry, error) {
	found, err := c.findTreeNode(name)
	if err != nil || found.mode == filemode.Dir {
		return archive.Entry{Name: name, Kind: archive.Directory}, err
	}
	files := c.newLFSFiles()
	entry, err := files.archiveEntry(found, name)
	if err != nil {
		return entry, err
	}
	return entry, files.download()
}

// Exists reports whether a file or directory exists. It also returns true if the path's submodule cannot be
// fetched, so that reading the path reports the real error.
func (c *Clone) Exists(name string) bool {
	_, err := c.findTreeNode(name)
	return !errors.Is(err, ErrNotFound)
}

// Read returns the bytes of one file.
func (c *Clone) Read(name string) ([]byte, error) {
	found, err := c.findTreeNode(name)
	switch {
	case err != nil:
		return nil, fmt.Errorf("read %w", err)
	case found.mode == filemode.Symlink:
		return nil, fmt.Errorf("read %s: is a link: %w", name, ErrNotFound)
	case found.mode == filemode.Dir:
		return nil, fmt.Errorf("read %s: is a directory: %w", name, ErrNotFound)
	}
	files := c.newLFSFiles()
	entry, err := files.archiveEntry(found, name)
	if err == nil && entry.Size <= maxRead {
		err = files.download()
	}
	if err != nil {
		return nil, err
	}
	return readEntry(entry)
}

func readEntry(file archive.Entry) ([]byte, error) {
	name := file.Name
	if file.Size > maxRead {
		return nil, fault.Failed(ReasonTooLarge, "", "read %s: file has %d bytes; the limit is %d", name, file.Size, maxRead)
	}
	reader, err := file.Open()
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	defer reader.Close()
	data, err := io.ReadAll(reader)
	if err != nil {
		return nil, fmt.Errorf("read repository file %s: %w", name, err)
	}
	return data, nil
}

// Entries recursively lists the files under dir, including those in submodules. Names are relative to dir.
// It downloads those that are stored in Git LFS. Like git, it does not enter a submodule that has "update = none".
func (c *Clone) Entries(dir string) ([]archive.Entry, error) {
	return c.EntriesWithoutSubmodules(dir, func(string) bool { return false })
}

// EntriesWithoutSubmodules is like [Clone.Entries], but lists a submodule as an empty directory if isUnused returns true for its
// path in the commit.
func (c *Clone) EntriesWithoutSubmodules(dir string, isUnused func(submodule string) bool) ([]archive.Entry, error) {
	found, err := c.findDirectory(dir)
	if err != nil {
		return nil, err
	}
	l := &fileLister{clone: c, base: path.Clean(dir), lfs: c.newLFSFiles(), isUnused: isUnused}
	if err := l.addDirectory(found, ""); err != nil {
		return nil, err
	}
	return l.entries, l.lfs.download()
}

// fileLister holds the state of one call to [Clone.Entries].
type fileLister struct {
	clone    *Clone
	base     string
	budget   archive.Budget
	entries  []archive.Entry
	lfs      *lfsFiles
	isUnused func(submodule string) bool
}

func (l *fileLister) addDirectory(dir treeNode, name string) error {
	if err := l.clone.ctx.Err(); err != nil {
		return err
	}
	tree, err := dir.readTree(dir.hash, path.Join(l.base, name))
	if err != nil {
		return err
	}
	for _, entry := range tree.Entries {
		// Do not use path.Join: it would clean away a malicious name such as "..".
		inner := entry.Name
		if name != "" {
			inner = name + "/" + entry.Name
		}
		if problem := l.budget.Take(inner, ""); problem != "" {
			return fault.Failed(ReasonTooLarge, "", "path %.200q in directory %s %s", inner, l.base, problem)
		}
		if err := l.addEntry(dir.repository, inner, entry); err != nil {
			return err
		}
	}
	return nil
}

func (l *fileLister) addEntry(r *repository, name string, entry object.TreeEntry) error {
	full := path.Join(l.base, name)
	if entry.Mode == filemode.Submodule {
		if l.isUnused(full) {
			l.entries = append(l.entries, archive.Entry{Name: name, Kind: archive.Directory})
			return nil
		}
		listed, err := r.findGitmodule(full)
		if err != nil {
			return err
		}
		if listed.isOptional {
			return nil
		}
	}
	found, err := l.clone.resolveEntry(r, full, entry)
	if err != nil {
		return err
	}
	if found.mode == filemode.Dir {
		return l.addDirectory(found, name)
	}
	e, err := l.lfs.archiveEntry(found, full)
	if err != nil {
		return err
	}
	e.Name = name
	l.entries = append(l.entries, e)
	return nil
}

// archiveEntry converts a file or link to an archive entry.
func (n treeNode) archiveEntry(name string) (archive.Entry, error) {
	size, err := n.size()
	if err != nil {
		return archive.Entry{}, fmt.Errorf("read repository file %s: %w", name, err)
	}
	e := archive.Entry{Name: name, Size: size, Open: n.open}
	switch n.mode {
	case filemode.Executable:
		e.Kind = archive.Executable
	case filemode.Symlink:
		e.Kind = archive.Link
		if e.Target, err = readLinkTarget(e); err != nil {
			return e, fmt.Errorf("read the target of symbolic link %s: %w", name, err)
		}
	}
	return e, nil
}

// size returns the file's size in bytes.
func (n treeNode) size() (int64, error) {
	size, err := n.commit.Objects.EncodedObjectSize(n.hash)
	if err != nil {
		return 0, unreadableObjectError(err)
	}
	return size, nil
}

// open returns the file's content. Git blobs are loaded on demand, because all files together may not fit in
// memory.
func (n treeNode) open() (io.ReadCloser, error) {
	blob, err := object.GetBlob(n.commit.Objects, n.hash)
	if err != nil {
		return nil, unreadableObjectError(err)
	}
	reader, err := blob.Reader()
	if err != nil {
		return nil, unreadableObjectError(err)
	}
	return blobReader{reader}, nil
}

// blobReader reads a git blob and tags any read error with ReasonUnreadable. It is needed because a corrupt
// blob may open successfully and fail only when it is read.
type blobReader struct{ io.ReadCloser }

func (c blobReader) Read(b []byte) (int, error) {
	n, err := c.ReadCloser.Read(b)
	if err != nil && !errors.Is(err, io.EOF) {
		err = unreadableObjectError(err)
	}
	return n, err
}

// readLinkTarget returns the target of a symbolic link.
func readLinkTarget(link archive.Entry) (string, error) {
	if link.Size > archive.MaxPath {
		return "", errors.New("symbolic link target exceeds the maximum path length")
	}
	reader, err := link.Open()
	if err != nil {
		return "", err
	}
	defer reader.Close()
	data, err := io.ReadAll(reader)
	return string(data), err
}
