package catalogue

import (
	"context"
	"fmt"
	"net/url"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/pki/issuer"
	"github.com/mesh-control/mesh/internal/store"
)

// GitServer describes the built-in git server of a catalogue instance.
type GitServer struct {
	Addresses []string          // host:port
	Access    *issuer.GitAccess // nil if the server has no TLS
	Anonymous bool              // the server also serves plain HTTP, and needs no credential
}

// registerGitServer tells the other instances and the controller how to read from this instance's git server.
func (s *Service) registerGitServer(ctx context.Context) (err error) {
	if server := s.config.GitServer; server.Access == nil {
		_, err = s.pool.Exec(ctx, `DELETE FROM catalogue.git_servers WHERE address = ANY($1)`, server.Addresses)
	} else {
		_, err = s.pool.Exec(ctx, `
INSERT INTO catalogue.git_servers (address, anonymous) SELECT DISTINCT unnest($1::text[]), $2::boolean
ON CONFLICT (address) DO UPDATE SET anonymous = excluded.anonymous`, server.Addresses, server.Anonymous)
	}
	if err != nil {
		return fmt.Errorf("register this instance's git server: %w", err)
	}
	return nil
}

type rowQueryer interface {
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
}

// GitServerAddresses lists the host:port of each built-in git server that serves TLS.
func GitServerAddresses(ctx context.Context, q rowQueryer) (addresses []string, err error) {
	return store.Value[[]string](ctx, q, "list the built-in git servers", `SELECT array(SELECT address FROM catalogue.git_servers ORDER BY address)`)
}

// NeedsGitServerCredential reports whether a repository is on a built-in git server and must be read with TLS.
func NeedsGitServerCredential(ctx context.Context, q rowQueryer, repository string) (needed bool, err error) {
	u, err := url.Parse(repository)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") {
		return false, nil //nolint:nilerr // an scp-style SSH address is not a URL
	}
	return store.Value[bool](ctx, q, "look up the git server of "+repository,
		`SELECT EXISTS (SELECT FROM catalogue.git_servers WHERE address = $1 AND ($2 OR NOT anonymous))`,
		u.Host, u.Scheme == "https")
}

// gitServerTokenLifetime covers one poll, and the clock skew between two catalogues.
const gitServerTokenLifetime = 2 * time.Hour

// credentialFor returns the credential with which to poll a repository, or nil for anonymous access.
func (s *Service) credentialFor(ctx context.Context, repo repository) (*git.Credential, error) {
	if access := s.config.GitServer.Access; access != nil {
		builtIn, err := NeedsGitServerCredential(ctx, s.pool, repo.remote())
		if err != nil {
			return nil, err
		}
		if builtIn {
			return access.For(repo.remote()).Credential(time.Now().Add(gitServerTokenLifetime)), nil
		}
	}
	return s.loadCredential(ctx, repo)
}
