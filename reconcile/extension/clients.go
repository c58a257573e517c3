package extension

import (
	"net/http"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// RefuseOldCLIs returns an authenticator that also refuses the CLI of an earlier protocol. That CLI lacks the current safe defaults.
// Queries are refused too, because it would ignore some failed changes, and report a stale result as a success.
//
// Hosts and invitations have no operator's token, so their calls are not affected.
func (h *Host) RefuseOldCLIs(auth Authenticator) Authenticator {
	return oldCLIGuard{auth: auth, version: h.config.Version}
}

type oldCLIGuard struct {
	auth    Authenticator
	version string
}

func (g oldCLIGuard) Authenticate(r *http.Request) (Caller, error) {
	caller, err := g.auth.Authenticate(r)
	if err != nil {
		return Caller{}, err
	}
	// Without the list of commands, the CLI would call a plugin's command unknown.
	describesController := r.URL.Path == api.SystemVersion.Path() || r.URL.Path == api.SystemCommands.Path()
	if describesController || !isOldCLI(r) {
		return caller, nil
	}
	return Caller{}, &api.Error{
		Code:    api.CodeUnsupported,
		Message: "this program is of an earlier release than the controller (" + g.version + "), which has refused the request",
		Remedy: "install the mesh CLI of the controller's release\n" +
			"rebuild a Go program of your own with that release, or have it send a User-Agent header",
	}
}

func isOldCLI(r *http.Request) bool {
	if number, ok := strings.CutPrefix(r.UserAgent(), api.UserAgentCLI); ok {
		protocol, err := strconv.Atoi(number)
		return err == nil && protocol < schema.Protocol
	}
	// Up to release 0.6, the CLI sends the default of net/http. It pins the controller's certificate, so it never calls an API for
	// which an ingress terminates TLS.
	return r.TLS != nil && strings.HasPrefix(r.UserAgent(), "Go-http-client/")
}
