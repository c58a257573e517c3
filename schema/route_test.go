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
		`{"host": "*.bücher.org", "port": 80}`:             "not a valid host name",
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

func TestParsersConvertInternationalHostNames(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{
		"Bücher.example": "xn--bcher-kva.example", "faß.example": "xn--fa-hia.example", "例え。テスト": "xn--r8jz45g.xn--zckzah",
	} {
		t.Run(name, func(t *testing.T) {
			module, err := ParseModule("module.json", []byte(`{"name": "shop", "artifacts": {"app": {"kind": "image", "dockerfile": "Dockerfile"}},
				"resources": [{"id": "web", "type": "container", "artifact": "app", "routes": [{"port": 80, "host": "`+name+`"}]}]}`))
			if err != nil {
				t.Fatal(err)
			}
			if got := module.Resources[0].Routes[0].Host; got != want {
				t.Errorf("route's host = %q, want %q", got, want)
			}
			mesh, err := ParseMesh("mesh.json", []byte(`{"schema": 1, "domains": [{"module": "shop", "host": "`+name+`"}]}`))
			if err != nil {
				t.Fatal(err)
			}
			if got := mesh.Domains[0].Host; got != want {
				t.Errorf("domain = %q, want %q", got, want)
			}
			if err := CheckHostName(name); err == nil || !strings.HasSuffix(err.Error(), want) {
				t.Errorf("CheckHostName = %v, want an error that names %s", err, want)
			}
		})
	}
}
