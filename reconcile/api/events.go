package api

import (
	"encoding/json"
	"time"
)

// EventListIn requests the events after Cursor, or the newest events if Cursor is empty. Types are patterns
// whose last segment may be *, such as node.*. Wait is the number of seconds, at most 10, to wait for the
// first event.
type EventListIn struct {
	Cursor string   `json:"cursor,omitempty"`
	Types  []string `json:"types,omitempty"`
	Limit  int      `json:"limit,omitempty"` // default 100
	Wait   int      `json:"wait,omitempty"`
	// Before requests the events that precede an earlier page; see [EventListOut.Older]. It excludes Cursor.
	Before  string `json:"before,omitempty"`
	Subject string `json:"subject,omitempty"` // only events with this [Event.Subject]
	Module  string `json:"module,omitempty"`  // only events about this module, its builds, releases and jobs
}

// EventListOut lists events in order, with the cursor for the next request.
type EventListOut struct {
	Events []Event `json:"events"`
	Cursor string  `json:"cursor"`
	// Older is the value of [EventListIn.Before] for the preceding page. It is empty if there are no older
	// events, or if the request had a cursor.
	Older string `json:"older,omitempty"`
}

// Event records a change in the mesh. Its ID is the same in listings and webhook deliveries.
type Event struct {
	ID      string          `json:"id"`
	Type    string          `json:"type"`
	At      time.Time       `json:"at"`
	Tenant  string          `json:"tenant,omitempty"`
	Subject string          `json:"subject"`
	Data    json.RawMessage `json:"data"`
}

// Webhook is a URL that events are posted to. The Waiting field counts the deliveries that will be retried,
// and the Dead field counts the deliveries that ran out of retries.
type Webhook struct {
	ID      string    `json:"id"`
	URL     string    `json:"url"` // for [WebhookSlack], only the scheme and host
	Format  string    `json:"format,omitempty"`
	Types   []string  `json:"types"`
	Created time.Time `json:"created"`
	Waiting int       `json:"waiting"`
	Dead    int       `json:"dead"`
	Problem string    `json:"problem,omitempty"` // error from the last failed attempt
}

// WebhookAddIn creates a webhook. Types are patterns as in [EventListIn]; an empty list matches every event.
type WebhookAddIn struct {
	URL    string   `json:"url"`
	Types  []string `json:"types,omitempty"`
	Format string   `json:"format,omitempty"` // standard (the default) or slack
}

// The formats in which a webhook posts events.
const (
	WebhookStandard = "standard" // the event as JSON, as Standard Webhooks specifies
	WebhookSlack    = "slack"    // a chat message for Slack, Mattermost or Discord
)

// WebhookAddOut holds the new webhook and its signing secret (Standard Webhooks). The secret is returned only
// once.
type WebhookAddOut struct {
	Webhook Webhook `json:"webhook"`
	Secret  string  `json:"secret"`
}

// WebhookRef names a webhook by its id.
type WebhookRef struct {
	ID string `json:"id"`
}

// WebhookReplayIn retries a webhook's pending and expired deliveries immediately.
type WebhookReplayIn struct {
	ID string `json:"id"`
}

// WebhookReplayOut reports how many events were queued for redelivery.
type WebhookReplayOut struct {
	Events int `json:"events"`
}

// WebhookListOut lists webhooks in the order in which they were added.
type WebhookListOut struct {
	Webhooks []Webhook `json:"webhooks"`
}
