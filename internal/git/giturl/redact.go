package giturl

import (
	"regexp"
	"strings"
)

var userinfo = regexp.MustCompile(`([a-zA-Z][a-zA-Z0-9+.-]*)://([^/\s"']*)@`)

// Redact removes user names and passwords from every URL in text, because either may be a token. The user of
// an ssh URL is not secret and is preserved.
func Redact(text string) string {
	return userinfo.ReplaceAllStringFunc(text, func(match string) string {
		parts := userinfo.FindStringSubmatch(match)
		if parts[1] == SSH {
			user, _, _ := strings.Cut(parts[2], ":")
			return parts[1] + "://" + user + "@"
		}
		return parts[1] + "://"
	})
}

// redactInvalidURL makes a rejected address safe to display. It drops everything between the scheme and the
// last "@", because any of it may be a secret in a malformed URL.
func redactInvalidURL(address string) string {
	address = strings.Join(strings.Fields(strings.ToValidUTF8(address, " ")), " ")
	scheme, rest, ok := strings.Cut(address, "://")
	if !ok {
		scheme, rest = "", address
	}
	if at := strings.LastIndex(rest, "@"); at >= 0 {
		rest = "…" + rest[at:]
	}
	if len(rest) > 200 {
		rest = rest[:200] + "…"
	}
	if ok {
		rest = scheme + "://" + rest
	}
	if rest == "" {
		return `""`
	}
	return rest
}
