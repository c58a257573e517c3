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

func findGitWorkTreeRoot(ctx context.Context, dir string) repository {
	top, err := runGit(ctx, dir, "rev-parse", "--show-toplevel")
	if found := repository(strings.TrimSuffix(top, "\n")); err == nil && found.hasCommittableContent(ctx, dir) {
		return found
	}
	return ""
}

// keepFiles are the names of files that exist only to make git track an otherwise empty directory.
var keepFiles = []string{".gitkeep", ".keep", ".gitignore"}

// hasCommittableContent reports whether path is, or contains, a file that git does not ignore.
func (r repository) hasCommittableContent(ctx context.Context, path string) bool {
	dir, pathspec := path, "."
	if !isDirectory(path) {
		dir, pathspec = filepath.Split(path)
	}
	var content []string
	switch {
	case !pathExists(path):
	case r != "":
		list, _ := runGit(ctx, dir, "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", pathspec)
		content = strings.Split(list, "\x00")
	case pathspec != ".":
		return true
	default:
		entries, _ := os.ReadDir(path) // treat an unreadable directory as empty: it is probably data that a container wrote
		for _, entry := range entries {
			content = append(content, entry.Name())
		}
	}
	return slices.ContainsFunc(content, func(file string) bool {
		return file == pathspec || (file != "" && !slices.Contains(keepFiles, file))
	})
}

// firstIgnoredPath returns a path in dir that git ignores, or "".
func (r repository) firstIgnoredPath(ctx context.Context, dir string) string {
	if r == "" {
		return ""
	}
	list, _ := runGit(ctx, dir, "ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--directory")
	first, _, _ := strings.Cut(list, "\x00")
	return first
}

// committedContent returns a file's content in the last commit, or nil if it has none.
func committedContent(ctx context.Context, file string) []byte {
	dir, name := filepath.Split(realPath(file))
	text, err := runGit(ctx, dir, "cat-file", "blob", "HEAD:./"+name)
	if err != nil {
		return nil
	}
	return []byte(text)
}

func runGit(ctx context.Context, dir string, args ...string) (string, error) {
	// The two -c options stop git from running programs named in an untrusted repository's configuration.
	options := []string{"-C", dir, "--literal-pathspecs", "-c", "core.fsmonitor=false", "-c", "safe.bareRepository=explicit"}
	git := exec.CommandContext(ctx, "git", append(options, args...)...)
	git.Env = append(git.Environ(), "GIT_ALLOW_PROTOCOL=none") // a partial clone would fetch missing objects
	out, err := git.Output()
	return string(out), err
}
