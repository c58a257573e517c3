// Package giturl parses, normalises and compares git repository URLs.
//
// It defines the forms accepted throughout Mesh:
//
//	https://host[:port]/path       or http
//	ssh://[user@]host[:port]/path
//	user@host:path                 scp-style ssh; path is relative to the user's home
//	file:///path, /path            a local repository
//
// Two URLs identify the same repository if their [URL.Key] is equal. The key ignores the host's
// case, a default port, a ".git" suffix, a trailing slash, and whether ssh or https is used.
//
// URLs are displayed, stored and sent in plain text, so they must not contain credentials. A URL
// with a password or an HTTP user is rejected, and the error omits the credential; see [Redact].
package giturl
