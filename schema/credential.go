package schema

import (
	"net"
	"net/url"
	"strconv"
	"strings"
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

// Field returns one field of the credential, to expand a ${provision.NAME.FIELD} reference. field is "url", "bare-url",
// "jdbc-url", "user", "password" or "database", optionally after an extra database's name and a dot. Any other name yields "".
func (c Credential) Field(provision, field string) string {
	if extra, rest, found := strings.Cut(field, "."); found {
		field, c.Database = rest, ExtraDatabaseName(c.Database, extra)
		c.URL = c.editURL(provision, func(u *url.URL) { u.Path = "/" + c.Database })
	}
	switch field {
	case "bare-url":
		return c.editURL(provision, func(u *url.URL) {
			if u.RawQuery = ""; provision == "redis" {
				u.Path = ""
			}
		})
	case "jdbc-url":
		return c.editURL(provision, c.convertToJDBC)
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

// editURL returns "" if the credential has no valid URL.
func (c Credential) editURL(provision string, edit func(*url.URL)) string {
	u, err := url.Parse(c.ConnectionURL(provision))
	if err != nil {
		return ""
	}
	if u.Host == "" {
		return ""
	}
	edit(u)
	return u.String()
}

func (c Credential) convertToJDBC(u *url.URL) {
	query := u.Query()
	if c.User != "" {
		query.Set("user", c.User)
		query.Set("password", c.Password)
	}
	if u.Scheme == "mysql" { // MariaDB's driver needs this, and MySQL's ignores it
		query.Set("permitMysqlScheme", "true")
	}
	u.Scheme, u.User, u.RawQuery = "jdbc:"+u.Scheme, nil, query.Encode()
}
