package giturl

import (
	"cmp"
	"fmt"
	"net/url"
	"path"
	"regexp"
	"strings"
	"unicode"
)

// Supported URL schemes.
const (
	HTTP  = "http"
	HTTPS = "https"
	SSH   = "ssh"
	File  = "file"
)

// URL is a parsed repository address.
type URL struct {
	Scheme string
	User   string // SSH user; may be empty
	Host   string // lower case; empty for a local repository
	Port   string // empty for the scheme's default port
	// Path is the repository's path on the server. It starts with "/", except in the user@host:path form.
	Path string
}

// Error describes an invalid address. It never contains the address's credentials.
type Error struct {
	Address string // redacted for display
	Problem string
	Remedy  string
}

// Error implements error.
func (e *Error) Error() string { return fmt.Sprintf("%s: %s; %s", e.Address, e.Problem, e.Remedy) }

const (
	maxBytes         = 2048
	syntaxRemedy     = "use https://host/path, ssh://user@host/path, user@host:path, or file:///path"
	credentialRemedy = "set the credential separately from the address"
)

var (
	scpLike      = regexp.MustCompile(`^([A-Za-z0-9._-]+)@([A-Za-z0-9.-]+):(.+)$`)
	defaultPorts = map[string]string{HTTP: "80", HTTPS: "443", SSH: "22"}
)

// Parse parses a repository address. Errors are of type [*Error].
func Parse(address string) (URL, error) {
	refuse := func(problem, remedy string) (URL, error) {
		return URL{}, &Error{Address: redactInvalidURL(address), Problem: problem, Remedy: remedy}
	}
	if address == "" || len(address) > maxBytes || strings.ContainsFunc(address, func(r rune) bool {
		return r == unicode.ReplacementChar || !unicode.IsPrint(r)
	}) {
		return refuse("not a valid repository address", syntaxRemedy)
	}
	if strings.HasPrefix(address, "/") {
		return URL{Scheme: File, Path: path.Clean(address)}, nil
	}
	if m := scpLike.FindStringSubmatch(address); m != nil {
		return URL{Scheme: SSH, User: m[1], Host: strings.ToLower(m[2]), Path: m[3]}, nil
	}
	if !strings.Contains(address, "://") {
		return refuse("neither a URL nor an absolute path", syntaxRemedy)
	}
	u, err := url.Parse(address)
	if err != nil {
		return refuse("not a URL", syntaxRemedy)
	}
	if _, has := u.User.Password(); has {
		return refuse("the address contains a password", credentialRemedy)
	}
	x := URL{Scheme: u.Scheme, User: u.User.Username(), Host: strings.ToLower(u.Hostname()), Port: u.Port(), Path: u.Path}
	switch {
	case u.Scheme == File && (u.Host == "" || u.Host == "localhost") && strings.HasPrefix(u.Path, "/"):
		return URL{Scheme: File, Path: path.Clean(u.Path)}, nil
	case defaultPorts[u.Scheme] == "":
		return refuse("unsupported URL scheme", syntaxRemedy)
	case u.User != nil && u.Scheme != SSH: // Azure DevOps and Bitbucket offer such addresses for cloning
		x.User = ""
		return refuse("the address contains a user or token", "use "+x.String()+", and "+credentialRemedy)
	case u.Host == "" || strings.Trim(u.Path, "/") == "":
		return refuse("an address needs a host and a path", syntaxRemedy)
	case u.RawQuery != "" || u.Fragment != "":
		return refuse("an address must not have a query or fragment", syntaxRemedy)
	}
	if x.Port == defaultPorts[x.Scheme] {
		x.Port = ""
	}
	return x, nil
}

// String returns the canonical form of the URL. Parsing it yields the same URL.
func (u URL) String() string {
	if u.Scheme == SSH && !strings.HasPrefix(u.Path, "/") {
		return u.User + "@" + u.Host + ":" + u.Path
	}
	out := url.URL{Scheme: u.Scheme, Host: u.hostPort(), Path: u.Path}
	if u.User != "" {
		out.User = url.User(u.User)
	}
	return out.String()
}

// Key identifies a repository regardless of which URL form is used to reach it. The key consists of the host,
// any non-default port, and the path without ".git". A local repository's key is its URL.
//
// The path keeps its case, so compare keys with strings.EqualFold if the git server ignores case.
func (u URL) Key() string {
	if u.Scheme == File {
		return u.String()
	}
	return u.hostPort() + "/" + strings.TrimSuffix(strings.Trim(path.Clean(u.Path), "/"), ".git")
}

func (u URL) hostPort() string {
	host := u.Host
	if strings.Contains(host, ":") {
		host = "[" + host + "]"
	}
	if u.Port != "" {
		host += ":" + u.Port
	}
	return host
}

// EffectivePort returns the URL's port, or else its scheme's default port.
func (u URL) EffectivePort() string { return cmp.Or(u.Port, defaultPorts[u.Scheme]) }

// Local returns the repository's directory and reports whether the repository is local.
func (u URL) Local() (directory string, ok bool) { return u.Path, u.Scheme == File }

// Local parses address and returns its directory if it is a local repository.
func Local(address string) (directory string, ok bool) {
	u, err := Parse(address)
	if err != nil {
		return "", false
	}
	return u.Local()
}

// Resolve parses address. If it starts with "./" or "../" it is relative to u, as in .gitmodules.
func (u URL) Resolve(address string) (URL, error) {
	if !strings.HasPrefix(address, "./") && !strings.HasPrefix(address, "../") {
		return Parse(address)
	}
	joined := u
	joined.Path = path.Join(u.Path, address)
	if joined.Path == ".." || strings.HasPrefix(joined.Path, "../") || strings.Trim(joined.Path, "/.") == "" {
		return URL{}, &Error{Address: redactInvalidURL(address), Problem: "relative path escapes " + u.String(), Remedy: "use an absolute address"}
	}
	return joined, nil
}

// SameServer reports whether two URLs have the same scheme, host and port, and so may share a credential.
func (u URL) SameServer(other URL) bool {
	return u.Scheme == other.Scheme && u.Host == other.Host && u.Port == other.Port
}
