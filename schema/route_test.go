package schema

import (
	"strings"
	"testing"
)

func TestParseModuleChecksRoutes(t *testing.T) {
	t.Parallel()
	for routes, want := range map[string]string{
		`{"host": "shop.example.org", "port": 80}, {"host": "shop.example.org", "path": "/api/", "port": 81}`: "",
		`{"host": "www.${domain}", "redirect": "https://${domain}"}`:                                          "",

		`{"host": "a.org", "port": 80}, {"host": "a.org", "path": "/", "port": 81}`: `routes[1]: a.org/ is already routed to "web"`,

		`{"port": 80, "password-id": "x"}`:                 "run mesh route protect",
		`{"host": "a.org"}`:                                `exactly one of "port"`,
		`{"host": "https://a.org", "port": 80}`:            `routes[0].host: "https://a.org" is not a valid host name`,
		`{"host": "a.org:443", "port": 80}`:                "not a valid host name",
		`{"host": "*.a.org", "port": 80}`:                  "not a valid host name",
		`{"host": "a..org", "port": 80}`:                   "not a valid host name",
		`{"host": "10.0.0.1", "port": 80}`:                 "is an IP address",
		`{"domain": "a.org", "port": 80}`:                  `did you mean "host"`,
		`{"host": "a.org", "port": 80, "path": "api"}`:     "not a valid path prefix",
		`{"host": "a.org", "port": 80, "path": "/api/*"}`:  "not a valid path prefix",
		`{"host": "a.org", "port": 80, "path": "/a/../b"}`: "not a valid path prefix",
		`{"host": "a.org", "redirect": "b.org"}`:           "not a valid redirect",
	} {
		_, err := ParseModule("module.json", []byte(`{"name": "shop", "settings": {"domain": {"type": "string"}},
			"artifacts": {"app": {"kind": "image", "dockerfile": "Dockerfile"}},
			"resources": [{"id": "web", "type": "container", "artifact": "app", "routes": [`+routes+`]}]}`))
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: err = %v, want %q", routes, err, want)
		}
	}
}
