package events

import (
	"cmp"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestWellKnownServicesNeedNoFormat(t *testing.T) {
	const slack, discord = "https://hooks.slack.com/services/T/B/x", "https://discord.com/api/webhooks/1/x"
	for name, c := range map[string]struct {
		in               api.WebhookAddIn
		format, endpoint string
		hidden           bool
	}{
		"Slack":                {api.WebhookAddIn{URL: slack}, "slack", "", true},
		"an explicit format":   {api.WebhookAddIn{URL: slack, Format: "standard"}, "standard", "", true},
		"Discord":              {api.WebhookAddIn{URL: discord + "?thread_id=2"}, "slack", discord + "/slack?thread_id=2", true},
		"Discord with /slack":  {api.WebhookAddIn{URL: discord + "/slack"}, "slack", "", true},
		"ntfy":                 {api.WebhookAddIn{URL: "https://NTFY.sh/x"}, "ntfy", "", true},
		"Healthchecks":         {api.WebhookAddIn{URL: "https://hc-ping.com/x"}, "heartbeat", "", true},
		"a repository":         {api.WebhookAddIn{URL: "https://github.com/acme/shop", Token: "t"}, "github", "", false},
		"a pipeline's trigger": {api.WebhookAddIn{URL: "https://gitlab.com/api/v4/projects/1/trigger/pipeline"}, "standard", "", false},
		"a similar name":       {api.WebhookAddIn{URL: "https://discord.com.example.org/x"}, "standard", "", false},
	} {
		t.Run(name, func(t *testing.T) {
			to := receiver{URL: endpointOf(c.in), Format: formatOf(c.in)}
			if want := cmp.Or(c.endpoint, c.in.URL); to.Format != c.format || to.URL != want {
				t.Errorf("receiver = %s at %s, want %s at %s", to.Format, to.URL, c.format, want)
			}
			if shown := to.display(api.Webhook{}).URL; (shown != to.URL) != c.hidden {
				t.Errorf("listed URL = %s, want the path hidden: %t", shown, c.hidden)
			}
		})
	}
}
