package git

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/go-git/go-billy/v5/osfs"
	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/cache"
	"github.com/go-git/go-git/v5/plumbing/object"
	"github.com/go-git/go-git/v5/plumbing/storer"
	"github.com/go-git/go-git/v5/plumbing/transport"
	"github.com/go-git/go-git/v5/storage/filesystem"
	"github.com/go-git/go-git/v5/storage/filesystem/dotgit"

	"github.com/mesh-control/mesh/internal/git/gitref"
)

// Directory returns the git directory of the repository at dir, normally dir/.git. For a bare repository, it
// returns dir itself. For a linked work tree, it returns the directory named in the .git file.
func Directory(dir string) (string, error) {
	for _, candidate := range []string{dir, filepath.Join(dir, ".git"), linkedGitDirectory(dir)} {
		if candidate == "" {
			continue
		}
		if _, err := os.Stat(filepath.Join(candidate, "HEAD")); err != nil {
			continue
		}
		if info, err := os.Stat(filepath.Join(CommonDirectory(candidate), "objects")); err == nil && info.IsDir() {
			return candidate, nil
		}
	}
	if _, err := os.Stat(dir); errors.Is(err, os.ErrNotExist) {
		return "", Errorf(Unreachable, "%s: no such directory on the machine or in the container that reads the repository; "+
			"use an http or ssh address", dir)
	} else if err != nil {
		return "", Errorf(Unreachable, "%s: %v", dir, errors.Unwrap(err))
	}
	return "", Errorf(RepositoryNotFound, "%s is not a git repository", dir)
}

// CommonDirectory returns the directory that holds a repository's objects and branches. It differs from
// gitDirectory only in a linked work tree.
func CommonDirectory(gitDirectory string) string {
	return readPathFile(gitDirectory, filepath.Join(gitDirectory, "commondir"), "", gitDirectory)
}

func linkedGitDirectory(dir string) string {
	return readPathFile(dir, filepath.Join(dir, ".git"), "gitdir:", "")
}

// readPathFile reads a file that contains a prefix and a path, such as "gitdir: ../x", and returns the path.
// A relative path starts at dir. It returns fallback if the file is unreadable or lacks the prefix.
func readPathFile(dir, file, prefix, fallback string) string {
	data, err := os.ReadFile(file)
	if err != nil {
		return fallback
	}
	target, ok := strings.CutPrefix(strings.TrimSpace(string(data)), prefix)
	if !ok {
		return fallback
	}
	if target = strings.TrimSpace(target); !filepath.IsAbs(target) {
		target = filepath.Join(dir, target)
	}
	return target
}

// openLocalRepository opens the git repository at dir. Do not keep the result between reads: go-git caches
// the list of pack files, and "git repack" makes that list stale.
func openLocalRepository(dir string) (*filesystem.Storage, error) {
	gitDirectory, err := Directory(dir)
	if err != nil {
		return nil, err
	}
	repository := openGitDirectory(gitDirectory)
	if err := CheckFormat(dir, repository); err != nil {
		return nil, errors.Join(err, repository.Close())
	}
	return repository, nil
}

func openGitDirectory(dir string) *filesystem.Storage {
	files := osfs.New(dir, osfs.WithBoundOS())
	if common := CommonDirectory(dir); common != dir {
		files = dotgit.NewRepositoryFilesystem(files, osfs.New(common, osfs.WithBoundOS()))
	}
	return filesystem.NewStorageWithOptions(files, cache.NewObjectLRU(8*cache.MiByte),
		filesystem.Options{LargeObjectThreshold: 1 << 20, AlternatesFS: osfs.New("/", osfs.WithBoundOS())})
}

func openLocalCommit(dir, address, ref string) (*Commit, error) {
	repository, err := openLocalRepository(dir)
	if err != nil {
		return nil, err
	}
	wanted, err := resolveLocalRef(repository, address, ref)
	if err != nil {
		return nil, errors.Join(err, repository.Close())
	}
	tips, err := localBranchAndTagCommits(repository, address)
	if err != nil {
		return nil, errors.Join(err, repository.Close())
	}
	commit, err := openFetchedCommit(address, wanted, tips, repository, repository.Close)
	if err != nil {
		return nil, err
	}
	commit.HasCheapHistory = true
	return commit, nil
}

// resolveLocalRef resolves ref in a local repository, using the same rules as [resolveRef].
func resolveLocalRef(repository *filesystem.Storage, address, ref string) (resolvedRef, error) {
	if commitHashPattern.MatchString(ref) {
		return resolveLocalCommit(repository, address, ref)
	}
	name, err := expandLocalRefName(repository, address, ref)
	if err != nil {
		return resolvedRef{}, err
	}
	reference, err := storer.ResolveReference(repository, name)
	if errors.Is(err, plumbing.ErrReferenceNotFound) {
		return resolvedRef{}, missingRefError(repository, address, ref)
	}
	if err != nil {
		return resolvedRef{}, Errorf(Unreadable, "%s: read ref %s: %v", address, name, err)
	}
	if name == plumbing.HEAD {
		return resolveLocalCommit(repository, address, reference.Hash().String())
	}
	resolved := resolvedRef{Ref: name.String(), Commit: peelTags(repository, reference.Hash()).String(), want: reference.Hash()}
	if gitref.IsPattern(ref) {
		refs, err := localRefs(repository, address)
		if err != nil {
			return resolvedRef{}, err
		}
		resolved.Unordered = listUnorderedTags(refs, ref, resolved.Ref)
	}
	return resolved, nil
}

