package composefile

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// repository is the root of the project's git working tree, or "" if it has none.
type repository string

func findRepository(ctx context.Context, dir string) repository {
	top, err := git(ctx, dir, "rev-parse", "--show-toplevel")
	if found := repository(strings.TrimSuffix(top, "\n")); err == nil && found.wouldCommit(ctx, dir) {
		return found
	}
	return ""
}

// placeholders only make git keep an otherwise empty directory.
var placeholders = []string{".gitkeep", ".keep", ".gitignore"}

// wouldCommit reports whether a commit would contain a file, or any content of a directory.
func (r repository) wouldCommit(ctx context.Context, name string) bool {
	dir, pathspec := name, "."
	if !isDirectory(name) {
		dir, pathspec = filepath.Split(name)
	}
	var content []string
	switch {
	case !exists(name):
	case r != "":
		list, _ := git(ctx, dir, "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", pathspec)
		content = strings.Split(list, "\x00")
	case pathspec != ".":
		return true
	default:
		entries, _ := os.ReadDir(name) // an unreadable directory holds a container's data
		for _, entry := range entries {
			content = append(content, entry.Name())
		}
	}
	return slices.ContainsFunc(content, func(file string) bool {
		return file == pathspec || file != "" && !slices.Contains(placeholders, file)
	})
}

// firstIgnored returns a path in dir that git ignores, or "".
func (r repository) firstIgnored(ctx context.Context, dir string) string {
	if r == "" {
		return ""
	}
	list, _ := git(ctx, dir, "ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--directory")
	first, _, _ := strings.Cut(list, "\x00")
	return first
}

func git(ctx context.Context, dir string, args ...string) (string, error) {
	// The two settings stop git from running programs that the directory's configuration names.
	options := []string{"-C", dir, "--literal-pathspecs", "-c", "core.fsmonitor=false", "-c", "safe.bareRepository=explicit"}
	out, err := exec.CommandContext(ctx, "git", append(options, args...)...).Output()
	return string(out), err
}
