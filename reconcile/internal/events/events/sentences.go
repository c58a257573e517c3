package events

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

// sentences holds a pattern for each event type. {@} is the subject's name, {NAME} a field of the data, and text in
// brackets is omitted if one of its fields is empty. A key "TYPE FIELD=VALUE" takes precedence over "TYPE".
var sentences = map[string]string{
	"audit.sealed":               "The audit log was sealed up to position {@}",
	"backup.ahead":               "The data of {@} has moved since the backup that the mesh was recovered from",
	"backup.failed":              "A backup task for {@} failed",
	"backup.failed kind=backup":  "The backup of {@} failed",
	"backup.failed kind=move":    "The move of the data of {@} failed",
	"backup.failed kind=restore": "The restore of {@}[ from backup {backup}] failed",
	"backup.failed kind=trial":   "The trial restore of {@}[ from backup {backup}] failed",
	"backup.skipped":             "The trial restore of {@} was skipped",
	"backup.superseded":          "Node {node} is back, with an old copy of the data of {@}",

	"backup.succeeded":              "A backup task for {@} succeeded",
	"backup.succeeded kind=backup":  "A backup of {@} was written[ as {backup}]",
	"backup.succeeded kind=trial":   "The trial restore of {@}[ from backup {backup}] succeeded",
	"backup.succeeded kind=move":    "The data of {@} was moved[ by {by}]",
	"backup.succeeded kind=restore": "The data of {@} was restored[ from backup {backup}][ by {by}]",

	"backup.failed kind=recovery":    "The recovery of {@} is incomplete",
	"backup.succeeded kind=recovery": "The recovery of {@}[ by {by}] succeeded",

	"batch.approved":      "Batch {@} was approved",
	"batch.cancelled":     "Batch {@} was cancelled",
	"batch.created":       "Batch {@} was submitted for approval[ by {by}]",
	"batch.expired":       "Batch {@} was not approved in time",
	"build.failed":        "The build of {@} failed",
	"build.recovered":     "The source of {@} builds again",
	"check.failing":       "The check {@} reports {count} problems",
	"check.recovered":     "The check {@} passes again",
	"build.published":     "A new version of {@} was built[ from commit {commit}]",
	"certificate.failed":  "The order of a certificate for {@} failed",
	"certificate.issued":  "A certificate was issued for {@}[, valid until {expires}]",
	"environment.deleted": "The environment {environment} of {@} was deleted[, with the data of {modules}]",
	"job.failed":          "Job {job} of {@} failed[ on {node}]",
	"job.skipped":         "Job {job} of {@} was skipped, because it was still running",
	"job.succeeded":       "Job {job} of {@} succeeded[ on {node}]",
	"machine.changed":     "Machine {@} changed[ from {from}] to {to}",
	"machine.erasing":     "Machine {@} is being erased[, as requested by {by}][, including the disks {disks}]",
	"module.failing":      "Module {@} is failing[ on {node}]",
	"module.recovered":    "Module {@} has recovered",
	"module.started":      "Module {@} was started",
	"module.stopped":      "Module {@} was stopped",

	"build.failed reason=invalid":    "The source of {@} is invalid, and cannot be built",
	"check.failing count=1":          "The check {@} reports a problem",
	"module.recovered state=idle":    "Module {@} was failing, and is no longer deployed",
	"module.recovered state=removed": "Module {@} was failing, and has been removed",
	"module.recovered state=stopped": "Module {@} was failing, and has been stopped",
	testMessageType:                  "This is a test message for webhook {@}[, sent by {by}]",

	"job.failed state=cancelled": "Job {job} of {@} was cancelled",
	"job.failed state=timed-out": "Job {job} of {@} timed out[ on {node}]",
	"job.failed state=unknown":   "The outcome of job {job} of {@}[ on {node}] is unknown",

	"gpu.cleared":                   "The withdrawn card[ {gpu}] of node {@} was cleared[ by {by}]",
	"gpu.withdrawn":                 "Node {@} has lost its card[ {gpu}] to a fatal error[, Xid {xid}]",
	"node.cloned":                   "Several machines report as node {@}",
	"node.drifted":                  "Node {@} keeps differing from its declaration",
	"node.failing":                  "Node {@} reports a failure",
	"node.heard":                    "Node {@} is reporting again",
	"node.pushed":                   "A new declaration was pushed to node {@}[ by {by}]",
	"node.recovered":                "Node {@} no longer reports a failure",
	"node.settled":                  "Node {@} matches its declaration again",
	"node.silent":                   "Node {@} has stopped reporting",
	"node.ssh":                      "An SSH connection to node {@} was opened[ by {by}]",
	"node.ssh-access":               "SSH access to node {@} was turned on[ by {by}]",
	"node.ssh-access enabled=false": "SSH access to node {@} was turned off[ by {by}]",

	"registry.moved":      "The mesh switched to the registry {@}",
	"release.failed":      "A {kind} of {@}[ {version}][ by {by}] failed",
	"release.rolled-back": "A {kind} of {@}[ {version}][ by {by}] failed and was rolled back",
	"release.started":     "A {kind} of {@}[ {version}][ by {by}] started",
	"release.succeeded":   "A {kind} of {@}[ {version}][ by {by}] succeeded",

	"release.held":                     "A push[ by {by}] held {@} back",
	"release.failed result=overruled":  "A {kind} of {@}[ {version}][ by {by}] was overruled by a newer version",
	"release.succeeded result=warning": "A {kind} of {@}[ {version}][ by {by}] ended with a warning",
	"release.succeeded result=removed": "Module {@} was removed from its nodes[ by {by}]",
	"release.failed kind=push":         "A push[ by {by}] failed (release {@})",
	"release.rolled-back kind=push":    "A push[ by {by}] failed and was rolled back (release {@})",
	"release.started kind=push":        "A push[ by {by}] started (release {@})",
	"release.succeeded kind=push":      "A push[ by {by}] succeeded (release {@})",

	"replica.moved":         "A replica of {@} was reassigned[ from {from}][ to {to}]",
	"reservation.booked":    "Reservation {@}[ for {module}] was booked[ on {nodes}]",
	"reservation.bound":     "Reservation {@}[ for {module}] is in use[ on {nodes}]",
	"reservation.ended":     "Reservation {@}[ for {module}] has ended",
	"reservation.pending":   "Reservation {@}[ for {module}] is waiting for a node",
	"database.opened":       "A database of {@} was opened[ to {operation}][ by {by}]",
	"resource.console":      "The console of {@}[ on {node}] was opened[ by {by}]",
	"resource.copy":         "A copy of files to or from {@}[ ({path})][ on {node}] was requested[ by {by}]",
	"resource.exec":         "A command[ ({program})] was requested in {@}[ on {node}][ by {by}]",
	"resource.port-forward": "Port forwarding to {@}[ ({ports})][ on {node}] was requested[ by {by}]",
	"disk.low":              "Node {@} is low on disk space",
	"disk.full":             "Node {@} has no disk space left",
	"disk.recovered":        "Node {@} has enough disk space again",
	"resource.repaired":     "Node {@} repaired[ {resource}]",
	"resource.restart":      "A restart of {@}[ on {node}] was requested[ by {by}]",
	"resource.ssh":          "An SSH connection to {@}[ on {node}] was opened[ by {by}]",
	"rollout.cancelled":     "Rollout {@} was cancelled",
	"rollout.done":          "Rollout {@} has finished",
	"rollout.paused":        "Rollout {@} was paused",
	"rollout.resumed":       "Rollout {@} was resumed",
	"rollout.started":       "Rollout {@} was started[ by {by}]",
	"sandbox.deleted":       "Sandbox {sandbox} of {@} was deleted",
	"sandbox.ready":         "Sandbox {sandbox} of {@} is ready[ on {node}]",
	"ssh.signed":            "An SSH certificate for {@} was signed[ for {by}][, valid until {expires}]",
	"stream.closed":         "A connection to {@}[ by {by}] ended[ after {seconds}]",
	"tenant.deleted":        "Tenant {@} was deleted[ by {by}]",
	"tenant.resumed":        "Tenant {@} was resumed[ by {by}]",
	"tenant.suspended":      "Tenant {@} was suspended[ by {by}]",
	"tenant.torn-down":      "The resources of the deleted tenant {@} have been removed",
	"usage.recorded":        "The usage of tenant {@} was recorded[ for the hour from {from}]",
	"volume.remove":         "The removal of volume {volume} of {@}[ on {node}] was requested[ by {by}]",
}

