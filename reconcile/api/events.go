package api

import (
	"encoding/json"
	"time"
)

// EventListIn requests a page of events.
type EventListIn struct {
	Cursor string   `json:"cursor,omitempty"` // return the events after this [EventListOut.Cursor]; empty selects the newest
	Types  []string `json:"types,omitempty"`  // patterns whose last segment may be *, such as node.*; empty matches all
	Limit  int      `json:"limit,omitempty"`  // default 100, at most 500
	Wait   int      `json:"wait,omitempty"`   // seconds to wait for the first event, at most 10
	// Before requests the events that precede an earlier page; see [EventListOut.Older]. It excludes Cursor.
	Before  string `json:"before,omitempty"`
	Subject string `json:"subject,omitempty"` // only events with this [Event.Subject]
	Module  string `json:"module,omitempty"`  // only events about this module, its builds, releases and jobs; excludes Subject
}

// EventListOut lists events in order.
type EventListOut struct {
	Events []Event `json:"events"`
	Cursor string  `json:"cursor"` // pass it in the next request to get later events
	// Older is the value of [EventListIn.Before] for the preceding page. It is empty if there are no older
	// events, or if the request had a cursor.
	Older string `json:"older,omitempty"`
}

// Event records a change in the mesh. Its ID is the same in listings and webhook deliveries.
type Event struct {
	ID      string          `json:"id"`
	Type    string          `json:"type"` // listed in docs/reference/events.md
	At      time.Time       `json:"at"`   // when the event was recorded
	Tenant  string          `json:"tenant,omitempty"`
	Subject string          `json:"subject"` // the object of the event, such as module/shop
	Data    json.RawMessage `json:"data"`    // format depends on Type
}

// Webhook is a URL that events are posted to.
type Webhook struct {
	ID      string    `json:"id"`
	URL     string    `json:"url"`              // for a chat, a topic or a heartbeat, only the scheme and host
	Format  string    `json:"format,omitempty"` // see [WebhookAddIn.Format]
	Types   []string  `json:"types"`            // patterns of the event types that it receives; empty selects the format's default
	Created time.Time `json:"created"`
	Waiting int       `json:"waiting"`           // number of deliveries that will be retried
	Dead    int       `json:"dead"`              // number of deliveries that ran out of retries
	Problem string    `json:"problem,omitempty"` // error from the last failed attempt
	// Alerts is set if it receives only failures, recoveries and finished releases.
	Alerts     bool     `json:"alerts,omitempty"`
	To         []string `json:"to,omitempty"`         // recipients of mail
	Repository string   `json:"repository,omitempty"` // see [WebhookAddIn.Repository]
}

// WebhookAddIn creates a webhook.
type WebhookAddIn struct {
	// URL is where to send events, without credentials: an HTTP or HTTPS URL, smtp://HOST or smtps://HOST for mail, or a
	// repository's web address for commit statuses.
	URL string `json:"url"`
	// Types holds patterns as in [EventListIn.Types]. Without any, slack, ntfy and smtp receive alerts, and standard every event.
	Types []string `json:"types,omitempty"`
	// Format is standard, slack, ntfy, smtp, github, gitlab, gitea or heartbeat. The default is smtp for a mail server, the format
	// of a well-known service such as hooks.slack.com, and otherwise standard.
	Format string   `json:"format,omitempty"`
	Token  string   `json:"token,omitempty"` // access token for ntfy or a forge, or the mail server's password; never returned
	User   string   `json:"user,omitempty"`  // login at the mail server; the default is From
	From   string   `json:"from,omitempty"`  // sender of mail
	To     []string `json:"to,omitempty"`    // recipients of mail
	// Repository is the address from which the mesh fetches a forge's repository, if its host or path differs from URL's.
	Repository string `json:"repository,omitempty"`
	ID         string `json:"id,omitempty"`     // up to 63 lower-case letters, digits and dashes; the default is random
	Secret     string `json:"secret,omitempty"` // signing secret: whsec_ and 24 to 64 bytes in base64; the default is random
}

// The formats in which a webhook posts events.
const (
	WebhookStandard = "standard" // the event as JSON, as Standard Webhooks specifies
	WebhookSlack    = "slack"    // a chat message for Slack, Mattermost or Discord
	WebhookNtfy     = "ntfy"     // plain text, with the headers of ntfy
	WebhookSMTP     = "smtp"     // a mail
	WebhookGitHub   = "github"   // a commit status
	WebhookGitLab   = "gitlab"   // a commit status
	WebhookGitea    = "gitea"    // a commit status for Gitea or Forgejo
	// WebhookHeartbeat gets no events, but a GET request every minute. Its receiver alerts when they stop.
	WebhookHeartbeat = "heartbeat"
)

// WebhookFormats returns the values of [WebhookAddIn.Format].
func WebhookFormats() []string {
	return []string{WebhookStandard, WebhookSlack, WebhookNtfy, WebhookSMTP, WebhookGitHub, WebhookGitLab, WebhookGitea, WebhookHeartbeat}
}

// WebhookTestOut reports a test message that the receiver has accepted.
type WebhookTestOut struct {
	Commit string `json:"commit,omitempty"` // for a forge, the commit that got the status mesh/test
}

// WebhookAddOut holds the new webhook.
type WebhookAddOut struct {
	Webhook Webhook `json:"webhook"`
	Secret  string  `json:"secret"` // signing secret (Standard Webhooks); returned only once
}

// WebhookRef names a webhook by its id.
type WebhookRef struct {
	ID string `json:"id"` // ID of the webhook
}

// WebhookReplayIn retries a webhook's pending and expired deliveries immediately.
type WebhookReplayIn struct {
	ID string `json:"id"` // ID of the webhook
}

// WebhookReplayOut reports how many events were queued for redelivery.
type WebhookReplayOut struct {
	Events int `json:"events"` // number of events
}

// WebhookListOut lists webhooks in the order in which they were added.
type WebhookListOut struct {
	Webhooks []Webhook `json:"webhooks"`
}
