package composefile

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// Tree holds the files of a commit. Names are clean, slash-separated paths from its root, which is ".". No method follows
// symbolic links.
type Tree interface {
	// Stat returns [fs.ErrNotExist] for a missing path.
	Stat(name string) (mode fs.FileMode, size int64, err error)
	// Read returns a file's content or a link's target.
	Read(name string) ([]byte, error)
	// List returns the names in a directory.
	List(dir string) ([]string, error)
}

// compose-go works with absolute paths, so the tree gets an imaginary directory. It is deep, so that a path that climbs
// out of the tree is not mistaken for a path on the node.
const (
	mountPoint = "/.mesh-source"
	treeRoot   = mountPoint + "/-/-/-/-/-/-/-/-/-/-/-/-/-/-/-/-"
)

// Limits on what is read from a tree.
const (
	maxSourceFile = 512 << 10
	maxLinks      = 8
	maxPathLength = 1024
)

// sourceFiles reads the parts of a tree that decide a module's source hash, by their paths under treeRoot.
type sourceFiles struct {
	tree    Tree
	root    string   // the module's directory
	inputs  []string // the other paths that it may read
	readErr error    // the first failure of the tree itself
}

func (s *sourceFiles) isVisible(name string) bool {
	return isWithinDir(name, s.root) || slices.ContainsFunc(s.inputs, func(input string) bool { return isWithinDir(name, input) })
}

func nameInTree(name string) string { return path.Clean("." + strings.TrimPrefix(name, treeRoot)) }

func (s *sourceFiles) lstat(name string) (mode fs.FileMode, size int64, exists bool) {
	mode, size, err := s.tree.Stat(nameInTree(name))
	if !errors.Is(err, fs.ErrNotExist) {
		s.readErr = cmp.Or(s.readErr, err)
	}
	return mode, size, err == nil
}

// resolve follows the symbolic links in a path. It returns false unless the module may read the result.
func (s *sourceFiles) resolve(name string) (resolved string, visible bool) {
	name = path.Clean(filepath.ToSlash(name))
	for range maxLinks {
		if !isWithinDir(name, treeRoot) || len(name) > maxPathLength {
			break
		}
		link, size := s.firstLink(name)
		if link == "" {
			return name, s.isVisible(name)
		}
		if size > maxPathLength {
			break
		}
		target, err := s.tree.Read(nameInTree(link))
		if s.readErr = cmp.Or(s.readErr, err); path.IsAbs(string(target)) {
			break
		}
		name = path.Join(path.Dir(link), string(target), name[len(link):])
	}
	return name, false
}

// firstLink returns the outermost symbolic link in a path that the module may read, or "".
func (s *sourceFiles) firstLink(name string) (link string, size int64) {
	link = treeRoot
	for part := range strings.SplitSeq(nameInTree(name), "/") {
		if link = path.Join(link, part); !s.isVisible(link) {
			continue
		}
		mode, size, exists := s.lstat(link)
		if !exists {
			break
		}
		if mode&fs.ModeSymlink != 0 {
			return link, size
		}
	}
	return "", 0
}

// relativePath returns a path as module.json would name it, and whether the module may read it.
func (s *sourceFiles) relativePath(name string) (string, bool) {
	resolved, visible := s.resolve(name)
	relative, err := filepath.Rel(s.root, resolved)
	return filepath.ToSlash(relative), visible && err == nil
}

// stat describes a path after following links. A path that the module may not read does not exist.
func (s *sourceFiles) stat(name string) (mode fs.FileMode, size int64, exists bool) {
	if resolved, visible := s.resolve(name); visible {
		return s.lstat(resolved)
	}
	return 0, 0, false
}

func (s *sourceFiles) isFile(name string) bool {
	mode, _, exists := s.stat(name)
	return exists && mode.IsRegular()
}

// hasContent reports whether a path is a file, or a directory with more than placeholders.
func (s *sourceFiles) hasContent(name string) bool {
	mode, _, exists := s.stat(name)
	if !exists || !mode.IsDir() {
		return exists
	}
	resolved, _ := s.resolve(name)
	names, err := s.tree.List(nameInTree(resolved))
	s.readErr = cmp.Or(s.readErr, err)
	return slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(keepFiles, name) })
}

func outsideError(name string) error {
	return fmt.Errorf(`%s is outside the module's directory, or a link that leaves it; move it inside or, if it is in the repository, `+
		`list it under "inputs" in module.json`, name)
}

func (s *sourceFiles) read(name string) ([]byte, error) {
	resolved, visible := s.resolve(name)
	if !visible {
		return nil, outsideError(name)
	}
	switch mode, size, exists := s.lstat(resolved); {
	case exists && mode.IsDir() && s.isInSubmodule(resolved):
		return nil, fmt.Errorf("%s is in a submodule, which the catalogue does not read; commit the file itself, "+
			"or move module.json into the submodule's repository and watch that", name)
	case !exists || !mode.IsRegular():
		return nil, fmt.Errorf("%s is not a committed file; commit it, or correct the path", name)
	case size > maxSourceFile:
		return nil, fmt.Errorf("%s is larger than %d KiB; split it", name, maxSourceFile>>10)
	}
	return s.tree.Read(nameInTree(resolved))
}

// isInSubmodule reports whether a path is in a submodule. The tree of a commit shows each such path as a directory with only .git.
func (s *sourceFiles) isInSubmodule(name string) bool {
	names, err := s.tree.List(nameInTree(name))
	s.readErr = cmp.Or(s.readErr, err)
	return slices.Equal(names, []string{".git"})
}

// home returns the home directory of root on the node.
func (s *sourceFiles) home() string { return "/root" }

var aboveTree = regexp.MustCompile(regexp.QuoteMeta(mountPoint) + `(/-)*`)

// showPaths rewrites the imaginary paths in a message as paths from the tree's root.
func showPaths(message string) string {
	return aboveTree.ReplaceAllString(strings.NewReplacer(treeRoot+"/", "", treeRoot, ".").Replace(message), "..")
}
