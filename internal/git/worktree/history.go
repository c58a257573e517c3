package worktree

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"
)

// searchedCommits limits each search of the history for equivalent work.
const searchedCommits = "--max-count=1000"

// The commits of another checkout become arguments of git, so they must be hashes.
var commitHash = regexp.MustCompile(`^[0-9a-f]{40,64}$`)

// HasCommit reports whether HEAD contains another checkout's commit, or a squashed or rebased copy of its changes. With isOwn, a
// commit that was amended or rebased in this checkout counts too, whatever that changed.
func (t *Tree) HasCommit(ctx context.Context, other Checkout, isOwn bool) bool {
	if !t.InGit() || !commitHash.MatchString(other.Head) {
		return false
	}
	if t.repository.headContains(ctx, other.Head) {
		return true
	}
	g, hasGit := t.repository.(gitProgram)
	return hasGit && ((isOwn && g.hasRewritten(ctx, other.Head)) || g.hasMerged(ctx, other))
}

// IsUnchangedSince reports whether HEAD is known to have the same directory as another commit.
func (t *Tree) IsUnchangedSince(ctx context.Context, commit string) bool {
	if !commitHash.MatchString(commit) {
		return false
	}
	_, err := Git(ctx, t.dir, "diff-tree", "--quiet", "-r", commit, "HEAD", "--", ".")
	return err == nil
}

// IsShallow reports whether the checkout lacks older commits.
func (t *Tree) IsShallow(ctx context.Context) bool {
	return t.InGit() && gitProgram{t.dir}.query(ctx, "rev-parse", "--is-shallow-repository") == "true"
}

// MissingEdits returns the edited files of another checkout whose content is neither here nor in a later commit.
func (t *Tree) MissingEdits(ctx context.Context, other Checkout) (missing []string, err error) {
	for name, want := range other.Edits {
		hash := t.index[name].hash // of a submodule, or of a file whose deletion is not staged
		if file, exists := t.Files[name]; exists {
			if hash, err = file.hashLike(want); err != nil {
				return nil, err
			}
		}
		if hash != want {
			missing = append(missing, name)
		}
	}
	if g, hasGit := t.repository.(gitProgram); hasGit && len(missing) > 0 {
		committed := g.listVersionsSince(ctx, other)
		missing = slices.DeleteFunc(missing, func(name string) bool { return slices.Contains(committed[name], other.Edits[name]) })
	}
	slices.Sort(missing)
	return missing, nil
}

// listVersionsSince returns the hashes that commits after another checkout's have given each file. A deletion has "".
func (g gitProgram) listVersionsSince(ctx context.Context, other Checkout) map[string][]string {
	args := []string{"rev-list", searchedCommits, "--ignore-missing", "HEAD"}
	for _, commit := range []string{other.Head, other.Base} {
		if commitHash.MatchString(commit) {
			args = append(args, "^"+commit)
		}
	}
	commits := g.query(ctx, append(args, "--")...) + "\n"
	records, _ := g.records(ctx, commits, "diff-tree", "--stdin", "--no-commit-id", "--root", "--relative", "-m", "-r", "-z") // the edits then count as missing
	versions := map[string][]string{}
	for r := range slices.Chunk(records, 2) {
		if change := strings.Fields(r[0]); len(change) == 5 && len(r) == 2 { // two modes, two hashes and a letter
			if change[4] == "D" {
				change[3] = ""
			}
			versions[r[1]] = append(versions[r[1]], change[3])
		}
	}
	return versions
}

// hasRewritten follows a commit through the amends and rebases in the reflog, and reports whether HEAD contains the result.
func (g gitProgram) hasRewritten(ctx context.Context, commit string) bool {
	var previous, beforeRebase string
	for _, entry := range slices.Backward(strings.Split(g.query(ctx, "log", "--walk-reflogs", searchedCommits, "--format=%H %gs", "HEAD", "--"), "\n")) {
		head, message, _ := strings.Cut(entry, " ")
		action, _, _ := strings.Cut(message, ": ") // git does not translate it
		var replaced string
		switch {
		case strings.HasSuffix(action, "(start)"):
			beforeRebase = previous
		case strings.HasSuffix(action, "(abort)"):
			beforeRebase = ""
		case strings.HasSuffix(action, "(finish)"):
			replaced, beforeRebase = beforeRebase, ""
		case action == "commit (amend)" && beforeRebase == "":
			replaced = previous
		}
		if replaced != "" && g.contains(ctx, replaced, commit) && !g.contains(ctx, head, commit) {
			commit = head
		}
		previous = head
	}
	return g.headContains(ctx, commit)
}

// hasMerged reports whether HEAD has the changes of another checkout's branch, in one commit or in one for each of its own.
func (g gitProgram) hasMerged(ctx context.Context, other Checkout) bool {
	localBase := g.query(ctx, "merge-base", "HEAD", other.Head) // empty if the branch was never fetched
	base := cmp.Or(localBase, other.Base)
	if !commitHash.MatchString(base) || !g.headContains(ctx, base) {
		return false
	}
	merged := g.patchesOfCommits(ctx, base+"..HEAD")
	isMerged := func(patch string) bool { return slices.Contains(merged, patch) }
	if isMerged(other.Patch) && commitHash.MatchString(other.Base) && g.headContains(ctx, other.Base) {
		return true
	}
	if localBase == "" {
		return false
	}
	// The branch may have received more commits before it was merged.
	tips := strings.Fields(g.query(ctx, "for-each-ref", "--count=20", "--format=%(objectname)", "--contains", other.Head, "refs/heads", "refs/remotes"))
	for _, tip := range append(tips, other.Head) {
		if isMerged(g.patchBetween(ctx, g.query(ctx, "merge-base", "HEAD", tip), tip)) {
			return true
		}
	}
	each := g.patchesOfCommits(ctx, base+".."+other.Head)
	return len(each) > 0 && len(slices.DeleteFunc(each, isMerged)) == 0
}

// describeBranch returns the commit at which head left the default branch, and the patch ID of its changes since.
func (g gitProgram) describeBranch(ctx context.Context, head string) (base, patch string) {
	for _, branch := range []string{"origin/HEAD", "origin/main", "origin/master", "main", "master"} {
		if base = g.query(ctx, "merge-base", branch, head); base == head {
			break
		} else if base != "" {
			return base, g.patchBetween(ctx, base, head)
		}
	}
	return "", ""
}

func (g gitProgram) patchBetween(ctx context.Context, base, tip string) string {
	return cmp.Or(g.patchIDs(ctx, tip+" "+base)...)
}

func (g gitProgram) patchesOfCommits(ctx context.Context, commits string) []string {
	return g.patchIDs(ctx, g.query(ctx, "rev-list", searchedCommits, "--no-merges", commits, "--"))
}

// patchIDs identifies the changes that commits make to the directory. A line of commits has a commit, and optionally another to
// compare it with instead of its parent. After a failure the result is empty, and so matches nothing.
func (g gitProgram) patchIDs(ctx context.Context, commits string) (ids []string) {
	diffs, _ := g.run(ctx, commits+"\n", "diff-tree", "--stdin", "--relative", "--full-index", "--unified=0")
	lines, _ := g.run(ctx, diffs, "patch-id", "--stable")
	for line := range strings.Lines(lines) {
		id, _, _ := strings.Cut(line, " ")
		ids = append(ids, id)
	}
	return ids
}
