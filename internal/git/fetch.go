package git

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/object"
	"github.com/go-git/go-git/v5/plumbing/protocol/packp"
	"github.com/go-git/go-git/v5/plumbing/protocol/packp/capability"
	"github.com/go-git/go-git/v5/plumbing/protocol/packp/sideband"
	"github.com/go-git/go-git/v5/plumbing/storer"

	"github.com/mesh-control/mesh/internal/git/giturl"
)

// Commit is one commit with its files, readable until it is closed.
type Commit struct {
	Head
	CommittedAt time.Time
	Message     string
	Author      string        // name, without the address
	Tree        plumbing.Hash // the root tree
	Objects     storer.EncodedObjectStorer
	// HasCheapHistory is set if [Config.History] would download no old files, because the server can omit them or the
	// repository is local.
	HasCheapHistory bool
	// Merged is set by [Client.MergeInto] if the target already contains the commit.
	Merged bool
	close  func() error
}

// Close releases the commit's memory and temporary files.
func (c *Commit) Close() error { return c.close() }

// maxFetchAttempts limits retries when a ref moves between being resolved and being fetched.
const maxFetchAttempts = 3

// Fetch fetches the commit that ref currently points to. The ref may have moved since an earlier
// [Client.LsRemote], so check [Commit.Head] to see which commit was fetched. The caller must close the
// commit.
func (c *Client) Fetch(ctx context.Context, address, ref string, credential *Credential) (*Commit, error) {
	var got *Commit
	var err error
	for range maxFetchAttempts {
		if got, err = c.fetchOneCommit(ctx, address, ref, credential, false); !isWantRejected(err) || ctx.Err() != nil {
			break
		}
	}
	if isWantRejected(err) {
		err = Errorf(RefNotFound, "%s: ref %s changed on the server during every attempt to fetch it", address, ref)
	}
	return got, Classify(ctx, address, credential, err)
}

// FetchCommit fetches a commit by hash without searching for a ref that contains it, so [Head.Ref] may be
// empty. The caller must close the commit.
func (c *Client) FetchCommit(ctx context.Context, address, commit string, credential *Credential) (*Commit, error) {
	got, err := c.fetchOneCommit(ctx, address, commit, credential, true)
	if isWantRejected(err) {
		got, err = c.fetchOneCommit(ctx, address, commit, credential, false)
	}
	return got, Classify(ctx, address, credential, err)
}

// isWantRejected reports whether the git server refused to send a requested commit because no ref currently
// points to it.
func isWantRejected(err error) bool {
	return err != nil && strings.Contains(err.Error(), "not our ref")
}

// fetchOneCommit fetches the commit that ref names.
//
// byHash selects how to fetch a commit that no branch or tag points to. If true, the commit is requested by
// its hash. If false, the whole history is downloaded and searched.
func (c *Client) fetchOneCommit(ctx context.Context, address, ref string, credential *Credential, byHash bool) (*Commit, error) {
	u, err := parseURL(address)
	if err != nil {
		return nil, err
	}
	if dir, ok := u.Local(); ok {
		return openLocalCommit(dir, address, ref)
	}
	var got *Commit
	err = c.withIdleTimer(ctx, address, func(ctx context.Context, timer *idleTimer) (err error) {
		got, err = c.fetchRemote(ctx, timer, fetchRequest{u, ref, credential, byHash})
		return err
	})
	return got, err
}

// fetchRequest holds the parameters of a remote fetch.
type fetchRequest struct {
	url        giturl.URL
	ref        string
	credential *Credential
	byHash     bool
}

func (c *Client) fetchRemote(ctx context.Context, timer *idleTimer, req fetchRequest) (*Commit, error) {
	address := req.url.String()
	session, err := c.openSession(ctx, req.url, req.credential)
	if err != nil {
		return nil, err
	}
	defer session.Close()
	advertised, err := session.AdvertisedReferencesContext(ctx)
	if err != nil {
		return nil, err
	}
	wanted, err := resolveRef(advertised, address, req.ref)
	if err != nil {
		return nil, err
	}
	if req.byHash && wanted.want.IsZero() {
		wanted.want = plumbing.NewHash(wanted.Commit)
	}
	request, err := newUploadPackRequest(advertised, wanted, c.config.History)
	if err != nil {
		return nil, err
	}
	objects, remove, err := c.download(ctx, timer, session, address, request)
	if err != nil {
		return nil, err
	}
	var tips map[string]plumbing.Hash
	if !req.byHash {
		tips = advertisedTips(advertised)
	}
	commit, err := openFetchedCommit(address, wanted, tips, objects, remove)
	if err != nil {
		return nil, err
	}
	commit.HasCheapHistory = advertised.Capabilities.Supports(capability.Filter)
	return commit, nil
}

