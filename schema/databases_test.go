package schema

import (
	"fmt"
	"strings"
	"testing"
)

func TestCredentialDerivesOtherURLs(t *testing.T) {
	t.Parallel()
	for reference, want := range map[string]string{
		"postgresql.url":            "postgresql://u:p&w@[fd00::1]:1/shop?sslmode=disable",
		"postgresql.bare-url":       "postgresql://u:p&w@[fd00::1]:1/shop",
		"postgresql.queue.url":      "postgresql://u:p&w@[fd00::1]:1/shop__queue?sslmode=disable",
		"postgresql.queue.database": "shop__queue",
		"postgresql.queue.jdbc-url": "jdbc:postgresql://[fd00::1]:1/shop__queue?password=p%26w&sslmode=disable&user=u",
		"mysql.jdbc-url":            "jdbc:mysql://[fd00::1]:1/shop?password=p%26w&permitMysqlScheme=true&user=u",
		"redis.bare-url":            "redis://u:p&w@[fd00::1]:1",
	} {
		got, err := Expand("${provision."+reference+"}", func(r Reference) (string, error) {
			if r.SecretKey() == "" {
				t.Errorf("%s is not secret", r)
			}
			c := Credential{Host: "fd00::1", Port: 1, User: "u", Password: "p&w", Database: "shop"}
			c.URL = c.ConnectionURL(r.Name)
			return c.Field(r.Name, r.Field), nil
		})
		if err != nil || got != want {
			t.Errorf("%s = %q, %v; want %q", reference, got, err, want)
		}
	}
}

func TestDatabaseOptionsAreValidated(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ requirement, reference, want string }{
		{`"mysql", "databases": ["queue"]`, "mysql.queue.url", "<nil>"},
		{`"redis", "keyspace-events": "E$x"`, "redis.url", "<nil>"},
		{`"mysql", "databases": ["queue"]`, "mysql.cache.url", `add "cache" to "databases"`},
		{`"mysql", "databases": ["queue"]`, "mysql.queue.user", "not a valid reference"},
		{`"mysql", "databases": ["a,b"]`, "mysql.url", "up to 20 lower-case"},
		{`"mysql", "databases": ["a", "b", "c", "d", "e", "f", "g", "h", "i"]`, "mysql.url", "at most 8"},
		{`"mysql", "keyspace-events": "Ex"`, "mysql.url", "only the provision redis"},
		{`"redis", "databases": ["queue"]`, "redis.url", "only the provisions postgresql and mysql"},
		{`"redis", "keyspace-events": "x"`, "redis.url", "would send nothing"},
		{`"redis"`, "redis.jdbc-url", "have a JDBC URL"},
	} {
		_, err := ParseModule("module.json", fmt.Appendf(nil, `{"name": "shop", "requires": [{"name": %s}],
			"artifacts": {"app": {"kind": "upstream", "reference": "docker.io/library/app:1"}},
			"resources": [{"id": "app", "type": "container", "artifact": "app", "env": {"URL": "${provision.%s}"}}]}`, c.requirement, c.reference))
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s with %s: err = %v, want %s", c.requirement, c.reference, err, c.want)
		}
	}
}
