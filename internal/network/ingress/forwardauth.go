package ingress

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"

	"github.com/mesh-control/mesh/internal/network/ingress/access"
)

var errNoSignInRoute = errors.New("it has no deployed route for the path")

// omittedFromCheck lists the client's headers that a sign-in module does not get. They describe a body or a protocol that the check
// lacks, would change its status, or name another request, as they do behind nginx.
var omittedFromCheck = []string{
	"Connection", "Upgrade", "Content-Length", "Content-Type", "Content-Encoding", "Range",
	"If-Range", "If-Match", "If-None-Match", "If-Modified-Since", "If-Unmodified-Since",
	"X-Original-Url", "X-Original-Uri", "X-Original-Method",
}

// findSignInRoutes returns, by ID, the route that each forward authentication asks. It omits those whose module has none. The
// controller makes sure that all candidates lead to the same port of one container.
func (all routes) findSignInRoutes(known conditions) map[string]*route {
	if len(known.auths) == 0 {
		return nil
	}
	found := map[string]*route{}
	hosts := slices.Sorted(maps.Keys(all))
	for id, auth := range known.auths {
		path, _ := auth.Target()
		for _, host := range hosts {
			r := all.match(host, path)
			if r != nil && r.module == auth.Module && r.Port != 0 && (auth.Host == "" || auth.Host == host) {
				found[id] = r
				break
			}
		}
	}
	return found
}

// checkSignIn removes the headers that only a sign-in module may set, and asks those that the path requires.
func (x *exchange) checkSignIn() bool {
	screen := x.route.screen
	if screen.unknown {
		x.refuseUnchecked(ownModule, errConditionUnknown)
		return false
	}
	authorization := x.request.Header["Authorization"]
	screen.removeHidden(x.request.Header)
	screen.removeHidden(x.request.Trailer)
	x.pass.screened = screen.auths
	for _, id := range screen.guards.required(access.Auth, x.route.ids, x.pass.path) {
		if id == "" {
			continue
		}
		if climbs(x.pass.path) { // the module may exempt /public/, and the application resolve /public/../admin
			http.Error(x, malformedPath, http.StatusBadRequest)
			return false
		}
		if !x.askSignIn(id, x.checkHeaders(authorization)) {
			return false
		}
		x.pass.signedIn = append(x.pass.signedIn, id)
		x.private = true
	}
	return true
}

// checkHeaders returns the headers that describe the client's request to a sign-in module, as Traefik and Caddy do. The module gets
// the client's Authorization even if it replaces that header.
func (x *exchange) checkHeaders(authorization []string) http.Header {
	header := requestHeaders(x.request, x.origin, x.server.config.TrustedHeaders)
	for _, name := range omittedFromCheck {
		delete(header, name)
	}
	if authorization != nil {
		header["Authorization"] = authorization
	}
	header["X-Forwarded-Method"] = []string{x.request.Method}
	header["X-Forwarded-Uri"] = []string{x.request.URL.RequestURI()}
	return header
}

// askSignIn reports whether a sign-in module allows the request. If not, it has responded.
func (x *exchange) askSignIn(id string, header http.Header) bool {
	auth, target := x.snapshot.conditions.auths[id], x.snapshot.signInRoutes[id]
	ctx, cancel := context.WithTimeout(x.request.Context(), x.server.config.timeouts.signIn)
	defer cancel()
	if target == nil {
		x.failSignIn(auth, errNoSignInRoute)
		return false
	}
	check := x.newCheck(ctx, auth, target)
	response, err := check.roundTrip(header)
	if err != nil {
		x.failSignIn(auth, err)
		return false
	}
	if check.backend != nil {
		defer check.backend.release()
	}
	defer response.Body.Close()
	switch {
	case response.StatusCode < http.StatusOK:
		x.failSignIn(auth, errUnrequestedSwitch)
		return false
	case response.StatusCode >= http.StatusMultipleChoices:
		x.answeredBy = auth.Module
		x.upstream = check.upstream
		x.meter = check.meter
		x.respond(response)
		return false
	}
	_, _ = io.CopyN(io.Discard, response.Body, maxBufferedBody) // so that the connection can be reused
	x.visitor.add(response.Header, auth.Headers)
	if len(x.visitor.headers) > 0 {
		x.anonymous = false
	}
	return true
}

// newCheck returns a request to a sign-in module, which then finds a replica like any other. It has no password or sign-in, so a
// route that requires one refuses it.
func (x *exchange) newCheck(ctx context.Context, auth access.ForwardAuth, target *route) *exchange {
	path, query := auth.Target()
	request := http.Request{Method: http.MethodGet, Host: target.Host, URL: &url.URL{Path: path, RawQuery: query}}
	return &exchange{
		ResponseWriter: discardWriter{}, server: x.server, request: request.WithContext(ctx), snapshot: x.snapshot, route: target,
		pass: pass{clearance: screened, module: auth.Module, path: path, client: x.pass.client, screened: target.screen.authIDs()},
	}
}

func (s *screen) authIDs() []string {
	if s == nil {
		return nil
	}
	return s.auths
}

func (x *exchange) failSignIn(auth access.ForwardAuth, err error) {
	if x.request.Context().Err() != nil {
		x.fail(err)
		return
	}
	x.refuseUnchecked(auth.Module, fmt.Errorf("ask the sign-in module %s: %w", auth.Module, err))
}

// visitor holds what the sign-in modules have returned with their consent.
type visitor struct {
	headers http.Header // for the application
	cookies []string    // for the client, such as a refreshed session
}

func (v *visitor) add(response http.Header, chosen []string) {
	v.cookies = append(v.cookies, response["Set-Cookie"]...)
	if v.headers == nil {
		v.headers = make(http.Header, len(chosen))
	}
	for _, name := range chosen {
		name = http.CanonicalHeaderKey(name)
		if values := response[name]; values != nil {
			v.headers[name] = values
		}
	}
}

func (v *visitor) setCookies(response http.Header) {
	if len(v.cookies) > 0 {
		response["Set-Cookie"] = slices.Concat(v.cookies, response["Set-Cookie"])
	}
}

// discardWriter drops a sign-in module's informational responses.
type discardWriter struct{}

func (discardWriter) Header() http.Header         { return http.Header{} }
func (discardWriter) Write(p []byte) (int, error) { return len(p), nil }
func (discardWriter) WriteHeader(int)             {}
