package clone

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/filemode"
	"github.com/go-git/go-git/v5/plumbing/format/config"
	"github.com/go-git/go-git/v5/plumbing/object"

	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/git/giturl"
)

// Limits on the number and nesting depth of submodules.
const (
	maxSubmodules = 100
	maxNesting    = 8
)

// modulesFile is the file in which git maps submodule paths to URLs.
const modulesFile = ".gitmodules"

// repository is a fetched commit of the top-level repository or of a submodule.
type repository struct {
	address    string // URL or path that it was fetched from
	dir        string // submodule's path in the top-level repository; "" if this is the top-level repository
	nesting    int
	commit     *git.Commit
	root       *object.Tree
	submodules map[string]gitmodule // by path; nil until loaded
}

// gitmodule is an entry of .gitmodules.
type gitmodule struct {
	url string
	// isOptional is set by "update = none", with which git does not check the submodule out.
	isOptional bool
}

// Submodule describes a fetched submodule.
type Submodule struct {
	Path       string // relative to the top-level repository
	Repository string // URL with credentials redacted
	Commit     string
}

// Submodules returns the submodules fetched so far, sorted by path.
func (c *Clone) Submodules() []Submodule {
	fetched := make([]Submodule, 0, len(c.submodules))
	for _, dir := range slices.Sorted(maps.Keys(c.submodules)) {
		r := c.submodules[dir]
		fetched = append(fetched, Submodule{Path: dir, Repository: giturl.Redact(r.address), Commit: r.commit.Commit})
	}
	return fetched
}

func newRepository(address, dir string, commit *git.Commit) (*repository, error) {
	root, err := object.GetTree(commit.Objects, commit.Tree)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("read tree of commit %s: %w", commit.Commit, unreadableObjectError(err)), commit.Close())
	}
	return &repository{address: address, dir: dir, commit: commit, root: root}, nil
}

// readTree reads a tree object. dir is used only in error messages.
func (r *repository) readTree(hash plumbing.Hash, dir string) (*object.Tree, error) {
	tree, err := object.GetTree(r.commit.Objects, hash)
	if err != nil {
		return nil, fmt.Errorf("read directory %s: %w", dir, unreadableObjectError(err))
	}
	return tree, nil
}

// findGitmodule returns the entry in .gitmodules for dir, which is relative to the top-level repository.
func (r *repository) findGitmodule(dir string) (gitmodule, error) {
	if r.submodules == nil {
		if err := r.loadGitmodules(); err != nil {
			return gitmodule{}, err
		}
	}
	entry := r.submodules[strings.TrimPrefix(strings.TrimPrefix(dir, r.dir), "/")]
	if entry.url == "" {
		return entry, fault.Failed(ReasonSubmodule, "add the submodule to "+modulesFile+", or commit its files directly",
			"submodule %s is not listed in %s", dir, path.Join(r.dir, modulesFile))
	}
	return entry, nil
}

// readRootFile returns the content of a file in the repository's root, or nil if there is no such file.
func (r *repository) readRootFile(name string) ([]byte, error) {
	found, err := r.root.FindEntry(name)
	if err != nil || !found.Mode.IsFile() || found.Mode == filemode.Symlink {
		return nil, nil //nolint:nilerr // the file is optional
	}
	entry, err := treeNode{repository: r, hash: found.Hash}.archiveEntry(path.Join(r.dir, name))
	if err != nil {
		return nil, err
	}
	return readEntry(entry)
}

func (r *repository) loadGitmodules() error {
	r.submodules = map[string]gitmodule{}
	data, err := r.readRootFile(modulesFile)
	if err != nil {
		return err
	}
	modules := config.New()
	if err := config.NewDecoder(bytes.NewReader(data)).Decode(modules); err != nil {
		return fault.Failed(ReasonSubmodule, "see git config --file "+modulesFile+" --list", "parse %s: %w", path.Join(r.dir, modulesFile), err)
	}
	for _, m := range modules.Section("submodule").Subsections {
		r.submodules[path.Clean(m.Option("path"))] = gitmodule{url: m.Option("url"), isOptional: m.Option("update") == "none"}
	}
	return nil
}

