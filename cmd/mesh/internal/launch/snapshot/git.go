package snapshot

import (
	"context"
	"strings"

	"github.com/mesh-control/mesh/internal/git/worktree"
)

// Checkout describes a directory in a git repository. It is zero for any other, and if git is not installed.
type Checkout struct {
	Commit      string
	Remote, Ref string // the URL and branch that the current branch follows, if any
	Clean       bool   // the directory, including its module.json, is as in Commit
	Pushed      bool   // the remote's branch was at Commit when it was last fetched
}

// ReadCheckout describes dir without contacting a remote.
func ReadCheckout(ctx context.Context, dir string) (c Checkout) {
	read := func(args ...string) string {
		out, err := worktree.Git(ctx, dir, args...)
		if err != nil {
			return ""
		}
		return out
	}
	if c.Commit = read("rev-parse", "--verify", "HEAD"); c.Commit == "" {
		return c
	}
	changes, err := worktree.Git(ctx, dir, "status", "--porcelain", "--untracked-files=normal", "--", ".")
	c.Clean = err == nil && changes == "" && read("ls-files", "module.json") != ""
	c.Pushed = read("rev-parse", "--verify", "@{upstream}") == c.Commit
	if branch := read("symbolic-ref", "--short", "HEAD"); branch != "" {
		c.Remote = read("config", "remote."+read("config", "branch."+branch+".remote")+".url")
		c.Ref = strings.TrimPrefix(read("config", "branch."+branch+".merge"), "refs/heads/")
	}
	return c
}

// HasChangedSince reports whether dir is in a repository that has the commit, and its tracked files differ from that commit's.
func HasChangedSince(ctx context.Context, dir, commit string) bool {
	changed, err := worktree.Git(ctx, dir, "diff", "--name-only", "--end-of-options", commit, "--", ".")
	if err != nil {
		return false
	}
	return changed != ""
}
