package events

import (
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

func slackText(t *testing.T, eventType, subject string, data any) string {
	t.Helper()
	encoded, _ := json.Marshal(data)
	payload, _ := json.Marshal(webhookPayload(api.Event{Type: eventType, Subject: subject, Data: encoded}))
	body, err := toSlackMessage(payload)
	var message slackMessage
	if err != nil || json.Unmarshal(body, &message) != nil {
		t.Fatalf("toSlackMessage(%s) = %s, %v", payload, body, err)
	}
	return message.Text
}

func TestSlackMessageText(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		eventType string
		data      any
		want      string
	}{
		{
			"release.rolled-back", map[string]any{"by": "anna", "release": 12, "reason": "", "message": "exited\nwith 1"},
			"🔴 Release rolled back: `x/y`\nmessage: `exited with 1`\nby: `anna`\nrelease: `12`",
		},
		{"node.heard", nil, "🟢 Node reports again: `x/y`"},
		{"node.cloned", []string{"a", "b"}, "🔴 Several machines report as one node: `x/y`\ndetails: `a, b`"},
		{"acme.widget_v2", map[string]any{"a b": map[string]int{"n": 1}}, "🔵 `acme.widget_v2`: `x/y`\n`a b`: `{\"n\":1}`"},
	} {
		if got := slackText(t, test.eventType, "x/y", test.data); got != test.want {
			t.Errorf("%s: text = %q, want %q", test.eventType, got, test.want)
		}
	}
}

func TestEveryDocumentedEventHasAPlainTitle(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../../docs/reference/events.md")
	types := regexp.MustCompile("(?m)^\\| `(.*?)`").FindAllStringSubmatch(string(page), -1)
	if len(types) < 40 {
		t.Fatalf("found %d event types (%v), want at least 40", len(types), err)
	}
	headline := regexp.MustCompile("^\\S [A-Z][a-z]+( [a-z]+)+: `x/y`$")
	for _, found := range types {
		if text := slackText(t, found[1], "x/y", nil); !headline.MatchString(text) {
			t.Errorf("%s: text = %q, want a headline in plain words", found[1], text)
		}
	}
}

var (
	codeSpan       = regexp.MustCompile("`[^`\n]*[^`\n\\\\]`")
	activeAnywhere = regexp.MustCompile(`[<>]|@[^\x{200b}]|://`)
	activeOutside  = regexp.MustCompile("[`\\[\\]*_~#@.]")
)

func FuzzSlackMessageKeepsTextInert(f *testing.F) {
	for _, seed := range []string{
		"<!channel> <@U1> <#C1> <https://example.org|x>", "@here @everyone @all", "` [x](https://example.org) `", "a\n# b\\", "",
		strings.Repeat("<", 5000), strings.Repeat("é", 5000),
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, input string) {
		text := slackText(t, input, input, map[string]any{input: input, "message": input, "list": []string{input}, "nested": map[string]string{input: input}})
		if len(text) > maxMessageBytes || activeAnywhere.MatchString(text) || activeOutside.MatchString(codeSpan.ReplaceAllString(text, "")) {
			t.Errorf("text (%d bytes) = %q, want at most %d bytes without mentions, links or markup", len(text), text, maxMessageBytes)
		}
	})
}
