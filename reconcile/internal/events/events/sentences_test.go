package events

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/golden"
	"github.com/mesh-control/mesh/reconcile/api"
)

func (s Sentence) plain() (text string) {
	for _, p := range s.Phrases {
		text += p.Text
	}
	if s.Cause != "" {
		text += " | " + s.Cause
	}
	for _, field := range s.Fields {
		text += " | " + field.Name + "=" + field.Value
	}
	return text
}

// The reference is generated from the list in internal/test/manual/events_test.go, which a test compares with the code.
func TestEveryEventTypeHasASentence(t *testing.T) {
	rows := regexp.MustCompile("(?m)^[|] `([a-z.-]+)` [|].*[|]([^|]*)[|]$").FindAllStringSubmatch(golden.Read(t,
		"../../../../docs/reference/events.md"), -1)
	if len(rows) < 50 {
		t.Fatalf("found %d event types in the reference, want at least 50", len(rows))
	}
	for _, row := range rows {
		name, documented := row[1], strings.FieldsFunc(row[2], func(r rune) bool { return strings.ContainsRune("`, ", r) })
		if sentences[name] == "" {
			t.Errorf("%s has no pattern in sentences.go", name)
		}
		for key, pattern := range sentences {
			if key != name && !strings.HasPrefix(key, name+" ") {
				continue
			}
			if !strings.Contains(pattern, "{@}") {
				t.Errorf("the pattern of %s omits the subject", key)
			}
			for _, used := range regexp.MustCompile(`\{(\w+)\}| (\w+)=`).FindAllStringSubmatch(key+pattern, -1) {
				if field := used[1] + used[2]; !slices.Contains(documented, field) {
					t.Errorf("the pattern of %s uses the field %s, want one of %q", key, field, documented)
				}
			}
		}
	}
}

func TestDescribeEvent(t *testing.T) {
	for _, test := range []struct{ kind, subject, data, want string }{
		{"release.rolled-back", "module/shop", `{"kind": "deploy", "by": "anna", "reason": "fix", "message": "exit code 1\npanic"}`,
			"A deploy of shop by anna failed and was rolled back | exit code 1 | reason=fix"},
		{"release.started", "release/7", `{"kind": "push", "by": "extension rollout"}`, "A push by mesh started (release 7)"},
		{"release.succeeded", "module/shop", `{}`, "A release of shop succeeded"},
		{"build.published", "module/shop", `{"commit": "` + strings.Repeat("ab", 20) + `"}`, "A new version of shop was built from commit abababa"},
		{"backup.failed", "module/_mesh", `{"kind": "backup"}`, "The backup of the mesh failed"},
		{"node.ssh-access", "node/n1", `{"enabled": false}`, "SSH access to node n1 was turned off"},
		{"node.cloned", "node/n1", `[{"id": "a"}]`, `Several machines report as node n1 | data={"id":"a"}`},
		{"certificate.issued", "certificate/a.example", `{"expires": "2030-01-01T01:00:00+01:00"}`,
			"A certificate was issued for a.example, valid until 2030-01-01 00:00 UTC"},
		{"stream.closed", "node/n1", `{"seconds": 61.2}`, "A connection to n1 ended after 1m 1s"},
		{"reservation.bound", "reservation/r1", `{"module": "", "nodes": ["a", "b", "c", "d", "e", "f", "g"]}`,
			"Reservation r1 is in use on a, b, c, d, e and 2 more"},
		{"job.failed", "module/shop", `{"job": "[{node}]", "node": "n1"}`, "Job [{node}] of shop failed on n1"},
		{"job.failed", "module/shop", `{"node": "n1"}`, "Job failed: module/shop | node=n1"},
		{"widget.spun-up", "widget/w", `{"rpm": 10000000, "error": "hot", "no": null}`, "Widget spun up: widget/w | hot | rpm=10000000"},
		{"", "", ``, "Event"},
	} {
		if got := Describe(api.Event{Type: test.kind, Subject: test.subject, Data: json.RawMessage(test.data)}).plain(); got != test.want {
			t.Errorf("%s with %s = %q, want %q", test.kind, test.data, got, test.want)
		}
	}
}

func FuzzDescribeEvent(f *testing.F) {
	f.Add("job.failed", "module/shop", `{"job": "{", "state": "unknown", "seconds": 1e99}`)
	f.Add("backup.failed kind=move", "/", `[[null, {}]]`)
	f.Fuzz(func(t *testing.T, kind, subject, data string) {
		for _, p := range Describe(api.Event{Type: kind, Subject: subject, Data: json.RawMessage(data)}).Phrases {
			if p.Text == "" || (p.Subject != "" && p.Subject != subject) {
				t.Errorf("phrase = %+v, want text, and no link but the subject's", p)
			}
		}
	})
}
