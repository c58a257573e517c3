package streams

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// maxRequestBytes leaves room for a command of maxCommandBytes that JSON has to escape.
const maxRequestBytes = 8 << 20

// clientPaths are those of the methods that open a stream.
var clientPaths = []string{api.TunnelExec.Path(), api.TunnelCopy.Path(), api.TunnelForward.Path(), api.TunnelSSH.Path(), api.TunnelSSHNode.Path(), api.TunnelConsole.Path(),
	api.TunnelDatabase.Path(), api.TunnelExport.Path(), api.TunnelImport.Path(), api.TunnelSandbox.Path()}

// Handler serves both ends of streams, and passes all other requests to next.
func (t *Streams) Handler(host *extension.Host, auth extension.Authenticator, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var err error
		switch path := r.URL.Path; {
		case !stream.Requested(r) || !host.Ready():
			next.ServeHTTP(w, r)
		case slices.Contains(clientPaths, path):
			err = t.serveClient(w, r, host, auth)
		case path == stream.AttachPath:
			err = t.serveHost(w, r)
		default:
			next.ServeHTTP(w, r)
		}
		if err != nil {
			host.WriteProblem(w, r, err)
		}
	})
}

// serveClient invokes the requested API method, which authorises and audits the stream, and then relays the stream. It
// returns an error only if it has not upgraded the connection.
func (t *Streams) serveClient(w http.ResponseWriter, r *http.Request, host *extension.Host, auth extension.Authenticator) error {
	caller, err := auth.Authenticate(r)
	if err != nil {
		return err
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxRequestBytes))
	if err != nil {
		return &api.Error{Code: api.CodeInvalidInput, Message: "read request body: " + err.Error()}
	}
	s, err := t.authorize(r.Context(), host, caller, r.URL.Path, body, func(ctx context.Context) (extension.Caller, error) {
		return auth.Authenticate(r.WithContext(ctx))
	})
	if err != nil {
		return err
	}
	defer t.finish(s)
	if client, err := stream.Accept(w); err != nil {
		t.recordEnd(r.Context(), s, false, stream.Traffic{}, 0, err)
	} else {
		t.relay(r.Context(), host, s, client)
	}
	return nil
}

// serveHost passes a host's connection to the stream that its ticket belongs to.
func (t *Streams) serveHost(w http.ResponseWriter, r *http.Request) error {
	s := t.redeem(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "))
	if s == nil {
		return &api.Error{Code: api.CodeUnauthenticated, Message: "the ticket is unknown or was already used, or its client has left"}
	}
	conn, err := stream.Accept(w)
	if err != nil {
		return err
	}
	select {
	case s.hostConn <- conn:
	case <-s.done:
		conn.Close()
	}
	return nil
}

// methodOf returns the "group/method" of a URL path.
func methodOf(path string) string { return strings.TrimPrefix(path, extension.DefaultBasePath+"/") }
