package server

import (
	"io"
	"net/http"
	"time"

	"github.com/mesh-control/mesh/registry"
)

// serverIdle is the server's idle timeout for transfers. It is longer than the client's, so that the client
// detects and reports a stall first.
const serverIdle = 2 * registry.DefaultIdle

// withIdleTimeout closes connections that stall during a transfer. An overall deadline would instead
// interrupt large blobs on slow links.
func withIdleTimeout(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		control := http.NewResponseController(w)
		r.Body = &idleTimeoutBody{ReadCloser: r.Body, control: control}
		next.ServeHTTP(&idleTimeoutWriter{ResponseWriter: w, control: control}, r)
		// Clear the deadlines so that they do not affect the connection's next request.
		_ = control.SetReadDeadline(time.Time{})
		_ = control.SetWriteDeadline(time.Time{})
	})
}

type idleTimeoutBody struct {
	io.ReadCloser
	control *http.ResponseController
}

func (b *idleTimeoutBody) Read(p []byte) (int, error) {
	_ = b.control.SetReadDeadline(time.Now().Add(serverIdle))
	n, err := b.ReadCloser.Read(p)
	if err != nil { // clear the deadline: after the body ends, net/http keeps reading the connection to detect a disconnect
		_ = b.control.SetReadDeadline(time.Time{})
	}
	return n, err
}

type idleTimeoutWriter struct {
	http.ResponseWriter
	control *http.ResponseController
}

func (w *idleTimeoutWriter) Write(p []byte) (int, error) {
	_ = w.control.SetWriteDeadline(time.Now().Add(serverIdle))
	return w.ResponseWriter.Write(p)
}

// Unwrap exposes the underlying writer to [http.NewResponseController].
func (w *idleTimeoutWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
