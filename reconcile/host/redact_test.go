package host

import (
	"strings"
	"testing"
)

func TestRedact(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ secret, text, want string }{
		"value":       {"hunter22\n", "login hunter22.", "login [redacted]."},
		"short value": {"yes", "eyes", "eyes"},
		"escaped":     {`a b/"cd`, `a+b%2F%22cd a%20b%2F%22cd a b/\"cd`, "[redacted] [redacted] [redacted]"},
		"credential":  {`{"host":"db.example.org","user":"shop_n1","password":"hunter22"}`, "shop_n1:hunter22@db.example.org", "shop_n1:[redacted]@db.example.org"},
		"url":         {"amqp://u:hunter22@broker", "bad password hunter22", "bad password [redacted]"},
		"env-file":    {"MODE=production\nexport DB_PASS='hunter22' # note\n", "production hunter22", "production [redacted]"},
		"key":         {"-----BEGIN KEY-----\nAAAABBBBCCCCDDDDEEEEFF==\n-----END KEY-----", "AAAABBBBCCCCDDDDEEEEFF==", "[redacted]"},
	} {
		var r redactor
		r.addSecret("m/secret.s", []byte(c.secret))
		if got := r.redactSecrets("m/c", c.text); got != c.want {
			t.Errorf("%s: redact = %q, want %q", name, got, c.want)
		}
		if got := r.redactSecrets("other/c", c.text); got != c.text {
			t.Errorf("%s: another module's output = %q, want it unchanged", name, got)
		}
	}
}

func FuzzRedact(f *testing.F) {
	for _, seed := range []string{"hunter22", `{"key":"a"}`, `{"url":"https://example.org/hook"}`, "A=b\nTOKEN=cdefghi"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, secret string) {
		var r redactor
		r.addSecret("m/s", []byte(secret))
		if got := r.redactSecrets("m/c", secret); len(strings.TrimSpace(secret)) >= minRedacted && !strings.Contains(got, redacted) {
			t.Errorf("redact(%q) = %q", secret, got)
		}
	})
}
