package clone

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"

	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/git/giturl"
)

// AddressPolicy decides where a repository's submodules and Git LFS objects may be fetched from.
type AddressPolicy interface {
	// CheckAddress returns the reason why no connection to the address may be opened, or nil. The error is a
	// [Refusal] if the rules forbid the address; any other error means that the check itself failed.
	CheckAddress(ctx context.Context, to netip.AddrPort) error
}

// Refusal is the error of an [AddressPolicy] whose rules forbid an address.
type Refusal interface {
	error
	AddressRefused()
}

// connectionCheck is the type of [git.Config.CheckConnection].
type connectionCheck func(ctx context.Context, server string, to netip.AddrPort) error

// recordTopServer allows a connection for the top-level repository, whose address an operator chose. It records the
// server, because a relative submodule follows the same redirects.
func (c *Clone) recordTopServer(_ context.Context, server string, _ netip.AddrPort) error {
	c.topServers.Store(strings.ToLower(server), true)
	return nil
}

// checkConnection applies [Request.Policy] to a connection that the repository's content asks for.
func (c *Clone) checkConnection(ctx context.Context, server string, to netip.AddrPort) error {
	_, isTopServer := c.topServers.Load(strings.ToLower(server))
	if c.request.Policy == nil || isTopServer || isGitHostOf(c.request.Repository, server) {
		return nil
	}
	err := c.request.Policy.CheckAddress(ctx, to)
	if err == nil {
		return nil
	}
	if _, refused := errors.AsType[Refusal](err); !refused {
		return git.Errorf(git.Unreachable, "from %s: check address %s: %v", server, to, err)
	}
	refusal := git.Errorf(git.Invalid, "from %s: builds may not connect to %s: %v", server, to, err)
	refusal.Remedy = "add " + server + " to the builder's setting network-allow, which also opens it to build steps, " +
		"or correct .gitmodules or .lfsconfig"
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
	return port == u.EffectivePort() || (port == "443" && (u.Scheme == giturl.SSH || u.Port == ""))
}
