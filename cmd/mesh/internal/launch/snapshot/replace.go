package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/internal/git/worktree"
	"github.com/mesh-control/mesh/reconcile/api"
)

// Loss is deployed work that a snapshot lacks. It is zero if there is none.
type Loss struct {
	Work   string // such as `commit 1a2b3c4 "Add a basket", which NAME deployed`
	Remedy string // how to get that work
}

// Continues reports whether the snapshot's checkout has the commit of another snapshot.
func (s *Snapshot) Continues(ctx context.Context, other api.Snapshot) bool {
	return other.Checkout != nil && s.tree.HasCommit(ctx, worktree.Checkout(*other.Checkout), true)
}

// Compare returns the work that the operator caller would drop by deploying this snapshot in place of another.
func (s *Snapshot) Compare(ctx context.Context, deployed api.Snapshot, caller string) (Loss, error) {
	if deployed.Checkout == nil || deployed.Digest == s.Digest() {
		return Loss{}, nil
	}
	other, isOwn := worktree.Checkout(*deployed.Checkout), deployed.By == caller
	if other.Head != "" && !s.tree.HasCommit(ctx, other, isOwn) {
		loss := Loss{Work: fmt.Sprintf("commit %.7s %q, which %s deployed", other.Head, other.Subject, deployed.By)}
		switch {
		case !s.tree.InGit():
			loss.Remedy = "deploy from a git checkout that has that commit"
		case s.tree.IsShallow(ctx):
			loss.Remedy = "this checkout is shallow; to compare its history: git fetch --unshallow"
		default:
			loss.Remedy = "pull or merge that commit, then run the command again"
		}
		return loss, nil
	}
	if isOwn || !other.Dirty {
		return Loss{}, nil
	}
	loss := Loss{Work: "the uncommitted edits that " + deployed.By + " deployed", Remedy: "ask " + deployed.By + " to commit them, then pull"}
	if len(other.Edits) == 0 { // there were too many to record
		return loss, nil
	}
	missing, err := s.tree.MissingEdits(ctx, other)
	if err != nil {
		return Loss{}, err
	}
	if len(missing) == 0 {
		return Loss{}, nil
	}
	loss.Work += ", in " + listNames(missing)
	return loss, nil
}

// Difference describes how a directory differs from a commit, as in "has uncommitted edits in a.go". It returns "" if it does not.
func Difference(ctx context.Context, dir, private string, commit api.Commit) (string, error) {
	s, err := List(ctx, dir, private)
	if err != nil {
		return "", err
	}
	if !s.tree.InGit() {
		return "was not uploaded", nil
	}
	for name := range s.envEdits {
		s.files[name] = s.tree.Files[name]
	}
	local, err := s.tree.Describe(ctx, s.files)
	if err != nil {
		return "", err
	}
	if head := cmp.Or(commit.Head, commit.Hash); local.Head != head && !s.tree.IsUnchangedSince(ctx, head) {
		return fmt.Sprintf("is at commit %.7s", local.Head), nil
	}
	switch {
	case local.Dirty:
		return "has uncommitted edits in " + listNames(slices.Collect(maps.Keys(local.Edits))), nil
	case commit.Dirty:
		return "lacks those edits", nil
	}
	return "", nil
}
