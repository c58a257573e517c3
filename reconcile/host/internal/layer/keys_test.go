package layer

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/written"
)

func TestFindKeysSelectsStartupFilesByName(t *testing.T) {
	var generated string
	for i := range maxKeyFiles {
		generated += fmt.Sprint(" /app/build/", i)
	}
	for name, c := range map[string]struct{ paths, want string }{
		"single files":          {"/app/.secret_key /app/.env /app/SecretKey.txt /app/config.php", "/app/.env /app/.secret_key /app/SecretKey.txt"},
		"similar words":         {"/app/tokenizer.json /app/monkey /opt/keycloak/conf/a.conf /app/keyboard.map /app/.envrc", ""},
		"a certificate's key":   {"/app/saml.key /app/saml.crt /srv/ca.crt", "/app/saml.crt /app/saml.key"},
		"only certificates":     {"/app/ca.pem /app/global-bundle.pem /app/key.pub", ""},
		"the system's TLS key":  {"/etc/ssl/private/a.key /etc/ssl/certs/a.crt", ""},
		"a new directory":       {"/home/app/ /home/app/.tool/ /home/app/.tool/a/ /home/app/.tool/a/key /home/app/.tool/id", "/home/app/.tool"},
		"a directory of keys":   {"/app/secrets/session", "/app/secrets/session"},
		"generated code":        {"/app/build/ /app/build/.env" + generated, ""},
		"assets":                {"/app/static/ /app/static/keys.txt /app/static/a.css /app/key.js", ""},
		"in a temporary place":  {"/tmp/token /app/cache/key", ""},
		"within the given data": {"/app/data/key", ""},
	} {
		t.Run(name, func(t *testing.T) {
			survey := Survey{Layer: added(c.paths, ready), Startup: Startup{Ready: ready}, Served: true}
			got := strings.Join(written.Names(survey.FindKeys([]written.Path{{Path: "/app/data"}})), " ")
			if got != c.want {
				t.Errorf("keys = %q, want %q", got, c.want)
			}
		})
	}
}

func TestInheritedKeyBecomesDataOnlyIfItIsNoLongerTheStartups(t *testing.T) {
	const key = "/app/.secret_key"
	for name, c := range map[string]struct {
		change        func(*Survey)
		isKey, isData bool
	}{
		"unchanged":                   {func(*Survey) {}, true, false},
		"in a failed container":       {func(s *Survey) { s.Served = false }, true, false},
		"written by a failed one":     {func(s *Survey) { s.Served, s.Startup.Inherited = false, nil }, false, false},
		"changed while serving":       {func(s *Survey) { s.Changes[0].Modified = later }, false, true},
		"the new image has that file": {func(s *Survey) { s.Changes[0].Added = false }, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			survey := Survey{Layer: added(key, ready), Startup: Startup{Ready: ready, Inherited: []string{key}}, Served: true}
			c.change(&survey)
			if got := len(survey.FindKeys(nil)) > 0; got != c.isKey {
				t.Errorf("is a key = %t, want %t", got, c.isKey)
			}
			if got := describeData(survey) != ""; got != c.isData {
				t.Errorf("is data = %t, want %t", got, c.isData)
			}
		})
	}
}

func TestFindPossibleKeysPrefersTheNamesOfKeys(t *testing.T) {
	survey := Survey{Layer: added("/app/config.php /app/env.js /app/app.pid /app/data/key /app/.secret_key", ready), Startup: Startup{Ready: ready}}
	want := []string{"/app/.secret_key", "/app/config.php"}
	if got := written.Names(survey.FindPossibleKeys([]written.Path{{Path: "/app/data"}})); !slices.Equal(got, want) {
		t.Errorf("keys = %q, want %q", got, want)
	}
}
