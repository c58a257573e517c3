// Package access defines the conditions that a route can put on requests besides a password: a list of allowed addresses, and
// forward authentication. It does no I/O.
package access

import (
	"cmp"
	"strings"
)

// Kind is a kind of protection. A route has at most one of each.
type Kind int

// The kinds, in the order of their IDs in a route.
const (
	Password Kind = iota
	From          // a list of allowed addresses
	Auth          // forward authentication
)

// IDs holds what a route requires, by [Kind].
//
// They all travel in the route's field password-id, joined by "+". Older controllers and hosts pass that field on, and an older
// ingress takes it for a password that it does not know. A new field would be refused by the former, and ignored by the latter.
type IDs [3]string

// ParseIDs parses a route's password-id. An ID of a future kind becomes part of the password's, which is then unknown and closes the route.
func ParseIDs(text string) (ids IDs) {
	for id := range strings.SplitSeq(text, "+") {
		kind := Password
		switch {
		case strings.HasPrefix(id, "from-"):
			kind = From
		case strings.HasPrefix(id, "auth-"):
			kind = Auth
		}
		if ids[kind] != "" {
			id = ids[kind] + "+" + id
		}
		ids[kind] = id
	}
	return ids
}

// Or returns ids, with those of other for the kinds that it lacks.
func (ids IDs) Or(other IDs) IDs {
	for kind := range ids {
		ids[kind] = cmp.Or(ids[kind], other[kind])
	}
	return ids
}

// HasCondition reports whether the route requires anything but a password.
func (ids IDs) HasCondition() bool { return ids[From] != "" || ids[Auth] != "" }

// Condition has either From or Auth. It never changes: other contents get another ID.
type Condition struct {
	ID   string       `json:"id"`
	From []string     `json:"from,omitempty"` // see [ParseRange]
	Auth *ForwardAuth `json:"auth,omitempty"`
}

// ForwardAuth names the route that the ingress asks about each request. It has the fields of api.RouteAuth.
type ForwardAuth struct {
	Module  string   `json:"module"`
	Host    string   `json:"host,omitempty"` // default: any of the module's host names that routes Path
	Path    string   `json:"path,omitempty"` // default "/"; it can have a query
	Headers []string `json:"headers,omitempty"`
}

// Target returns the path and the query of the request.
func (a ForwardAuth) Target() (path, query string) {
	path, query, _ = strings.Cut(a.Path, "?")
	return cmp.Or(path, "/"), query
}
