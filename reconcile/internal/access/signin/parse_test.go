package signin

import (
	"encoding/json"
	"net/url"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestParseOrigin(t *testing.T) {
	for text, want := range map[string]string{
		"https://Mesh.Test:443/": "https://mesh.test",
		"https://mesh.test:8443": "https://mesh.test:8443",
		"http://localhost:8080":  "http://localhost:8080",
		"http://[::1]:80":        "http://[::1]",
		"http://mesh.test":       "",
		"http://localhost.test":  "",
		"mesh.test":              "",
		"https://":               "",
		"https://mesh.test/mesh": "",
		"https://a:b@mesh.test":  "",
		"https://mesh.test?":     "",
		"https://mesh.test;a":    "",
		"javascript:alert(1)":    "",
	} {
		if got, err := parseOrigin(text); got != want || (err == nil) != (want != "") {
			t.Errorf("parseOrigin(%q) = %q, %v, want %q", text, got, err, want)
		}
	}
}

func FuzzParseOrigin(f *testing.F) {
	f.Add("https://Mesh.Test:443/")
	f.Add("http://[::1]:8080")
	f.Fuzz(func(t *testing.T, text string) {
		origin, err := parseOrigin(text)
		if err != nil {
			return
		}
		if again, err := parseOrigin(origin); again != origin {
			t.Errorf("parseOrigin(%q) = %q, which parses as %q, %v", text, origin, again, err)
		}
	})
}

// Whatever the cookie holds, the redirect after a sign-in stays on the site.
func FuzzParseAttempt(f *testing.F) {
	for _, next := range []string{"", "/modules?q=a", "//other.test", `/\other.test`, "/\t/other.test", "https://other.test", "other.test"} {
		f.Add(attempt{"secret", next}.encode())
	}
	f.Fuzz(func(t *testing.T, value string) {
		a, _ := parseAttempt(value)
		asBrowser := strings.NewReplacer(`\`, "/", "\t", "", "\n", "", "\r", "").Replace(a.next)
		if !strings.HasPrefix(asBrowser, "/") || strings.HasPrefix(asBrowser, "//") {
			t.Errorf("next = %q, want a local path", a.next)
		}
		if u, err := url.Parse(a.next); err == nil && u.Host != "" {
			t.Errorf("next = %q leads to host %s", a.next, u.Host)
		}
	})
}

func FuzzNewIdentity(f *testing.F) {
	f.Add(`{"email":"<b>@example.com","email_verified":{},"preferred_username":"a~1","a":{"b":["x",1,"\u0000"]}}`, "a.b", "auth0|1")
	f.Fuzz(func(t *testing.T, text, claim, subject string) {
		var all claims
		if json.Unmarshal([]byte(text), &all) != nil {
			return
		}
		user, err := newIdentity(api.OIDCProvider{GroupsClaim: claim}, subject, all)
		if err == nil && (!labelPattern.MatchString(user.label) || strings.Contains(strings.Join(user.groups, ""), "\x00")) {
			t.Errorf("identity = %#v, want a plain label and groups without NUL", user)
		}
	})
}
