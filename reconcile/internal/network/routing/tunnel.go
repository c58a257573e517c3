package routing

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"

	"github.com/mesh-control/mesh/internal/network/httpconn"
	"github.com/mesh-control/mesh/internal/network/listen"
)

// serveTunnel accepts an ingress's tunnel, and serves the HTTP/1 connection inside it until either side closes it.
func serveTunnel(w http.ResponseWriter, r *http.Request, log *slog.Logger, handler http.Handler) {
	outer, inner := net.Pipe()
	go func() { _ = listen.NewServer(log, handler).Serve(httpconn.Listener(inner, r.Context().Done())) }() // always net.ErrClosed
	relayTunnel(w, r, outer)
}

// relayTunnel accepts a tunnel and joins it to outer, until either is closed.
func relayTunnel(w http.ResponseWriter, r *http.Request, outer net.Conn) {
	defer outer.Close()
	defer context.AfterFunc(r.Context(), func() { outer.Close() })()
	go func() {
		_, _ = io.Copy(outer, r.Body)
		outer.Close()
	}()
	out := httpconn.FlushWriter{To: w}
	_, _ = out.Write(nil) // sends the headers; a failure cancels the request's context
	_, _ = io.Copy(out, outer)
}
