package ingress

import (
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/ingress/control"
)

// clearance is how far the ingress that the client called has checked a request. Tunnels carry the numbers.
type clearance int

const (
	unchecked     clearance = iota // it knows of no password on the host name, perhaps because it is outdated
	screened                       // the host name has a password, but not for this path
	authenticated                  // the request had the password
)

var (
	errPasswordUnknown = errors.New("the route's password has not reached this ingress")
	errNotCleared      = fmt.Errorf("%w: the route got a password while the request waited", errNoReplica)
)

// requiredClearance returns what a request needs to reach a container through one of its routes. An open route needs
// screening if another path of the host name is protected, because the container may not tell the two apart.
func requiredClearance(r control.Route, all []control.Route) clearance {
	switch {
	case r.PasswordID != "":
		return authenticated
	case slices.ContainsFunc(all, func(other control.Route) bool { return other.Host == r.Host && other.PasswordID != "" }):
		return screened
	}
	return unchecked
}

// authenticate sets the request's clearance. If it returns false, it has responded.
func (x *exchange) authenticate() bool {
	siblings := x.snapshot.routes[x.route.Host]
	if !slices.ContainsFunc(siblings, func(r *route) bool { return r.PasswordID != "" }) {
		return true
	}
	user, password, _ := x.request.BasicAuth()
	isAccepted := func(r *route) bool { return x.snapshot.passwords[r.PasswordID].Accepts(user, password) }
	protected := protectingRoute(siblings, x.route, x.request.URL.Path)
	switch {
	case protected == nil:
		x.clearance = screened
	case isAccepted(protected):
		x.clearance = authenticated
	case x.snapshot.passwords[protected.PasswordID].Hash == "":
		x.err = errPasswordUnknown
		http.Error(x, "The ingress cannot check this route's password yet.", http.StatusServiceUnavailable)
		return false
	default:
		x.Header().Set("WWW-Authenticate", fmt.Sprintf(`Basic realm=%+q, charset="UTF-8"`, protected.Host+protected.prefix))
		http.Error(x, "This address requires a user name and password.", http.StatusUnauthorized)
		return false
	}
	// Browsers also send the password to the host's other paths, which may belong to another module.
	if x.clearance == authenticated || slices.ContainsFunc(siblings, isAccepted) {
		x.request.Header.Del("Authorization")
	}
	return true
}

// protectingRoute returns the route whose password a request needs, or nil. Applications differ in which spellings of a
// path they take for the same, so //admin, /ADMIN and /admin;x need the password of /admin although they match another route.
func protectingRoute(siblings []*route, matched *route, requested string) *route {
	segments := strings.FieldsFunc(strings.ToLower(requested), func(r rune) bool { return r == '/' || r == '\\' })
	for i := range segments {
		segments[i], _, _ = strings.Cut(segments[i], ";")
	}
	normalised := path.Clean("/"+strings.Join(segments, "/")) + "/"
	for _, r := range siblings { // longest prefix first
		if r.PasswordID != "" && (r == matched || strings.HasPrefix(normalised, strings.ToLower(r.prefix)+"/")) {
			return r
		}
	}
	return nil
}
