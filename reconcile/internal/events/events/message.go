package events

import (
	"cmp"
	"encoding/base64"
	"strings"
	"unicode"

	"github.com/mesh-control/mesh/reconcile/api"
)

// message is an event as people read it in a chat, a notification or a mail.
type message struct {
	icon          string
	phrases       []Phrase
	details       []Field
	commitSubject string
}

func newMessage(event api.Event) message {
	sentence, data := Describe(event), eventFields(event.Data)
	m := message{icon: eventIcon(event.Type), phrases: sentence.Phrases, commitSubject: data["commitSubject"]}
	if classify(event).action == alertEnd {
		m.icon = iconGood
	}
	if data["result"] == "warning" || data["result"] == "overruled" {
		m.icon = iconWarning
	}
	commit := strings.TrimSpace(data["commit"] + " " + m.commitSubject)
	if data["author"] != "" {
		commit += " (" + data["author"] + ")"
	}
	cause := Field{"Cause", sentence.Cause}
	if m.icon == iconGood {
		cause.Name = "Note"
	}
	for _, detail := range []Field{{"Commit", commit}, cause, {"Next", nextStep(event, data)}} {
		if detail.Value != "" {
			m.details = append(m.details, detail)
		}
	}
	return m
}

// nextStep returns the command with which to investigate a failure, or "".
func nextStep(event api.Event, data map[string]string) string {
	kind, name, _ := strings.Cut(event.Subject, "/")
	switch event.Type {
	case "release.failed", "release.rolled-back":
		if kind != "module" {
			return "mesh status"
		}
		return "mesh status " + name
	case "job.failed":
		return "mesh job logs " + name + "/" + data["job"]
	case "backup.failed", "backup.skipped":
		return "mesh backup status"
	case "certificate.failed":
		return "mesh cert ls"
	case "node.silent", "node.cloned":
		return "mesh node show " + name
	case "disk.low", "disk.full", "backup.ahead", "backup.superseded", "rollout.paused", "gpu.withdrawn":
		return "mesh doctor"
	}
	return data["next"]
}

// headline returns the sentence. quote makes the event's values safe for the receiver.
func (m message) headline(quote func(string) string) string {
	var text strings.Builder
	for _, phrase := range m.phrases {
		if phrase.Name {
			phrase.Text = quote(phrase.Text)
		}
		text.WriteString(phrase.Text)
	}
	return text.String()
}

// text returns the sentence, and a line for each detail that fits.
func (m message) text(quote func(string) string) string {
	text := m.icon + " " + m.headline(quote)
	if len(text) > maxMessageBytes {
		text = m.icon + " " + m.headline(func(value string) string { return quote(shorten(value, 60)) })
	}
	for _, detail := range m.details {
		if line := "\n" + detail.Name + ": " + quote(detail.Value); len(text)+len(line) <= maxMessageBytes {
			text += line
		}
	}
	return text
}

// plainText returns untrusted text as one line without control characters.
func plainText(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) {
			return unicode.ReplacementChar
		}
		return r
	}, strings.Join(strings.Fields(text), " "))
}

// headerWords splits text into words for a header, encoded as in RFC 2047 if necessary. mime.WordEncoder would leave
// ASCII text that looks like an encoded word for the receiver to decode.
func headerWords(text string) (words []string) {
	const maxPlainBytes, maxWordBytes = 200, 39
	text = plainText(text)
	if len(text) <= maxPlainBytes && !strings.Contains(text, "=?") && !strings.ContainsFunc(text, func(r rune) bool { return r > unicode.MaxASCII }) {
		return []string{text}
	}
	for text != "" {
		word := strings.ToValidUTF8(text[:min(len(text), maxWordBytes)], "") // without a partial last character
		words, text = append(words, "=?utf-8?b?"+base64.StdEncoding.EncodeToString([]byte(word))+"?="), text[len(word):]
	}
	return words
}

// ntfyHeaders returns the headers for https://docs.ntfy.sh/publish. The body is complete without them, so any receiver
// of plain text can use the format.
func ntfyHeaders(m message, mesh, token string) map[string]string {
	headers := map[string]string{
		"Content-Type": "text/plain; charset=utf-8",
		"X-Title":      strings.Join(headerWords("Mesh "+mesh), " "),
		"X-Priority":   cmp.Or(map[string]string{iconBad: "high"}[m.icon], "default"),
	}
	if token != "" {
		headers["Authorization"] = "Bearer " + token
	}
	return headers
}