// Phrase is a part of a sentence. The caller must escape its text.
type Phrase struct {
	Text    string
	Subject string // the event's subject, if the phrase names it
	Name    bool   // the text comes from the event
}

// Sentence describes an event for people.
type Sentence struct {
	Phrases []Phrase
	Cause   string  // why it happened, if the event says so
	Fields  []Field // the rest of the data
}

// Field is a value of an event's data, formatted for display.
type Field struct{ Name, Value string }

// causeFields lists the fields that explain an event, the most readable first.
var causeFields = []string{"message", "error", "cause", "what", "reason"}

var (
	patternPart = regexp.MustCompile(`\[[^\]]*\]|[^\[]+`)
	patternWord = regexp.MustCompile(`\{[^}]*\}|[^{]+`)
)

// Describe returns the sentence that the dashboard and messages show for an event. Its wording may change.
func Describe(event api.Event) (s Sentence) {
	fields := eventFields(event.Data)
	for _, name := range causeFields {
		if s.Cause = fields[name]; s.Cause != "" {
			delete(fields, name)
			break
		}
	}
	if strings.HasPrefix(event.Type, "release.") {
		fields["kind"] = cmp.Or(map[string]string{api.ReleaseScale: "scaling"}[fields["kind"]], fields["kind"], "release")
	}
	key := event.Type
	for name, value := range fields {
		if variant := event.Type + " " + name + "=" + value; sentences[variant] != "" {
			key = variant
		}
	}
	if s.Phrases = fillPattern(sentences[key], event.Subject, fields); s.Phrases == nil {
		s.Phrases, key = describeByType(event), ""
	}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if !strings.Contains(sentences[key], "{"+name+"}") && !strings.Contains(key, " "+name+"=") {
			s.Fields = append(s.Fields, Field{name, fields[name]})
		}
	}
	return s
}