// peelTags follows annotated tags to their final target.
func peelTags(repository storer.EncodedObjectStorer, at plumbing.Hash) plumbing.Hash {
	for {
		tag, err := object.GetTag(repository, at)
		if err != nil {
			return at
		}
		at = tag.Target
	}
}

// resolveLocalCommit finds a branch or tag that points directly to commit. If several do, [compareRefNames]
// picks one. If none does, the result's Ref is empty, and [findContainingRef] can fill it in later.
func resolveLocalCommit(repository *filesystem.Storage, address, commit string) (resolvedRef, error) {
	tips, err := localBranchAndTagCommits(repository, address)
	if err != nil {
		return resolvedRef{}, err
	}
	best := resolvedRef{Commit: commit}
	for name, tip := range tips {
		if tip.String() == commit && (best.Ref == "" || compareRefNames(name, best.Ref) < 0) {
			best = resolvedRef{Ref: name, Commit: commit, want: tip}
		}
	}
	if repository.HasEncodedObject(plumbing.NewHash(commit)) != nil {
		return resolvedRef{}, unreachableCommitError(address, commit)
	}
	return best, nil
}

// expandLocalRefName returns the full name of ref. An empty ref means the branch that HEAD points to.
func expandLocalRefName(repository *filesystem.Storage, address, ref string) (plumbing.ReferenceName, error) {
	if ref != "" && ref != plumbing.HEAD.String() {
		return selectLocalRefName(repository, address, ref)
	}
	head, err := repository.Reference(plumbing.HEAD)
	if err != nil {
		return "", Errorf(Unreadable, "%s: read HEAD: %v", address, err)
	}
	if head.Type() == plumbing.SymbolicReference {
		return head.Target(), nil
	}
	return plumbing.HEAD, nil
}

func selectLocalRefName(repository *filesystem.Storage, address, ref string) (plumbing.ReferenceName, error) {
	refs := map[string]plumbing.Hash{}
	for _, name := range gitref.Candidates(ref) { // listing all refs is slower, and omits symbolic ones
		if found, _ := storer.ResolveReference(repository, plumbing.ReferenceName(name)); found != nil {
			refs[name] = found.Hash()
		}
	}
	if len(refs) == 0 {
		var err error
		if refs, err = localRefs(repository, address); err != nil {
			return "", err
		}
	}
	if len(refs) == 0 {
		return "", transport.ErrEmptyRemoteRepository
	}
	name, err := selectRefName(refs, address, ref)
	return plumbing.ReferenceName(name), err
}

// missingRefError returns EmptyRepository if the repository has no refs, and RefNotFound otherwise.
func missingRefError(repository *filesystem.Storage, address, ref string) error {
	refs, err := localRefs(repository, address)
	switch {
	case err != nil:
		return err
	case len(refs) == 0:
		return Errorf(EmptyRepository, "%s has no commit yet", address)
	case ref == "":
		return Errorf(RefNotFound, "%s: HEAD points to a branch that does not exist; specify the branch to follow", address)
	}
	return Errorf(RefNotFound, "%s has no branch or tag %q", address, ref)
}

// localBranchAndTagCommits returns the commit of every branch and tag, by ref name.
func localBranchAndTagCommits(repository *filesystem.Storage, address string) (map[string]plumbing.Hash, error) {
	refs, err := localRefs(repository, address)
	if err != nil {
		return nil, err
	}
	for name, tip := range refs {
		if !isBranchOrTag(name) {
			delete(refs, name)
			continue
		}
		refs[name] = peelTags(repository, tip)
	}
	return refs, nil
}

// localRefs returns all non-symbolic refs below refs/.
func localRefs(repository *filesystem.Storage, address string) (map[string]plumbing.Hash, error) {
	all, err := repository.IterReferences()
	if err != nil {
		return nil, Errorf(Unreadable, "%s: list refs: %v", address, err)
	}
	defer all.Close()
	refs := map[string]plumbing.Hash{}
	err = all.ForEach(func(r *plumbing.Reference) error {
		if name := r.Name().String(); r.Type() == plumbing.HashReference && strings.HasPrefix(name, "refs/") {
			refs[name] = r.Hash()
		}
		return nil
	})
	if err != nil {
		return nil, Errorf(Unreadable, "%s: list refs: %v", address, err)
	}
	return refs, nil
}