// fetchSubmodule fetches and caches a submodule at the commit that its parent repository records, even if the
// submodule's branch has newer commits.
func (c *Clone) fetchSubmodule(parent *repository, dir string, link object.TreeEntry) (*repository, error) {
	if known := c.submodules[dir]; known != nil {
		return known, nil
	}
	if parent.nesting == maxNesting || len(c.submodules) == maxSubmodules {
		return nil, fault.Failed(ReasonSubmodule, "replace some submodules with ordinary files in the repository",
			"%s: repository has more than %d submodules, or they are nested more than %d deep", dir, maxSubmodules, maxNesting)
	}
	entry, err := parent.findGitmodule(dir)
	if err != nil {
		return nil, err
	}
	addresses, err := c.resolveSubmoduleURLs(parent, dir, entry.url)
	if err != nil {
		return nil, err
	}
	commit, address, err := c.fetchFromFirstReadable(addresses, link.Hash.String())
	if err != nil {
		return nil, fmt.Errorf("fetch submodule %s: %w", dir, err)
	}
	submodule, err := newRepository(address, dir, commit)
	if err != nil {
		return nil, fmt.Errorf("open submodule %s: %w", dir, err)
	}
	submodule.nesting = parent.nesting + 1
	c.submodules[dir] = submodule
	return submodule, nil
}

const remedyUnreadableSubmodule = "if the build does not need the submodule, list it in .dockerignore or set update = none in " + modulesFile +
	"; otherwise it must be public, or on the repository's server and readable with the repository's credential"

// fetchFromFirstReadable fetches a submodule's commit, and returns the address that had it.
func (c *Clone) fetchFromFirstReadable(addresses []giturl.URL, hash string) (*git.Commit, string, error) {
	var denied error
	for _, address := range addresses {
		commit, err := c.fetchWithinLimit(c.checkConnection, 0, func(client *git.Client) (*git.Commit, error) {
			return client.FetchCommit(c.ctx, address.String(), hash, c.credentialFor(address))
		})
		failure, ok := errors.AsType[*fault.Error](err)
		if !ok || !slices.Contains([]string{ReasonAuthentication, ReasonHostKey, string(git.RepositoryNotFound)}, failure.Reason) {
			return commit, address.String(), err
		}
		denied = fault.Failed(failure.Reason, remedyUnreadableSubmodule, "%w", failure.Err)
	}
	return nil, "", denied
}

// resolveSubmoduleURLs resolves a submodule's URL relative to the parent repository's URL, and checks that it is allowed. It
// returns the addresses to try, because a submodule on the server of its parent may name another transport than the credential's.
func (c *Clone) resolveSubmoduleURLs(parent *repository, dir, rawURL string) ([]giturl.URL, error) {
	parentURL, err := giturl.Parse(parent.address)
	if err != nil {
		return nil, fault.Failed(ReasonSubmodule, "", "submodule %s: parse the parent repository's URL: %w", dir, err)
	}
	address, err := parentURL.Resolve(rawURL)
	if err != nil {
		return nil, fault.Failed(ReasonSubmodule, "use an https:// or ssh:// URL for the submodule",
			"resolve URL for submodule %s: %w", dir, err)
	}
	if _, local := address.Local(); local && parentURL.Scheme != giturl.File {
		return nil, fault.Failed(ReasonSubmodule, "use a remote URL for the submodule",
			"submodule %s is a path on the builder's machine, which a remote repository may not refer to", dir)
	}
	isSSH := address.Scheme == giturl.SSH
	if address.Host != parentURL.Host || isSSH == (parentURL.Scheme == giturl.SSH) {
		return []giturl.URL{address}, nil
	}
	likeParent := parentURL
	likeParent.Path = strings.TrimPrefix(address.Path, "/")
	if strings.HasPrefix(parentURL.Path, "/") {
		likeParent.Path = "/" + likeParent.Path
	}
	if isSSH { // the job has no key
		return []giturl.URL{likeParent}, nil
	}
	return []giturl.URL{address, likeParent}, nil // a deploy key may not read a public repository
}

// credentialFor returns the job's credential if address is on the top-level repository's server, and otherwise nil.
func (c *Clone) credentialFor(address giturl.URL) *git.Credential {
	if top, err := giturl.Parse(c.top.address); err == nil && top.SameServer(address) {
		return c.request.Credential
	}
	return nil
}
