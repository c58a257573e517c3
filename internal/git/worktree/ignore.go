package worktree

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/go-git/go-git/v5/plumbing/format/gitignore"

	"github.com/mesh-control/mesh/internal/project/buildrules"
)

// alwaysIgnored applies to untracked files. An interrupted launch leaves the last.
var alwaysIgnored = []string{"node_modules/", ".venv/", ".*.mesh-new"}

// walk lists the files in the directory top/dir, relative to it. With ignore, it applies the rules from top downwards. Like
// git, it lists a nested repository as one name.
func walk(ctx context.Context, top, dir string, ignore bool) (names []string, err error) {
	var rules []gitignore.Pattern
	addRules := func(text string, domain []string) {
		for line := range strings.Lines(strings.TrimPrefix(text, "\ufeff")) {
			if line = strings.TrimRight(line, "\r\n"); strings.TrimSpace(line) != "" && !strings.HasPrefix(line, "#") {
				rules = append(rules, gitignore.ParsePattern(line, domain))
			}
		}
	}
	addRules(strings.Join(alwaysIgnored, "\n")+"\n"+readOptional(top, ".git/info/exclude"), nil)
	err = fs.WalkDir(os.DirFS(top), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return fmt.Errorf("%w; if the project does not need it, list it in .gitignore", err)
		}
		inner, isInside := relativeTo(dir, name)
		_, isAbove := relativeTo(name, dir)
		skip := (!isInside && !isAbove) || entry.Name() == ".git" || (ignore && gitignore.NewMatcher(rules).Match(splitPath(name), entry.IsDir()))
		switch {
		case skip:
		case !entry.IsDir(), !isAbove && hasRepository(filepath.Join(top, name)):
			names = append(names, inner)
		default:
			addRules(readOptional(top, path.Join(name, ".gitignore")), splitPath(name))
			return ctx.Err()
		}
		if entry.IsDir() {
			return cmp.Or(ctx.Err(), fs.SkipDir)
		}
		return nil
	})
	return names, err
}

func hasRepository(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, ".git"))
	return err == nil
}

// readOptional returns the text of a file such as .gitignore, or "". Git does not follow a link there either.
func readOptional(top, name string) string {
	text, _ := buildrules.ReadFile(filepath.Join(top, name))
	return string(text)
}

func splitPath(name string) []string {
	if name == "." {
		return nil
	}
	return strings.Split(name, "/")
}

// relativeTo returns name relative to dir, and whether it is dir or below it.
func relativeTo(dir, name string) (string, bool) {
	switch dir {
	case ".":
		return name, true
	case name:
		return ".", true
	}
	return strings.CutPrefix(name, dir+"/")
}
