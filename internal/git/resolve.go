package git

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/protocol/packp"
	"github.com/go-git/go-git/v5/plumbing/protocol/packp/capability"
	"github.com/go-git/go-git/v5/plumbing/transport"

	"github.com/mesh-control/mesh/internal/git/gitref"
	"github.com/mesh-control/mesh/internal/shortlist"
)

// resolvedRef holds a commit and want, the hash to request from the server when fetching that commit.
//
// For an annotated tag, want is the hash of the tag object, because a server may refuse the commit's own
// hash. If no ref points to the commit, want is zero.
type resolvedRef struct {
	Head
	want plumbing.Hash
}

var commitHashPattern = regexp.MustCompile(`^[0-9a-f]{40}$`)

// selectRefName returns the full name that a name or a pattern stands for among the refs of a repository.
func selectRefName(refs map[string]plumbing.Hash, address, ref string) (string, error) {
	if gitref.IsPattern(ref) {
		if name := gitref.Highest(ref, slices.Collect(maps.Keys(refs))); name != "" {
			return name, nil
		}
		return "", Errorf(RefNotFound, "%s has no tag that matches %q and ends with a release's version, such as 1.2.3", address, ref)
	}
	found := slices.DeleteFunc(gitref.Candidates(ref), func(name string) bool { return refs[name].IsZero() })
	switch len(found) {
	case 0:
		return "", Errorf(RefNotFound, "%s has no branch or tag %q", address, ref)
	case 1:
		return found[0], nil
	}
	return "", Errorf(RefAmbiguous, "%s: %q can mean %s", address, ref, strings.Join(found, " or "))
}

func resolveRef(advertised *packp.AdvRefs, address, ref string) (resolvedRef, error) {
	if len(advertised.References) == 0 && advertised.Head == nil {
		return resolvedRef{}, transport.ErrEmptyRemoteRepository
	}
	switch {
	case ref == "", ref == "HEAD":
		return resolveHead(advertised, address)
	case commitHashPattern.MatchString(ref):
		return findRefForCommit(advertised, ref), nil
	}
	name, err := selectRefName(advertised.References, address, ref)
	if err != nil {
		return resolvedRef{}, err
	}
	resolved := resolveAdvertisedRefToCommit(advertised, name, advertised.References[name])
	resolved.Unordered = listUnorderedTags(advertised.References, ref, name)
	return resolved, nil
}

// listUnorderedTags returns [Head.Unordered] for a ref that stands for the given full name.
func listUnorderedTags(refs map[string]plumbing.Hash, ref, name string) string {
	if !gitref.IsPattern(ref) {
		return ""
	}
	return sanitizeMessage(shortlist.Join(gitref.Unordered(ref, name, slices.Collect(maps.Keys(refs))), ", ", 5))
}

// resolveAdvertisedRefToCommit returns the commit for a ref that the git server listed. For an annotated tag,
// that is the commit that the tag points to.
func resolveAdvertisedRefToCommit(advertised *packp.AdvRefs, name string, tip plumbing.Hash) resolvedRef {
	commit := tip
	if peeled, ok := advertised.Peeled[name]; ok {
		commit = peeled
	}
	return resolvedRef{Ref: name, Commit: commit.String(), want: tip}
}

// findRefForCommit returns a ref that points to commit. If there are several, [compareRefNames] decides.
func findRefForCommit(advertised *packp.AdvRefs, commit string) resolvedRef {
	names := make([]string, 0, len(advertised.References))
	for name, tip := range advertised.References {
		if resolveAdvertisedRefToCommit(advertised, name, tip).Commit == commit {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return resolvedRef{Commit: commit}
	}
	name := slices.MinFunc(names, compareRefNames)
	return resolveAdvertisedRefToCommit(advertised, name, advertised.References[name])
}

// compareRefNames orders refs by preference: main, master, other branches, tags, and then the rest.
func compareRefNames(a, b string) int {
	rank := func(name string) string {
		switch {
		case name == "refs/heads/main":
			return "0"
		case name == "refs/heads/master":
			return "1"
		case strings.HasPrefix(name, "refs/heads/"):
			return "2" + name
		case strings.HasPrefix(name, "refs/tags/"):
			return "3" + name
		}
		return "4" + name
	}
	return strings.Compare(rank(a), rank(b))
}

// resolveHead resolves the remote's HEAD to a branch. If HEAD is detached or the server does not name its
// branch, it looks for a ref that points to the same commit as HEAD.
func resolveHead(advertised *packp.AdvRefs, address string) (resolvedRef, error) {
	for _, symref := range advertised.Capabilities.Get(capability.SymRef) {
		name, target, _ := strings.Cut(symref, ":")
		if tip, ok := advertised.References[target]; name == "HEAD" && ok {
			return resolveAdvertisedRefToCommit(advertised, target, tip), nil
		}
	}
	if advertised.Head == nil {
		return resolvedRef{}, Errorf(RefNotFound, "%s: HEAD points to a branch that does not exist; specify the branch to follow", address)
	}
	return findRefForCommit(advertised, advertised.Head.String()), nil
}
