package protection

import (
	"slices"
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

// The prefixes of the IDs of conditions.
const (
	FromPrefix = "from-"
	AuthPrefix = "auth-"
)

// KindOf returns the kind of an ID.
func KindOf(id string) Kind {
	switch {
	case strings.HasPrefix(id, FromPrefix):
		return From
	case strings.HasPrefix(id, AuthPrefix):
		return Auth
	}
	return Password
}

// IDs holds what a route requires, by [Kind]. Package ingress/access, which composition may not link, reads and explains the format.
type IDs [3]string

// ParseIDs parses a route's password-id.
func ParseIDs(text string) (ids IDs) {
	for id := range strings.SplitSeq(text, "+") {
		ids[KindOf(id)] = id
	}
	return ids
}

// List returns the IDs that are set.
func (ids IDs) List() []string {
	return slices.DeleteFunc(ids[:], func(id string) bool { return id == "" })
}

// String returns a route's password-id.
func (ids IDs) String() string { return strings.Join(ids.List(), "+") }
