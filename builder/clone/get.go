package clone

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/git/giturl"
)

// Request specifies the commit to fetch. Directory is the build's working directory, and must exist. To read
// from a local directory instead of Repository, set both From and AllowLocal.
type Request struct {
	Repository string
	From       string
	Ref        string // short or full ref name, or a commit hash; "" is the remote's HEAD
	Directory  string
	Credential *git.Credential // nil for anonymous access
	AllowLocal bool
	Limit      int64  // maximum bytes to fetch, including submodules and Git LFS objects; 0 means [DefaultLimit]
	Log        Logger // receives the progress of Git LFS downloads; may be nil
	// Policy restricts the servers of submodules and Git LFS objects, other than Repository's own. nil allows all.
	Policy AddressPolicy
	// Generated holds files by name, which are added to the root unless that has a module.json. It may be nil, and is a
	// pointer so that Request stays comparable.
	Generated *map[string]string
}

// Logger receives lines for the build log.
type Logger interface {
	Printf(format string, args ...any)
}

// DefaultLimit is the default for [Request.Limit].
const DefaultLimit = 4 << 30

// Clone provides the files of one commit, including its submodules.
type Clone struct {
	Ref    string // full ref name, such as refs/heads/main
	Commit string
	// Generated lists the files of [Request.Generated] that were added.
	Generated []string
	// CommittedAt is the commit's timestamp.
	CommittedAt time.Time

	ctx        context.Context //nolint:containedctx // the build's context, for fetching submodules on demand
	request    Request
	fetched    int64 // total bytes, including submodules and Git LFS objects
	top        *repository
	submodules map[string]*repository // fetched submodules, by path
	topServers sync.Map               // the host:port pairs that the fetch of top dialled
	history    *history               // nil until ChangedAt needs it
}

// Get fetches the commit that the ref currently points to. Submodules are fetched on demand using ctx.
func Get(ctx context.Context, req Request) (*Clone, error) {
	if req.Limit == 0 {
		req.Limit = DefaultLimit
	}
	from := req.Repository
	if req.From != "" {
		from = req.From
	}
	if !req.AllowLocal && isLocalRepository(from) {
		return nil, fault.Refused(ReasonLocal, "use the repository's URL (https:// or ssh://), or run mesh-builder build to build a local directory",
			"repository %s is a local path, but this builder cannot access its node's files", from)
	}
	c := &Clone{ctx: ctx, request: req, submodules: map[string]*repository{}}
	commit, err := c.fetchWithinLimit(c.recordTopServer, 0, func(client *git.Client) (*git.Commit, error) {
		return client.Fetch(ctx, from, req.Ref, req.Credential)
	})
	if err != nil {
		return nil, err
	}
	c.Ref, c.Commit, c.CommittedAt = commit.Ref, commit.Commit, commit.CommittedAt
	if c.Generated, err = commit.AddGenerated(*cmp.Or(req.Generated, new(map[string]string))); err != nil {
		return nil, errors.Join(wrapGitError(err), commit.Close())
	}
	if c.top, err = newRepository(from, "", commit); err != nil {
		return nil, err
	}
	return c, nil
}

// memoryLimit is the uncompressed size up to which a repository is kept in memory, which halves the time to
// read it. Larger repositories stay on disk.
const memoryLimit = 96 << 20

// fetchWithinLimit calls fetch with a git client whose download size is limited. All fetches for this clone
// share one budget of [Request.Limit] bytes. history is [git.Config.History].
func (c *Clone) fetchWithinLimit(check connectionCheck, history int, fetch func(*git.Client) (*git.Commit, error)) (*git.Commit, error) {
	client, err := c.newClient(check, history)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	commit, err := fetch(client)
	return commit, wrapGitError(err)
}

func (c *Clone) newClient(check connectionCheck, history int) (*git.Client, error) {
	client, err := git.New(git.Config{
		Dir: c.request.Directory, SkipCleanup: true, MaxBytes: max(c.request.Limit-c.fetched, 1), MemoryBytes: memoryLimit,
		OnReceive: func(n int) { c.fetched += int64(n) }, CheckConnection: check, History: history,
	})
	if err != nil {
		return nil, fmt.Errorf("create git client: %w", err)
	}
	return client, nil
}

// isLocalRepository reports whether repository refers to a local path, even if the address is malformed.
func isLocalRepository(repository string) bool {
	_, local := giturl.Local(repository)
	return local || strings.HasPrefix(repository, "file:") || !strings.Contains(repository, ":")
}

// Close releases the fetched objects and removes their directories.
func (c *Clone) Close() error {
	err := errors.Join(c.closeHistory(c.history), c.top.commit.Close(), os.RemoveAll(c.lfsDir()))
	for _, submodule := range c.submodules {
		if closeErr := submodule.commit.Close(); err == nil {
			err = closeErr
		}
	}
	return err
}
