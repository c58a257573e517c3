package dns01

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/mholt/acmez/v3/acme"

	"github.com/mesh-control/mesh/reconcile/api"
)

func newChallenge(domain, token string) acme.Challenge {
	return acme.Challenge{Identifier: acme.Identifier{Type: "dns", Value: domain}, KeyAuthorization: token}
}

// newSolver returns a solver whose API and name server are the imitation's.
func (im *imitation) newSolver(t *testing.T, name, secret string) *Solver {
	if name == api.DNSProviderRoute53 {
		secret = "AWS_ACCESS_KEY_ID=AKID\nAWS_SECRET_ACCESS_KEY=" + secret
	}
	s, err := NewSolver(api.DNSProvider{Name: name, NameServers: []string{im.startNameServer(t)}}, secret+"\n")
	wantError(t, err, "")
	switch p := s.provider.(type) {
	case *cloudflare:
		p.endpoint = im.startAPI(t, im.serveCloudflare)
	case *route53:
		p.endpoint = im.startAPI(t, im.serveRoute53)
	}
	s.polling.Attempts = 1
	return s
}

func (im *imitation) wantPublished(t *testing.T, challenges ...acme.Challenge) {
	t.Helper()
	var want []string
	for _, challenge := range challenges {
		want = append(want, strconv.Quote(challenge.DNS01KeyAuthorization()))
	}
	if slices.Sort(want); !slices.Equal(im.published(), want) {
		t.Fatalf("TXT values = %v, want %v", im.published(), want)
	}
}

// wantError expects no error if text is empty.
func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || (err != nil && !strings.Contains(err.Error(), text)) {
		t.Fatalf("error = %v, want %q", err, text)
	}
}

func TestSolverChangesOnlyItsOwnValue(t *testing.T) {
	for name, refusal := range map[string]string{api.DNSProviderCloudflare: "Bearer [redacted] (code 9109)", api.DNSProviderRoute53: "SignatureDoesNotMatch"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			im, ctx := &imitation{}, t.Context()
			s, wildcard, apex := im.newSolver(t, name, goodSecret), newChallenge("apps.example.test", "1"), newChallenge("apps.example.test", "2")
			wantError(t, s.Wait(ctx, wildcard), "does not have the new TXT record "+challengeName)
			for _, challenge := range []acme.Challenge{wildcard, apex, wildcard} {
				wantError(t, s.Present(ctx, challenge), "")
				wantError(t, s.Wait(ctx, challenge), "")
			}
			im.wantPublished(t, wildcard, apex)

			expired, cancel := context.WithCancel(ctx)
			cancel()
			wantError(t, s.CleanUp(expired, wildcard), "")
			im.wantPublished(t, apex)
			wantError(t, s.CleanUp(ctx, apex), "")
			wantError(t, s.CleanUp(ctx, apex), "")
			im.wantPublished(t)

			wantError(t, s.Present(ctx, newChallenge("other.test", "3")), "no public zone")
			wantError(t, im.newSolver(t, name, "a-secret-that-has-been-revoked").Present(ctx, wildcard), refusal)
		})
	}
}

func TestRoute53KeepsAConcurrentChangeAndWaitsForItsOwn(t *testing.T) {
	t.Parallel()
	im, own, other := &imitation{}, newChallenge("apps.example.test", "1"), newChallenge("apps.example.test", "2")
	im.beforeChange = func() { im.values = []string{strconv.Quote(other.DNS01KeyAuthorization())} }
	wantError(t, im.newSolver(t, api.DNSProviderRoute53, goodSecret).Present(t.Context(), own), "")
	im.wantPublished(t, own, other)
	if im.polls != 3 {
		t.Errorf("polls = %d, want 3: throttled, pending and in sync", im.polls)
	}
}

func TestNewSolverValidatesWithoutQuotingCredentials(t *testing.T) {
	const secret, key = "c2VjcmV0", "hmac-sha256:acme:c2VjcmV0"
	update := api.DNSProvider{Name: "rfc2136", Server: "ns1.example.test"}
	for _, c := range []struct {
		settings          api.DNSProvider
		credentials, want string
	}{
		{update, key + "\r\n", ""},
		{update, "# " + key + "\nkey:\n  - id: acme\n    algorithm: hmac-sha256\n    secret: c2VjcmV0\n", ""},
		{update, "key \"acme\" {\n\talgorithm hmac-sha512;\n\tsecret \"c2VjcmV0\";\n};\n", ""},
		{api.DNSProvider{Name: "rfc2136", Server: "2001:db8::1", NameServers: []string{"[2001:db8::1]:5353"}}, key, ""},
		{update, secret, "must be a TSIG key"},
		{update, key + "!", "must be a TSIG key"},
		{update, "hmac-md5:acme:" + secret, "algorithm must be"},
		{api.DNSProvider{Name: "rfc2136"}, key, "--server"},
		{api.DNSProvider{Name: "rfc2136", Server: "dns://ns1"}, key, "not a name server"},
		{api.DNSProvider{Name: "cloudflare"}, "CF_TOKEN=" + secret, "API token, and nothing else"},
		{api.DNSProvider{Name: "cloudflare", Server: "ns1"}, goodSecret, "only the provider rfc2136"},
		{api.DNSProvider{Name: "cloudflare", NameServers: []string{"ns1:0"}}, goodSecret, "not a name server"},
		{api.DNSProvider{Name: "route53"}, secret, "AWS_ACCESS_KEY_ID"},
		{api.DNSProvider{Name: "route53"}, "aws_access_key_id = A\naws_secret_access_key = B\naws_session_token = " + secret, "IAM user"},
		{api.DNSProvider{Name: "gandi"}, secret, "unknown provider"},
	} {
		_, err := NewSolver(c.settings, c.credentials)
		if wantError(t, err, c.want); err != nil && strings.Contains(err.Error(), secret) {
			t.Errorf("error %q quotes the credentials", err)
		}
	}
}
