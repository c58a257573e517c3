package ingress

import (
	"bufio"
	"maps"
	"net"
	"net/http"
	"time"
)

// exchange is the state of one request. It wraps the ResponseWriter to observe the response.
type exchange struct {
	http.ResponseWriter
	server   *Server
	request  *http.Request
	start    time.Time
	origin   origin
	snapshot *snapshot
	route    *route  // nil if none matches
	upload   *upload // nil without a request body

	pass       pass
	visitor    visitor
	private    bool   // not everyone may see the response
	anonymous  bool   // the request is a plain GET, and a sign-in module has added nothing to it
	answeredBy string // the module in whose metrics the response counts, if it is not the route's

	backend   *backend // acquired, and released when the response ends
	upstream  string   // the address or node that was tried last
	meter     *meter   // of the last attempt
	countedBy string   // the last container in whose counts the request is
	repeated  bool
	released  bool

	status int
	bytes  int64
	err    error
}

func (x *exchange) Unwrap() http.ResponseWriter { return x.ResponseWriter }

func (x *exchange) WriteHeader(status int) {
	if status >= http.StatusOK {
		x.status = status
		header := x.Header()
		x.visitor.setCookies(header)
		if x.request.ProtoMajor == 1 && (x.server.draining.Err() != nil || x.upload.unfinished()) {
			header.Set("Connection", "close")
		}
		if header["Content-Type"] == nil {
			header["Content-Type"] = nil // the key's presence stops net/http from guessing a type
		}
	}
	x.ResponseWriter.WriteHeader(status)
}

// inform passes on an informational response.
func (x *exchange) inform(status int, header http.Header) {
	removeHopByHop(header)
	maps.Copy(x.Header(), header)
	x.WriteHeader(status)
	clear(x.Header())
}

// connected and uploaded implement [attemptObserver].
func (x *exchange) connected() { x.meter.countSent() }

func (x *exchange) uploaded() {
	if x.request.Header["Upgrade"] == nil {
		x.meter.startWaiting()
	}
}

// isClientAtFault reports whether the client has left, or has failed to send its body.
func (x *exchange) isClientAtFault() bool {
	uploadFailed := x.upload != nil && (x.upload.stalled.Load() || x.upload.failed.Load())
	return uploadFailed || x.request.Context().Err() != nil
}

func (x *exchange) Write(p []byte) (int, error) {
	n, err := x.ResponseWriter.Write(p)
	x.bytes += int64(n)
	return n, err
}

// Hijack is called for a protocol upgrade. Draining does not wait for such connections, since they need never end.
func (x *exchange) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	x.status = http.StatusSwitchingProtocols
	x.release()
	return http.NewResponseController(x.ResponseWriter).Hijack()
}

func (x *exchange) release() {
	if x.released {
		return
	}
	x.released = true
	if x.backend != nil {
		x.backend.release()
	}
	x.server.requestFinished()
}

func (x *exchange) finish() {
	elapsed := time.Since(x.start)
	x.upload.finish()
	x.server.metrics.observe(x, elapsed)
	if x.server.accessLog != nil {
		x.server.accessLog.record(x, elapsed)
	}
	x.release()
}

func (x *exchange) module() string {
	if x.route == nil {
		return ""
	}
	return x.route.module
}
