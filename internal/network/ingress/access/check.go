package access

import (
	"errors"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"
)

const (
	maxHeaders    = 32
	maxHeaderName = 64
	maxPath       = 1024
)

// reservedHeaders describe the request or its connection, so a sign-in module cannot supply them.
var reservedHeaders = strings.Fields(`Host Cookie Set-Cookie Content-Length Content-Type Content-Encoding Expect
	Connection Proxy-Connection Keep-Alive Proxy-Authenticate Proxy-Authorization TE Trailer Transfer-Encoding Upgrade
	Forwarded X-Real-IP X-Forwarded-For X-Forwarded-Host X-Forwarded-Proto X-Forwarded-Port X-Forwarded-Prefix`)

// Problem is an invalid part of a condition.
type Problem struct {
	Field string // its JSON name
	Index int    // of the entry, or -1 for the whole field
	Err   error
}

func (p *Problem) Error() string {
	if p.Index < 0 {
		return fmt.Sprintf("%s: %v", p.Field, p.Err)
	}
	return fmt.Sprintf("%s, entry %d: %v", p.Field, p.Index+1, p.Err)
}

// CheckRanges returns the first problem of a list of allowed addresses, or nil.
func CheckRanges(list []string) *Problem {
	if len(list) == 0 || len(list) > MaxRanges {
		return &Problem{"from", -1, fmt.Errorf("has %d entries; list 1 to %d addresses or ranges", len(list), MaxRanges)}
	}
	for i, text := range list {
		if _, err := ParseRange(text); err != nil {
			return &Problem{"from", i, err}
		}
	}
	return nil
}

// Check returns the first problem of the path and the headers, or nil.
func (a ForwardAuth) Check() *Problem {
	if !a.hasPlainTarget() {
		return &Problem{"path", -1, fmt.Errorf("%.60q is not a plain path; write it like /oauth2/auth, or /oauth2/auth?allowed_groups=staff", a.Path)}
	}
	if len(a.Headers) > maxHeaders {
		return &Problem{"headers", -1, fmt.Errorf("has %d entries; list at most %d", len(a.Headers), maxHeaders)}
	}
	for i, name := range a.Headers {
		if err := checkHeader(name); err != nil {
			return &Problem{"headers", i, fmt.Errorf("%.70q %w", name, err)}
		}
	}
	return nil
}

func (a ForwardAuth) hasPlainTarget() bool {
	requested, _ := a.Target()
	clean := path.Clean("/" + requested)
	isClean := requested == clean || (requested == clean+"/" && clean != "/")
	needsEscaping := (&url.URL{Path: requested}).EscapedPath() != requested
	isUnsafe := func(r rune) bool { return r <= ' ' || r > '~' || r == '#' }
	return len(a.Path) <= maxPath && isClean && !needsEscaping && !strings.ContainsFunc(a.Path, isUnsafe)
}

func checkHeader(name string) error {
	isForeign := func(r rune) bool { return r > '~' || (r != '_' && r != '-' && foldHeaderByte(byte(r)) == '-') }
	if name == "" || len(name) > maxHeaderName || strings.ContainsFunc(name, isForeign) {
		return errors.New("is not a header's name; write it like X-Auth-Request-Email")
	}
	if slices.ContainsFunc(reservedHeaders, func(reserved string) bool { return SameHeader(name, reserved) }) {
		return errors.New("comes from the client or the ingress; choose a header that identifies the visitor")
	}
	return nil
}

// SameHeader reports whether an application might take two header names for the same. CGI-style servers ignore the case, and turn
// dashes, and some also other punctuation, into underscores.
func SameHeader(a, b string) bool {
	if len(a) != len(b) {
		return false
	}
	for i := range len(a) {
		if foldHeaderByte(a[i]) != foldHeaderByte(b[i]) {
			return false
		}
	}
	return true
}

func foldHeaderByte(c byte) byte {
	switch {
	case 'A' <= c && c <= 'Z':
		return c - 'A' + 'a'
	case 'a' <= c && c <= 'z', '0' <= c && c <= '9':
		return c
	}
	return '-'
}
