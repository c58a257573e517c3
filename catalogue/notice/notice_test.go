package notice_test

import (
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/catalogue/notice"
	"github.com/mesh-control/mesh/catalogue/notice/noticetest"
	"github.com/mesh-control/mesh/internal/git/giturl"
)

var app = noticetest.Addresses{
	Clone: "https://forge.example/team/app.git", SSH: "git@forge.example:team/app.git", HTML: "https://forge.example/team/app",
}

func mustParseWebhook(t *testing.T, d noticetest.Delivery) *notice.Notice {
	t.Helper()
	n, err := notice.Read(d.Header, d.Body)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func TestProvedByAcceptsOnlyCorrectSecret(t *testing.T) {
	t.Parallel()
	secret := notice.NewSecret()
	for name, d := range noticetest.Pushes(app, secret) {
		n := mustParseWebhook(t, d)
		if !n.Push || n.Forge != strings.Fields(strings.Replace(name, "forgejo", "gitea", 1))[0] {
			t.Errorf("%s: Read = %+v, want a push from that forge", name, n)
		}
		for _, u := range n.Repositories {
			if u.Key() != "forge.example/team/app" {
				t.Errorf("%s: repository = %s, want forge.example/team/app", name, u)
			}
		}
		if !n.Verify(secret) {
			t.Errorf("%s: correct secret was rejected", name)
		}
		for _, wrong := range []string{"", notice.NewSecret(), secret + "x", secret[:len(secret)-1], "whsec_", strings.ToLower(secret)} {
			if n.Verify(wrong) {
				t.Errorf("%s: wrong secret %q was accepted", name, wrong)
			}
		}
	}
}

func TestProvedByRejectsTamperedRequest(t *testing.T) {
	t.Parallel()
	secret := notice.NewSecret()
	for name, d := range noticetest.Pushes(app, secret) {
		if name == "gitlab token" {
			continue // unlike a signature, a token cannot detect a modified body
		}
		altered := noticetest.Delivery{Header: d.Header, Body: []byte(strings.Replace(string(d.Body), "app", "zap", 1))}
		if n, err := notice.Read(altered.Header, altered.Body); err == nil && n.Verify(secret) {
			t.Errorf("%s: altered body was accepted", name)
		}
		for header := range d.Header {
			if (!strings.Contains(header, "ignature") && !strings.HasPrefix(header, "Webhook-")) || header == "X-Gogs-Signature" {
				continue
			}
			wrong := noticetest.Delivery{Header: d.Header.Clone(), Body: d.Body}
			for _, value := range []string{"sha256=", "sha256=00", "v1,", "v1,AAAA", "v2," + d.Header.Get(header), strings.Repeat("0", 64), "\x00"} {
				wrong.Header.Set(header, value)
				if n, err := notice.Read(wrong.Header, wrong.Body); err == nil && n.Verify(secret) {
					t.Errorf("%s: altered header %s: %q was accepted", name, header, value)
				}
			}
		}
	}
}

// If a request has both a token and a signature, both must be valid.
func TestProvedByChecksTokenAndSignature(t *testing.T) {
	t.Parallel()
	secret := notice.NewSecret()
	d := noticetest.Pushes(app, secret)["gitlab both"]
	d.Header.Set("X-Gitlab-Token", notice.NewSecret())
	if mustParseWebhook(t, d).Verify(secret) {
		t.Error("valid signature with a wrong token was accepted")
	}
	d = noticetest.Pushes(app, secret)["gitlab both"]
	d.Header.Set("webhook-timestamp", "0")
	if mustParseWebhook(t, d).Verify(secret) {
		t.Error("valid token with a wrong signature was accepted")
	}
	// During key rotation, Standard Webhooks sends several signatures, of which one must match.
	d = noticetest.Pushes(app, secret)["generic standard"]
	d.Header.Set("webhook-signature", "v1a,x "+d.Header.Get("webhook-signature")+" v1,AAAA")
	if !mustParseWebhook(t, d).Verify(secret) {
		t.Error("valid signature in a list was rejected")
	}
}

func TestReadDetectsPushEvents(t *testing.T) {
	t.Parallel()
	secret := notice.NewSecret()
	if n := mustParseWebhook(t, noticetest.GitHub("ping", app, secret)); n.Push || !n.Verify(secret) {
		t.Errorf("ping = %+v, want an authenticated non-push event", n)
	}
	d := noticetest.GitLab(app, secret)
	d.Body = []byte(strings.ReplaceAll(strings.ReplaceAll(string(d.Body), `"object_kind": "push"`, `"object_kind": "issue"`),
		`"event_name": "push"`, `"event_name": "issue"`))
	if n := mustParseWebhook(t, d); n.Push {
		t.Errorf("issue event = %+v, want Push false", n)
	}
	d.Body = []byte(strings.ReplaceAll(string(d.Body), `"event_name": "issue"`, `"event_name": "tag_push"`))
	if n := mustParseWebhook(t, d); !n.Push {
		t.Errorf("system hook tag_push = %+v, want Push true", n)
	}
}

func TestReadRejectsMalformedRequests(t *testing.T) {
	t.Parallel()
	signed := http.Header{"X-Hub-Signature-256": {"sha256=00"}}
	for body, want := range map[string]error{
		"": notice.ErrMalformed, "{": notice.ErrMalformed, "[]": notice.ErrMalformed, "null": notice.ErrMalformed, `{"repository": 7}`: notice.ErrMalformed,
		`{"repository": "ext::sh -c id"}`: notice.ErrMalformed, `{"repository": {"clone_url": "https://u:canary@forge.example/x"}}`: notice.ErrMalformed,
		`{"repository": {"clone_url": {}}}`: notice.ErrMalformed, strings.Repeat("[", 20000): notice.ErrMalformed, "\xff\xfe": notice.ErrMalformed,
	} {
		if n, err := notice.Read(signed, []byte(body)); !errors.Is(err, want) || strings.Contains(err.Error(), "canary") {
			t.Errorf("Read(%.40q) = %+v, %v, want ErrMalformed without credentials", body, n, err)
		}
	}
	if _, err := notice.Read(http.Header{"Content-Type": {"application/x-www-form-urlencoded"}, "X-Hub-Signature-256": {"00"}},
		[]byte("payload=%zz")); !errors.Is(err, notice.ErrMalformed) {
		t.Errorf("invalid form: error = %v, want ErrMalformed", err)
	}
	if _, err := notice.Read(http.Header{"X-Github-Event": {"push"}, "X-Hub-Signature": {"sha1=00"}}, []byte("{")); !errors.Is(err, notice.ErrUnsigned) {
		t.Errorf("SHA-1 signature only: error = %v, want ErrUnsigned", err)
	}
}

func TestCheckSecretRejectsInvalidSecrets(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	for range 100 {
		secret := notice.NewSecret()
		if err := notice.CheckSecret(secret); err != nil || seen[secret] {
			t.Fatalf("NewSecret = %q: error = %v, duplicate = %v", secret, err, seen[secret])
		}
		seen[secret] = true
	}
	for _, secret := range []string{"", "short", strings.Repeat("x", 257), "with spaces in the middle", "with-a-newline-at-the-end\n", "café-café-café-café"} {
		if notice.CheckSecret(secret) == nil {
			t.Errorf("CheckSecret(%q) succeeded, want an error", secret)
		}
	}
}

func FuzzRead(f *testing.F) {
	for _, d := range noticetest.Pushes(app, notice.NewSecret()) {
		f.Add(d.Header.Get("Content-Type"), "sha256=00", string(d.Body))
	}
	f.Fuzz(func(t *testing.T, contentType, signature, body string) {
		n, err := notice.Read(http.Header{"Content-Type": {contentType}, "X-Hub-Signature-256": {signature}}, []byte(body))
		if err != nil {
			return
		}
		if n.Verify(notice.NewSecret()) {
			t.Error("a random secret was accepted")
		}
		for _, u := range n.Repositories {
			if again, err := giturl.Parse(u.String()); err != nil || again.Key() != u.Key() {
				t.Errorf("URL %s does not round-trip: got %s, %v", u, again, err)
			}
		}
	})
}
