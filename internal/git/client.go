package git

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/go-git/go-git/v5/plumbing/protocol/packp"
	"github.com/go-git/go-git/v5/plumbing/protocol/packp/capability"
	"github.com/go-git/go-git/v5/plumbing/transport"
	githttp "github.com/go-git/go-git/v5/plumbing/transport/http"

	"github.com/mesh-control/mesh/internal/git/giturl"
	"github.com/mesh-control/mesh/internal/shellword"
)

// Azure DevOps refuses a client that does not request multi_ack. By default go-git hides that capability, because it
// cannot negotiate common commits with it. This client sends no "have" lines, so it never negotiates. go-git has no
// setting for this but the package variable.
func init() { transport.UnsupportedCapabilities = []capability.Capability{capability.ThinPack} }

// Config configures a [Client]. Zero fields use their defaults.
type Config struct {
	// Dir holds incoming packs and packs too large for memory. [New] removes any that a crashed process left
	// there.
	Dir string
	// SkipCleanup stops [New] from removing leftover packs in Dir. Set it if Dir is new or shared with other
	// clients.
	SkipCleanup bool
	// MemoryBytes limits the total size of the git objects that one fetch holds in memory. A fetch that
	// exceeds it stores its objects on disk instead. The default is 64 MiB.
	MemoryBytes int64
	// MaxBytes is the maximum pack size. The default is 4 GiB.
	MaxBytes int64
	// History is the number of generations of commits to fetch, for a caller that compares their trees. If it is not 0,
	// the server may omit the content of files, which [Client.ReadBlobs] then fetches.
	History int
	// IdleTimeout is how long a fetch may receive no data before it fails. The default is 2 minutes.
	IdleTimeout time.Duration
	// OnReceive, if not nil, is called with the size of each chunk of pack data.
	OnReceive func(bytes int)
	// CheckConnection, if not nil, can refuse a connection before it is opened, also one for a redirect or a Git LFS
	// link. server is the host:port of the URL or of the proxy, and to is an address that it resolves to.
	// A refusal is an [*Error] with the reason [Invalid]; any other error means that the check itself failed.
	CheckConnection func(ctx context.Context, server string, to netip.AddrPort) error
}

// Client resolves refs and fetches commits. It keeps no per-repository state and is safe for concurrent use.
type Client struct {
	config Config
	http   *http.Client
}

const packDirPrefix = "fetch-"

// New creates a Git client. Unless config.SkipCleanup is set, it removes temporary pack files left by an
// earlier process.
func New(config Config) (*Client, error) {
	if config.MemoryBytes == 0 {
		config.MemoryBytes = 64 << 20
	}
	if config.MaxBytes == 0 {
		config.MaxBytes = 4 << 30
	}
	if config.IdleTimeout == 0 {
		config.IdleTimeout = defaultIdle
	}
	if config.OnReceive == nil {
		config.OnReceive = func(int) {}
	}
	if !config.SkipCleanup {
		if err := removeStalePacks(config.Dir); err != nil {
			return nil, fmt.Errorf("remove leftover git packfiles: %w", err)
		}
	}
	return &Client{
		config: config,
		http: &http.Client{Transport: &http.Transport{
			Proxy:                 http.ProxyFromEnvironment,
			DialContext:           config.dial,
			TLSHandshakeTimeout:   15 * time.Second,
			ResponseHeaderTimeout: 2 * time.Minute,
			IdleConnTimeout:       90 * time.Second,
			MaxIdleConnsPerHost:   2,
			ForceAttemptHTTP2:     true,
		}},
	}, nil
}

// removeStalePacks removes the packs left by a crashed process.
func removeStalePacks(dir string) error {
	stale, err := filepath.Glob(filepath.Join(dir, packDirPrefix+"*"))
	if err != nil {
		return err
	}
	for _, pack := range stale {
		if err := os.RemoveAll(pack); err != nil {
			return err
		}
	}
	return nil
}

// Close closes idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Head is a resolved git ref: its full name and 40-digit commit hash. For a commit that no branch or tag
// points to, Ref is empty at first. [Client.Fetch] sets Ref to a branch or tag that contains the commit.
// [Client.FetchCommit] may leave it empty.
type Head struct {
	Ref    string
	Commit string
	// Unordered names the tags that match a pattern and may be newer than Ref, for display; see [gitref.Unordered].
	Unordered string
}

// LsRemote resolves ref in the repository at address. An empty ref means HEAD, and 40 hex digits mean a
// commit. A name without "refs/" must match exactly one ref. A pattern means the highest release tag; see [gitref.Highest].
func (c *Client) LsRemote(ctx context.Context, address, ref string, credential *Credential) (Head, error) {
	head, err := c.lsRemote(ctx, address, ref, credential)
	return head, Classify(ctx, address, credential, err)
}

func (c *Client) lsRemote(ctx context.Context, address, ref string, credential *Credential) (Head, error) {
	u, err := parseURL(address)
	if err != nil {
		return Head{}, err
	}
	if dir, ok := u.Local(); ok {
		repository, err := openLocalRepository(dir)
		if err != nil {
			return Head{}, err
		}
		defer repository.Close()
		found, err := resolveLocalRef(repository, address, ref)
		return found.Head, err
	}
	session, err := c.openSession(ctx, u, credential)
	if err != nil {
		return Head{}, err
	}
	defer session.Close()
	advertised, err := session.AdvertisedReferencesContext(ctx)
	if err != nil {
		return Head{}, err
	}
	found, err := resolveRef(advertised, address, ref)
	return found.Head, err
}

func parseURL(address string) (giturl.URL, error) {
	u, err := giturl.Parse(address)
	if urlErr, ok := errors.AsType[*giturl.Error](err); ok {
		return u, &Error{Reason: Invalid, Message: sanitizeMessage(urlErr.Address + ": " + urlErr.Problem), Remedy: urlErr.Remedy}
	}
	return u, err
}

// session is one upload-pack exchange: the server advertises its refs and then sends at most one pack.
type session interface {
	AdvertisedReferencesContext(ctx context.Context) (*packp.AdvRefs, error)
	UploadPack(ctx context.Context, request *packp.UploadPackRequest) (*packp.UploadPackResponse, error)
	Close() error
}

func (c *Client) openSession(ctx context.Context, u giturl.URL, credential *Credential) (session, error) {
	if u.Scheme == giturl.SSH {
		return c.dialSSH(ctx, u, credential, "git-upload-pack "+shellword.Quote(u.Path))
	}
	endpoint, err := transport.NewEndpoint(u.String())
	if err != nil {
		return nil, Errorf(Invalid, "%s is not a valid repository URL", u)
	}
	return githttp.NewClient(c.httpClient(credential)).NewUploadPackSession(endpoint, basicAuth(credential))
}