// download sends a request, stores the objects that the server returns, and closes the session.
func (c *Client) download(
	ctx context.Context, timer *idleTimer, session session, address string, request *packp.UploadPackRequest,
) (objects storer.EncodedObjectStorer, remove func() error, err error) {
	timer.reset()
	response, err := session.UploadPack(ctx, request)
	if err != nil {
		return nil, nil, err
	}
	pack := newPrefetchReader(demuxSideband(request.Capabilities, timer.withIdleTimeout(response)))
	defer pack.Close()
	defer session.Close() // must run before pack.Close, which would otherwise wait for the server
	defer response.Close()
	if objects, remove, err = c.receivePack(ctx, address, pack); err != nil {
		return nil, nil, c.classifyDiskError(address, err)
	}
	return objects, remove, nil
}

// newUploadPackRequest builds a git fetch request for the wanted commit. If the server cannot be asked for
// that commit directly, the request is for all branches and tags. history is [Config.History].
func newUploadPackRequest(advertised *packp.AdvRefs, wanted resolvedRef, history int) (*packp.UploadPackRequest, error) {
	request := packp.NewUploadPackRequestFromCapabilities(advertised.Capabilities)
	if history > 0 && advertised.Capabilities.Supports(capability.Filter) {
		request.Filter = packp.FilterBlobNone()
		if err := request.Capabilities.Set(capability.Filter); err != nil {
			return nil, err
		}
	}
	if wanted.want.IsZero() {
		for name, tip := range advertised.References {
			if isBranchOrTag(name) && !slices.Contains(request.Wants, tip) {
				request.Wants = append(request.Wants, tip)
			}
		}
		return request, nil
	}
	request.Wants = []plumbing.Hash{wanted.want}
	if !advertised.Capabilities.Supports(capability.Shallow) {
		return request, nil
	}
	request.Depth = packp.DepthCommits(max(history, 1))
	return request, request.Capabilities.Set(capability.Shallow)
}

// openFetchedCommit finds the wanted commit among the fetched git objects. If the commit was requested
// without a ref, it also searches tips for a branch or tag that contains the commit.
func openFetchedCommit(
	address string, wanted resolvedRef, tips map[string]plumbing.Hash, objects storer.EncodedObjectStorer, remove func() error,
) (*Commit, error) {
	commit, err := object.GetCommit(objects, plumbing.NewHash(wanted.Commit))
	switch {
	case err == nil && wanted.Ref == "" && tips != nil:
		wanted.Ref, err = findContainingRef(address, objects, tips, commit)
	case err != nil && wanted.Ref == "":
		err = unreachableCommitError(address, wanted.Commit)
	case errors.Is(err, plumbing.ErrObjectNotFound) && objects.HasEncodedObject(plumbing.NewHash(wanted.Commit)) == nil:
		err = Errorf(RefNotFound, "%s: %s does not name a commit", address, wanted.Ref)
	case err != nil:
		err = Errorf(Unreadable, "%s: read commit %s: %v", address, wanted.Commit, err)
	}
	if err != nil {
		return nil, errors.Join(err, remove())
	}
	return &Commit{
		Head: wanted.Head, CommittedAt: commit.Committer.When, Message: commit.Message, Author: commit.Author.Name,
		Tree: commit.TreeHash, Objects: objects, close: remove,
	}, nil
}

// findContainingRef returns the first branch or tag, in [compareRefNames] order, whose history contains
// commit.
func findContainingRef(address string, objects storer.EncodedObjectStorer, tips map[string]plumbing.Hash, commit *object.Commit) (string, error) {
	names := make([]string, 0, len(tips))
	for name := range tips {
		names = append(names, name)
	}
	slices.SortFunc(names, compareRefNames)
	for _, name := range names {
		tip, err := object.GetCommit(objects, tips[name])
		if err != nil {
			continue
		}
		if in, err := commit.IsAncestor(tip); err == nil && in {
			return name, nil
		}
	}
	return "", unreachableCommitError(address, commit.Hash.String())
}

func unreachableCommitError(address, commit string) error {
	return Errorf(RefNotFound, "%s: commit %s is not in any branch or tag", address, commit)
}

func isBranchOrTag(name string) bool {
	return strings.HasPrefix(name, "refs/heads/") || strings.HasPrefix(name, "refs/tags/")
}

// advertisedTips returns the commit of every branch and tag, by ref name.
func advertisedTips(advertised *packp.AdvRefs) map[string]plumbing.Hash {
	commits := map[string]plumbing.Hash{}
	for name, tip := range advertised.References {
		if isBranchOrTag(name) {
			commits[name] = plumbing.NewHash(resolveAdvertisedRefToCommit(advertised, name, tip).Commit)
		}
	}
	return commits
}

func demuxSideband(capabilities *capability.List, response io.Reader) io.Reader {
	switch {
	case capabilities.Supports(capability.Sideband64k):
		return sideband.NewDemuxer(sideband.Sideband64k, response)
	case capabilities.Supports(capability.Sideband):
		return sideband.NewDemuxer(sideband.Sideband, response)
	}
	return response
}
