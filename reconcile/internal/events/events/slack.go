package events

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

const (
	// maxMessageBytes fits Discord's limit of 2,000 characters, the lowest of the three chat services.
	maxMessageBytes = 2000
	// maxValueBytes limits one value after escaping, so that a long error leaves room for the other fields.
	maxValueBytes = 600
)

// slackMessage is the part of Slack's incoming webhook format that Mattermost and Discord also accept.
type slackMessage struct {
	Text string `json:"text"`
	// These two keep Slack from linking and previewing host names.
	Parse       string `json:"parse"`
	UnfurlLinks bool   `json:"unfurl_links"`
}

// toSlackMessage converts a [webhookPayload] for a chat without [webhookOptions.Sentences]: a headline,
// then one line for each field.
func toSlackMessage(payload []byte) ([]byte, error) {
	var event struct {
		Type, Tenant, Subject string
		Data                  json.RawMessage
	}
	if err := json.Unmarshal(payload, &event); err != nil {
		return nil, fmt.Errorf("decode a queued event: %w", err)
	}
	text := eventIcon(event.Type) + " " + eventTitle(event.Type) + ": " + quoteText(event.Subject)
	var fields map[string]json.RawMessage
	if json.Unmarshal(event.Data, &fields) != nil || fields == nil {
		fields = map[string]json.RawMessage{"details": event.Data}
	}
	if event.Tenant != "" {
		fields["tenant"], _ = json.Marshal(event.Tenant) // cannot fail for a string
	}
	const more = "\n…"
	for _, name := range slices.SortedFunc(maps.Keys(fields), explanationsFirst) {
		value := formatValue(fields[name])
		if value == "" {
			continue
		}
		line := "\n" + quoteUnlessPlain(name) + ": " + quoteText(value)
		if len(text)+len(line)+len(more) > maxMessageBytes {
			text += more
			break
		}
		text += line
	}
	return json.Marshal(slackMessage{Text: text, Parse: "none"})
}

// explanationsFirst sorts field names, starting with those that say why something happened.
func explanationsFirst(a, b string) int {
	rank := func(name string) int { return -slices.Index([]string{"reason", "error", "cause", "message"}, name) }
	return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a, b))
}

// eventTitles holds the titles that cannot be derived from the event's type.
var eventTitles = map[string]string{
	"node.silent":      "Node stopped reporting",
	"node.heard":       "Node reports again",
	"node.pushed":      "Pushed to node",
	"node.settled":     "Node no longer drifts",
	"gpu.withdrawn":    "Graphics card withdrawn after a fatal error",
	"node.cloned":      "Several machines report as one node",
	"resource.exec":    "Command requested in a container",
	"resource.restart": "Restart requested",
	"volume.remove":    "Volume removal requested",
	"audit.sealed":     "Audit log sealed",
}

var plainEventType = regexp.MustCompile(`^[a-z]{1,32}([.-][a-z]{1,32}){0,5}$`)

// eventTitle returns, for example, "Release rolled back" for release.rolled-back.
func eventTitle(eventType string) string {
	if title, ok := eventTitles[eventType]; ok {
		return title
	}
	if !plainEventType.MatchString(eventType) {
		return quoteText(eventType)
	}
	return strings.ToUpper(eventType[:1]) + strings.NewReplacer(".", " ", "-", " ").Replace(eventType[1:])
}

const (
	iconBad     = "🔴"
	iconWarning = "🟡"
	iconGood    = "🟢"
)

func eventIcon(eventType string) string {
	switch eventType[strings.LastIndexByte(eventType, '.')+1:] {
	case "failed", "failing", "rolled-back", "silent", "cloned", "full", "held":
		return iconBad
	case "drifted", "repaired", "skipped", "expired", "paused", "pending", "suspended", "low":
		return iconWarning
	case "succeeded", "recovered", "heard", "settled", "done", "issued", "approved":
		return iconGood
	}
	return "🔵"
}

// formatValue returns a JSON value as text, or "" if it is empty.
func formatValue(value json.RawMessage) string {
	var text string
	var list []string
	switch {
	case len(value) == 0 || string(value) == "{}":
		return ""
	case json.Unmarshal(value, &text) == nil:
		return strings.TrimSpace(text)
	case json.Unmarshal(value, &list) == nil:
		return strings.Join(list, ", ")
	}
	return string(value)
}

var plainName = regexp.MustCompile(`^[A-Za-z]{1,32}$`)

func quoteUnlessPlain(name string) string {
	if plainName.MatchString(name) {
		return name
	}
	return quoteText(name)
}

// quoteText returns untrusted text as a one-line code span, in which none of the three services applies Markdown.
//
// That alone is not enough. Slack reads <…> as a mention or link and recognises URLs even in code, and a service
// may look for @names before it parses Markdown. A zero-width space breaks those up.
func quoteText(text string) string {
	const zeroWidthSpace = "\u200b"
	var quoted strings.Builder
	for _, r := range strings.Join(strings.Fields(text), " ") {
		escaped := string(r)
		switch {
		case r == '&':
			escaped = "&amp;"
		case r == '<':
			escaped = "&lt;"
		case r == '>':
			escaped = "&gt;"
		case r == '`':
			escaped = "'"
		case r == '@':
			escaped += zeroWidthSpace
		case r == '/' && strings.HasSuffix(quoted.String(), ":"):
			escaped = zeroWidthSpace + escaped
		case unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r):
			escaped = "\uFFFD"
		}
		if quoted.Len()+len(escaped) > maxValueBytes {
			quoted.WriteString("…")
			break
		}
		quoted.WriteString(escaped)
	}
	if quoted.Len() == 0 || strings.HasSuffix(quoted.String(), `\`) { // either would leave the span open
		quoted.WriteString(zeroWidthSpace)
	}
	return "`" + quoted.String() + "`"
}
