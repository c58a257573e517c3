package events

import (
	"net/url"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
)

// formatOf returns the requested format, or the default for the URL.
func formatOf(in api.WebhookAddIn) string {
	if in.Format != "" {
		return in.Format
	}
	format := formatOfService(in.URL)
	if isForge(format) && in.Token == "" { // a forge also has URLs that take events, such as a pipeline's trigger
		return api.WebhookStandard
	}
	return format
}

// formatOfService returns the format that a well-known service expects, and otherwise the standard one.
func formatOfService(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return api.WebhookStandard
	}
	switch host := strings.ToLower(u.Hostname()); {
	case strings.HasPrefix(u.Scheme, "smtp"):
		return api.WebhookSMTP
	case host == "hooks.slack.com" && strings.HasPrefix(u.Path, "/services/"), isDiscord(u):
		return api.WebhookSlack
	case host == "ntfy.sh":
		return api.WebhookNtfy
	case host == "hc-ping.com":
		return api.WebhookHeartbeat
	case host == "github.com":
		return api.WebhookGitHub
	case host == "gitlab.com":
		return api.WebhookGitLab
	case host == "codeberg.org":
		return api.WebhookGitea
	}
	return api.WebhookStandard
}

func isDiscord(u *url.URL) bool {
	host := "." + strings.ToLower(u.Hostname())
	return strings.HasSuffix(host, ".discord.com") || strings.HasSuffix(host, ".discordapp.com")
}

// endpointOf returns the URL to post to. Discord accepts Slack's format only under /slack.
func endpointOf(in api.WebhookAddIn) string {
	u, err := url.Parse(in.URL)
	if err != nil {
		return in.URL
	}
	if formatOf(in) != api.WebhookSlack || !isDiscord(u) || strings.HasSuffix(strings.TrimRight(u.Path, "/"), "/slack") {
		return in.URL
	}
	return u.JoinPath("slack").String()
}

// hasSecretPath reports whether anyone who knows the URL of such a receiver can post to it.
func hasSecretPath(format string) bool {
	return format == api.WebhookSlack || format == api.WebhookNtfy || format == api.WebhookHeartbeat
}
