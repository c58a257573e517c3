package ingress

import (
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/access"
)

// clearance is how far the ingress that the client called has checked a request's password. Tunnels carry the numbers.
type clearance int

const (
	unchecked     clearance = iota // it knows of no password on the host name, perhaps because it is outdated
	screened                       // the host name has a password, but not for this path
	authenticated                  // the request had the password
)

var (
	errPasswordUnknown = errors.New("the route's password has not reached this ingress")
	errNotCleared      = fmt.Errorf("%w: the container requires a check that the request has not passed", errNoReplica)
)

func (r *route) hasPassword() bool { return r.ids[access.Password] != "" }

// authenticate sets the request's clearance. If it returns false, it has responded.
func (x *exchange) authenticate() bool {
	siblings := x.snapshot.routes[x.route.Host]
	if !slices.ContainsFunc(siblings, (*route).hasPassword) {
		return true
	}
	if protected := protectingRoute(siblings, x.route, x.request.URL.Path); protected != nil {
		return x.checkPassword(protected)
	}
	x.pass.clearance = screened
	x.hidePassword(siblings)
	return true
}

// hidePassword removes the login that browsers also send to a host's open paths, which may belong to another module. The
// application's response can show whether it was removed, so a client that is over its limit of guesses gets no such check.
func (x *exchange) hidePassword(siblings []*route) {
	user, password, hasLogin := x.request.BasicAuth()
	if !hasLogin {
		return
	}
	var attempt *guess
	for _, r := range siblings {
		required := x.snapshot.passwords[r.ids[access.Password]]
		if required.Hash == "" || required.User != user {
			continue
		}
		attempt = &guess{client: parseHop(x.origin.client), salt: required.Salt, correct: required.Accepts(user, password), onOpenPath: true}
		if attempt.correct {
			break
		}
	}
	if attempt == nil {
		return
	}
	if wait := x.server.guesses.record(*attempt); wait == 0 && attempt.correct {
		x.request.Header.Del("Authorization")
	}
}

func (x *exchange) checkPassword(protected *route) bool {
	required := x.snapshot.passwords[protected.ids[access.Password]]
	if required.Hash == "" {
		x.refuseUnchecked(ownModule, errPasswordUnknown)
		return false
	}
	user, password, hasLogin := x.request.BasicAuth()
	correct := required.Accepts(user, password)
	if hasLogin {
		if wait := x.server.guesses.record(guess{client: parseHop(x.origin.client), salt: required.Salt, correct: correct}); wait > 0 {
			x.Header().Set("Retry-After", strconv.Itoa(int(wait/time.Second)+1))
			http.Error(x, "Too many wrong passwords have come from your network address. Try again later.", http.StatusTooManyRequests)
			return false
		}
	}
	if !correct {
		x.Header().Set("WWW-Authenticate", fmt.Sprintf(`Basic realm=%+q, charset="UTF-8"`, protected.Host+protected.prefix))
		http.Error(x, "This address requires a user name and password.", http.StatusUnauthorized)
		return false
	}
	x.request.Header.Del("Authorization")
	x.pass.clearance = authenticated
	x.private = true
	return true
}

// protectingRoute returns the route whose password a request needs, or nil.
func protectingRoute(siblings []*route, matched *route, requested string) *route {
	normalised := normalisePath(requested)
	for _, r := range siblings { // longest prefix first
		if r.hasPassword() && (r == matched || strings.HasPrefix(normalised, strings.ToLower(r.prefix)+"/")) {
			return r
		}
	}
	return nil
}

// normalisePath returns a path in lower case and with a final slash. Applications differ in which spellings of a path they take for
// the same, so //admin, /ADMIN and /admin;x are protected like /admin although they match another route.
func normalisePath(requested string) string {
	segments := strings.FieldsFunc(strings.ToLower(requested), func(r rune) bool { return r == '/' || r == '\\' })
	for i := range segments {
		segments[i], _, _ = strings.Cut(segments[i], ";")
	}
	return path.Clean("/"+strings.Join(segments, "/")) + "/"
}
