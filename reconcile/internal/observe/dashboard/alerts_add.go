package dashboard

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
)

// webhookKind is a tab of the form that adds a webhook.
type webhookKind struct {
	name, label string
	format      string // empty if a field selects it
	sends       string // unless the operator selects event types
	fields      []field
}

var eventTypesField = field{Name: "types", Label: "Event types", Folded: true, Help: "Sends only the events that match, such as release.*, node.*"}

// The URL of a chat or topic is a secret, because anyone who knows it can post there.
var webhookKinds = []webhookKind{
	{"chat", "Chat", api.WebhookSlack, "alerts", []field{
		{Name: "url", Label: "URL of an incoming webhook", Secret: true, Required: true, Help: "From Slack, Mattermost or Discord."},
		eventTypesField,
	}},
	{"ntfy", "ntfy", api.WebhookNtfy, "alerts", []field{
		{Name: "url", Label: "URL of the topic", Secret: true, Required: true, Help: "Such as https://ntfy.example.org/TOPIC."},
		{Name: "credential", Label: "Access token", Secret: true, Help: "Only for a protected topic."},
		eventTypesField,
	}},
	{"mail", "Mail", api.WebhookSMTP, "alerts", []field{
		{Name: "url", Label: "Mail server", Required: true, Help: "smtp://HOST for STARTTLS on port 587, or smtps://HOST for port 465."},
		{Name: "from", Label: "Sender", Required: true},
		{Name: "to", Label: "Recipients", Required: true, Help: "Addresses, separated by commas."},
		{Name: "credential", Label: "Password", Secret: true, Help: "Without one, Mesh does not log in."},
		{Name: "user", Label: "User name", Folded: true, Help: "The default is the sender."},
		eventTypesField,
	}},
	{"forge", "Commit statuses", "", "commit statuses", []field{
		{Name: "format", Label: "Server", Kind: fieldChoice, Choices: forgeFormats},
		{Name: "url", Label: "Web address of the repository", Required: true},
		{Name: "credential", Label: "Access token", Secret: true, Required: true, Help: "It must be allowed to write commit statuses."},
		{Name: "repository", Label: "Address that Mesh fetches from", Folded: true, Help: "Only if it has another host or path."},
	}},
	{"heartbeat", "Heartbeat", api.WebhookHeartbeat, "a request every minute", []field{
		{Name: "url", Label: "URL of an outside monitor", Secret: true, Required: true, Help: "The monitor alerts you when the requests stop."},
	}},
	{"events", "Signed events", api.WebhookStandard, "all events", []field{
		{Name: "url", Label: "URL", Required: true, Help: "It receives JSON, signed as in Standard Webhooks."},
		eventTypesField,
	}},
}

func findWebhookKind(name string) (webhookKind, error) {
	for _, kind := range webhookKinds {
		if kind.name == name || name == "" {
			return kind, nil
		}
	}
	return webhookKind{}, errNoPage
}

func addWebhookForm(r *request) (*form, error) {
	kind, err := findWebhookKind(r.Query("kind"))
	if err != nil {
		return nil, err
	}
	name := field{Name: "name", Label: "Name", Help: "Optional. Lower-case letters, digits and dashes."}
	f := &form{Title: "Add a destination", Back: backToAlerts, Fields: append(slices.Clone(kind.fields), name)}
	for _, each := range webhookKinds {
		f.Tabs = append(f.Tabs, link{Label: each.label, URL: "/alerts/add?kind=" + each.name, Current: each.name == kind.name})
	}
	return f, nil
}

func planAddWebhook(r *request) (*plan, error) {
	kind, err := findWebhookKind(r.Query("kind"))
	if err != nil {
		return nil, err
	}
	in := api.WebhookAddIn{
		ID: r.value("name"), URL: strings.TrimSpace(r.value("url")), Format: cmp.Or(kind.format, r.value("format")), Types: r.listValue("types"),
		Token: r.value("credential"), User: r.value("user"), From: r.value("from"), To: r.listValue("to"), Repository: r.value("repository"),
	}
	server, err := webhookServer(in.URL)
	if err != nil {
		r.input.Set("url", "") // it may have a password in it
		return nil, err
	}
	shown := webhookRow{api.Webhook{URL: server, To: in.To}}
	step := planStep{Title: "send " + cmp.Or(strings.Join(in.Types, ", "), kind.sends) + " to " + shown.Address()}
	p := &plan{Title: "Add a destination", Verb: "Add", Back: backToAlerts, Steps: []planStep{step}, check: rehearsal(api.WebhookAdd, in)}
	if in.Format != api.WebhookStandard { // these receivers verify no signature
		p.apply = func(r *request) (string, error) {
			out, err := call(r, api.WebhookAdd, in)
			return firstTestURL(out.Webhook), err
		}
		return p, nil
	}
	p.issue = func(r *request) (*issued, error) {
		out, err := call(r, api.WebhookAdd, in)
		if err != nil {
			return nil, err
		}
		next := link{Label: "Test the destination", URL: firstTestURL(out.Webhook)}
		return &issued{Title: "Signing secret", Use: "The receiver needs it to verify signatures.", Text: out.Secret, Next: next}, nil
	}
	return p, nil
}

// webhookServer returns the part of a webhook's URL that a plan may show.
func webhookServer(address string) (string, error) {
	parsed, err := url.Parse(address)
	switch {
	case err != nil: // it quotes the URL
		return "", invalidField("url", "this is not a valid URL; copy it again")
	case parsed.Host == "":
		return "", invalidField("url", "enter the whole URL, as SCHEME://HOST")
	case parsed.User != nil:
		return "", invalidField("url", "remove the user name and password from the URL")
	}
	return parsed.Host, nil
}

func firstTestURL(w api.Webhook) string { return "/alerts/test?saved=1&id=" + url.QueryEscape(w.ID) }
