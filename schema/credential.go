package schema

import (
	"net"
	"net/url"
	"strconv"
)

// ConnectionURL returns c.URL if it is set. Otherwise it builds a URL from c's other fields, using provision
// (a service name, such as "postgres") as the scheme.
func (c Credential) ConnectionURL(provision string) string {
	if c.URL != "" || c.Host == "" {
		return c.URL
	}
	u := url.URL{Scheme: provision, Host: net.JoinHostPort(c.Host, strconv.Itoa(c.Port))}
	if c.Port == 0 {
		u.Host = u.Host[:len(u.Host)-len(":0")]
	}
	if c.User != "" {
		u.User = url.UserPassword(c.User, c.Password)
	}
	if c.Database != "" {
		u.Path = "/" + c.Database
	}
	if provision == "postgresql" && c.CA == "" {
		// A credential without a CA certificate means that the server does not use TLS, which is the postgres
		// module's default. Say so in the URL, because some clients, such as lib/pq, require TLS by default.
		u.RawQuery = "sslmode=disable"
	}
	return u.String()
}

// Field returns one field of the credential, to expand a ${provision.NAME.FIELD} reference. field is "url",
// "user", "password" or "database"; any other name yields "".
func (c Credential) Field(provision, field string) string {
	switch field {
	case "url":
		return c.ConnectionURL(provision)
	case "user":
		return c.User
	case "password":
		return c.Password
	case "database":
		return c.Database
	}
	return ""
}