// describeByType covers a plugin's type, a newer controller's, and data that lacks a field. The type widget.spun-up
// becomes "Widget spun up".
func describeByType(event api.Event) []Phrase {
	words := []rune(strings.NewReplacer(".", " ", "-", " ", "_", " ").Replace(cmp.Or(event.Type, "event")))
	phrases := []Phrase{{Text: strings.ToUpper(string(words[:1])) + string(words[1:]), Name: !plainEventType.MatchString(event.Type)}}
	if event.Subject == "" {
		return phrases
	}
	return append(phrases, Phrase{Text: ": "}, Phrase{event.Subject, event.Subject, true})
}

// fillPattern returns nil if a field outside brackets is empty.
func fillPattern(pattern, subject string, fields map[string]string) (phrases []Phrase) {
	for _, part := range patternPart.FindAllString(pattern, -1) {
		var filled []Phrase
		for _, word := range patternWord.FindAllString(strings.Trim(part, "[]"), -1) {
			filled = append(filled, fillWord(word, subject, fields))
		}
		if !slices.ContainsFunc(filled, func(p Phrase) bool { return p.Text == "" }) {
			phrases = append(phrases, filled...)
		} else if part[0] != '[' {
			return nil
		}
	}
	return phrases
}

func fillWord(word, subject string, fields map[string]string) Phrase {
	if word[0] != '{' {
		return Phrase{Text: word}
	}
	field := strings.Trim(word, "{}")
	switch value := fields[field]; {
	case subject == "module/_mesh" && field == "@":
		return Phrase{Text: "the mesh"}
	case field == "@":
		_, name, _ := strings.Cut(subject, "/")
		return Phrase{name, subject, true}
	case field == "kind":
		return Phrase{Text: value, Name: !plainName.MatchString(value)}
	default:
		return Phrase{Text: value, Name: true}
	}
}

// Limits on a value in a sentence.
const (
	maxFieldRunes  = 300
	maxListedNames = 5
)

// eventFields flattens an event's data for display, without empty values.
func eventFields(data json.RawMessage) map[string]string {
	var decoded any
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	_ = decoder.Decode(&decoded) // an event without data has no fields
	object, isObject := decoded.(map[string]any)
	if !isObject {
		object = map[string]any{"data": decoded}
	}
	fields := map[string]string{}
	for name, value := range object {
		if text := displayLine(formatField(name, value)); text != "" {
			fields[name] = text
		}
	}
	if checkout := fields["checkout"]; checkout != "" { // a snapshot's own hash is in nobody's git
		fields["commit"] = checkout
		delete(fields, "checkout")
	}
	return fields
}

func formatField(name string, value any) string {
	switch value := value.(type) {
	case nil:
		return ""
	case []any:
		items := make([]string, len(value))
		for i, item := range value {
			items[i] = formatField("", item)
		}
		if more := len(items) - maxListedNames; more > 0 {
			return fmt.Sprintf("%s and %d more", strings.Join(items[:maxListedNames], ", "), more)
		}
		return strings.Join(items, ", ")
	case map[string]any:
		text, _ := json.Marshal(value) // it was decoded from JSON
		return string(text)
	case json.Number:
		if name == "version" {
			return "v" + value.String()
		}
		if d, err := time.ParseDuration(value.String() + "s"); err == nil && name == "seconds" {
			return strings.NewReplacer("h", "h ", "m", "m ").Replace(d.Round(time.Second).String())
		}
	case string:
		if at, err := time.Parse(time.RFC3339, value); err == nil {
			return at.UTC().Format("2006-01-02 15:04 UTC")
		}
		switch {
		case name == "by" && strings.HasPrefix(value, "extension "):
			return "mesh"
		case name == "commit" && commitHash.MatchString(value):
			return api.Commit{Hash: value}.Label()
		}
		return longDigest.ReplaceAllString(value, "$1")
	}
	return fmt.Sprint(value)
}

var (
	commitHash     = regexp.MustCompile(`^[0-9a-f]{40,64}$`)
	longDigest     = regexp.MustCompile(`(?:registry\.mesh/[^@\s]+@)?sha256:([0-9a-f]{12})[0-9a-f]{52}`)
	terminalEscape = regexp.MustCompile("\x1b\\[[0-9;?]*[A-Za-z]")
)

// displayLine returns the start of the first line of text, without colours.
func displayLine(text string) string {
	line, _, _ := strings.Cut(terminalEscape.ReplaceAllString(text, ""), "\n")
	return shorten(line, maxFieldRunes)
}

func shorten(text string, limit int) string {
	if runes := []rune(text); len(runes) > limit {
		return string(runes[:limit-1]) + "…"
	}
	return text
}
