package events

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"mime"
	"mime/quotedprintable"
	"net/mail"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

func FuzzCommitMessageStaysText(f *testing.F) {
	for _, seed := range []string{
		"fix\rBcc: x@example.org\r\n\r\n.\r\n", "=?utf-8?q?a=0D=0Ab?=", "<!channel> @here ` [x](https://example.org)", "🐛 \u202e\x00\\",
		strings.Repeat("<", 5000), strings.Repeat("é", 5000), strings.Repeat("a", 5000),
	} {
		f.Add(seed)
	}
	s := &sender{Options: webhookOptions{From: "mesh@example.org", To: []string{"ops@example.org"}}}
	f.Fuzz(func(t *testing.T, input string) {
		data, _ := json.Marshal(map[string]string{"commitSubject": "x" + input, "author": input, "message": input, "kind": input, "by": input})
		for _, kind := range []string{"build.failed", "release.failed", input} {
			event := api.Event{Type: kind, Subject: "module/shop", Data: data}
			m := newMessage(event)
			chat := m.text(quoteText)
			if len(chat) > maxMessageBytes || activeAnywhere.MatchString(chat) || activeOutside.MatchString(codeSpan.ReplaceAllString(chat, "")) {
				t.Errorf("chat message = %q, want at most %d bytes without mentions, links or markup", chat, maxMessageBytes)
			}
			content := s.composeMail(event, m)
			parsed, err := mail.ReadMessage(bytes.NewReader(content))
			if err != nil {
				t.Fatal(err)
			}
			subject, _ := new(mime.WordDecoder).DecodeHeader(parsed.Header.Get("Subject"))
			if len(parsed.Header) != 9 || !strings.HasSuffix(subject, plainText(m.commitSubject)) {
				t.Errorf("headers = %q with the subject %q, want 9 and the commit's subject", parsed.Header, subject)
			}
			for line := range strings.SplitSeq(string(content), "\r\n") {
				if len(line) > 998 || strings.ContainsFunc(line, func(r rune) bool { return r < ' ' || r > '~' }) {
					t.Errorf("mail has the line %q, want at most 998 printable ASCII characters", line)
				}
			}
			if body, _ := io.ReadAll(quotedprintable.NewReader(parsed.Body)); strings.ReplaceAll(string(body), "\r", "") != m.text(plainText)+"\n" {
				t.Errorf("body = %q, want %q", body, m.text(plainText))
			}
		}
	})
}

func TestStatusURL(t *testing.T) {
	for _, test := range []struct{ format, repository, want string }{
		{api.WebhookGitHub, "https://GitHub.com/acme/shop.git", "https://api.github.com/repos/acme/shop"},
		{api.WebhookGitLab, "https://example.org/acme/web/shop/", "https://example.org/api/v4/projects/acme%2Fweb%2Fshop"},
		{api.WebhookGitea, "https://example.org:3000/git/acme/shop", "https://example.org:3000/git/api/v1/repos/acme/shop"},
	} {
		u, _ := url.Parse(test.repository)
		if got := statusURL(test.format, u, "c"); got != test.want+"/statuses/c" {
			t.Errorf("statusURL(%s) = %s, want it under %s", test.repository, got, test.want)
		}
	}
}

func TestValidateWebhookRefusesWhatItWouldIgnore(t *testing.T) {
	const web, smtp, from = "http://127.0.0.1/a/b", "smtp://127.0.0.1", "a@example.org"
	for want, in := range map[string]api.WebhookAddIn{
		"takes no token":       {URL: web, Token: "t"},
		"takes no repository":  {URL: web, Repository: web},
		"only to mail":         {URL: web, From: from},
		"no topic":             {URL: "http://127.0.0.1/", Format: api.WebhookNtfy},
		"web address":          {URL: "http://127.0.0.1/a", Format: api.WebhookGitea, Token: "t"},
		"event types":          {URL: web, Format: api.WebhookGitLab, Types: []string{"node.*"}},
		"need a token":         {URL: web, Format: api.WebhookGitLab},
		"control character":    {URL: web, Format: api.WebhookGitLab, Token: "a\nb"},
		"invalid webhook URL":  {URL: smtp, Format: api.WebhookSlack},
		"contains credentials": {URL: "smtp://a:b@127.0.0.1"},
		"no path or query":     {URL: smtp + "?to=" + from},
		"a recipient":          {URL: smtp, From: from},
		"no password":          {URL: smtp, From: from, To: []string{from}, User: "a"},
		"invalid mail address": {URL: smtp, From: from, To: []string{from + "\r\nBcc: " + from}},
	} {
		if err := validateWebhook(in); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("validateWebhook(%+v) = %v, want %q", in, err, want)
		}
	}
}

func TestUpdateChecksReportsWhatGetsWorse(t *testing.T) {
	expiring := api.Finding{Check: "certificate.ends", Severity: extension.SeverityWarning}
	expired := api.Finding{Check: expiring.Check, Severity: extension.SeverityError}
	other, unknown := api.Finding{Check: "module.down", Event: "module.failing"}, api.Finding{Check: "extension.routing"}
	states, got := map[string]checkState{}, ""
	for run, finding := range []api.Finding{expiring, other, other, expiring, expiring, unknown, expiring,
		expired, expired, expired, expired, expired, expired, expired, other} {
		for _, event := range updateChecks(states, []api.Finding{finding}, time.Unix(0, 0).Add(time.Duration(run)*remindAfter/5)) {
			got += fmt.Sprintf("%d %s; ", run, event.Type)
		}
	}
	if want := "4 check.failing; 8 check.failing; 13 check.failing; 14 check.recovered; "; got != want {
		t.Errorf("events = %q, want %q", got, want)
	}
}

func TestUpdateChecksOverAWeek(t *testing.T) {
	for name, c := range map[string]struct {
		finding api.Finding
		alerts  int
	}{
		"a warning":                    {api.Finding{Check: "release.old", Severity: extension.SeverityWarning}, 1},
		"a plugin's warning":           {api.Finding{Check: "widgets.worn", Severity: extension.SeverityWarning}, 1},
		"an error":                     {api.Finding{Check: "firewall.engine", Severity: extension.SeverityError}, 9},
		"a check that cannot run":      {api.Finding{Check: "extension.builds", Severity: extension.SeverityError}, 9},
		"a note":                       {api.Finding{Check: "batch.waits", Severity: extension.SeverityInfo}, 0},
		"a problem with its own event": {api.Finding{Check: "jobs.failed", Severity: extension.SeverityWarning, Event: "job.failed"}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			states := map[string]checkState{}
			var alerts int
			for elapsed := time.Duration(0); elapsed < 7*24*time.Hour; elapsed += checkInterval {
				alerts += len(updateChecks(states, []api.Finding{c.finding}, time.Unix(0, 0).Add(elapsed)))
			}
			if alerts != c.alerts {
				t.Errorf("alerts = %d, want %d", alerts, c.alerts)
			}
		})
	}
}
