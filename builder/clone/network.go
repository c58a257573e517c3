package clone

import (
	"context"
	"net"
	"net/netip"
	"strings"

	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/giturl"
)

// AddressPolicy decides where a repository's submodules and Git LFS objects may be fetched from.
type AddressPolicy interface {
	// CheckAddress returns the reason why no connection to the address may be opened, or nil.
	CheckAddress(ctx context.Context, to netip.AddrPort) error
}

// checkConnection applies [Request.Policy] to a connection that the repository's content asks for.
func (c *Clone) checkConnection(ctx context.Context, server string, to netip.AddrPort) error {
	fetchingTop := c.top == nil // an operator chose that address
	if c.request.Policy == nil || fetchingTop || isGitHostOf(c.request.Repository, server) {
		return nil
	}
	err := c.request.Policy.CheckAddress(ctx, to)
	if err == nil {
		return nil
	}
	refusal := git.Errorf(git.Invalid, "from %s: builds may not connect to %s: %v", server, to, err)
	refusal.Remedy = "add " + server + " to the builder's setting network-allow, or correct .gitmodules or .lfsconfig"
	return refusal
}

// isGitHostOf reports whether server, a host:port pair, serves the repository. The host's other ports do not count,
// because the built-in git server shares its machine with the control plane. The exception is HTTPS: an SSH server
// has its Git LFS API there, and a plain HTTP server may redirect there.
func isGitHostOf(repository, server string) bool {
	u, urlErr := giturl.Parse(repository)
	host, port, err := net.SplitHostPort(server)
	if urlErr != nil || err != nil || u.Scheme == giturl.File || !strings.EqualFold(host, u.Host) {
		return false
	}
	return port == u.EffectivePort() || port == "443" && (u.Scheme == giturl.SSH || u.Port == "")
}
