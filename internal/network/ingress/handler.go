package ingress

import (
	"errors"
	"io"
	"net/http"
	"path"
	"regexp"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"
)

// statusClientClosed is logged for a client that disconnected before the response, as in nginx.
const statusClientClosed = 499

const malformedPath = `The path must start with "/" and have no ".." segment.`

var challengePath = regexp.MustCompile(`^/\.well-known/acme-challenge/[\w-]{1,256}$`)

func (s *Server) handleRequest(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == healthPath && r.ContentLength == 0 {
		s.answerHealthCheck(w, r)
		return
	}
	s.active.Add(1)
	x := &exchange{
		ResponseWriter: w, server: s, request: r, start: time.Now(), snapshot: s.inputs.current.Load(),
		origin: originOf(r, s.config.TrustedProxies), upload: newUpload(w, r, s.config.timeouts.stall),
	}
	defer x.finish()
	r.URL.RawPath = completeEscaping(r.URL.RawPath)
	x.anonymous = isPlainGet(r) // before admit removes credentials
	host := hostName(r.Host)
	x.route = x.snapshot.routes.match(host, r.URL.Path)
	switch {
	case r.Method == http.MethodConnect:
		http.Error(x, "The ingress does not support CONNECT.", http.StatusMethodNotAllowed)
	case !fitsHTTP1(r):
		http.Error(x, "The method, host or query is malformed.", http.StatusBadRequest)
	case x.snapshot.thumbprint != "" && challengePath.MatchString(r.URL.Path):
		x.answerChallenge()
	case x.route == nil:
		http.Error(x, "No route matches this host name and path.", http.StatusNotFound)
	case r.URL.Opaque != "" || x.snapshot.routes.ambiguous(host, r.URL.Path):
		http.Error(x, malformedPath, http.StatusBadRequest)
	case x.route.Redirect != "":
		x.redirect(x.route.Redirect, x.route.StripPath)
	case !x.origin.secure && !s.config.AllowHTTP:
		x.redirect(x.httpsBase(), false)
	case x.admit():
		x.forward()
	}
}

// fitsHTTP1 makes the checks that only the HTTP/1 server makes. A space would change the request line that the backend
// reads, and a host with a letter such as U+212A would match a route in lower case but reach the backend as another name.
func fitsHTTP1(r *http.Request) bool {
	return httpguts.ValidHeaderFieldName(r.Method) && httpguts.ValidHostHeader(r.Host) && !strings.Contains(r.URL.RawQuery, " ")
}

// answerChallenge answers an ACME HTTP-01 challenge without knowing the order. The answer is valid only for the mesh's account.
func (x *exchange) answerChallenge() {
	x.Header().Set("Content-Type", "application/octet-stream")
	x.WriteHeader(http.StatusOK)
	_, _ = io.WriteString(x, path.Base(x.request.URL.Path)+"."+x.snapshot.thumbprint)
}

func (x *exchange) httpsBase() string {
	// Behind a load balancer, the listener's port is not the one that clients use.
	if port := x.server.https.port(); port != 443 && !x.origin.proxied && !hasProxyHeader(x.request) {
		return "https://" + x.route.Host + ":" + strconv.Itoa(port)
	}
	return "https://" + x.route.Host
}

func (x *exchange) redirect(base string, stripPath bool) {
	target := *x.request.URL
	if stripPath {
		stripPrefix(&target, x.route.prefix)
	}
	rest := target.RequestURI()
	if target.Path == "" {
		rest = rest[1:] // RequestURI turns an empty path into "/"
	} else {
		base = strings.TrimSuffix(base, "/")
	}
	x.Header().Set("Location", base+rest)
	x.WriteHeader(http.StatusPermanentRedirect)
}

// fail responds with an error. The cause names internal addresses, so it goes only to the access log.
func (x *exchange) fail(err error) {
	x.err = err
	switch {
	case x.status == http.StatusSwitchingProtocols: // too late for a response
	case x.upload != nil && x.upload.stalled.Load():
		http.Error(x, "Timed out waiting for the request body.", http.StatusRequestTimeout)
	case x.request.Context().Err() != nil:
		x.WriteHeader(statusClientClosed)
	case x.upload != nil && x.upload.failed.Load():
		http.Error(x, "The request body is malformed.", http.StatusBadRequest)
	case errors.Is(err, errNoReplica) && x.route.stopped:
		x.serveMaintenance()
	case errors.Is(err, errNoReplica):
		x.Header().Set("Retry-After", "1")
		http.Error(x, "The application has no healthy replica.", http.StatusServiceUnavailable)
	case isTimeout(err):
		http.Error(x, "The application did not respond in time.", http.StatusGatewayTimeout)
	default:
		http.Error(x, "The application did not send a valid response.", http.StatusBadGateway)
	}
}
