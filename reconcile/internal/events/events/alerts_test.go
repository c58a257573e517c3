package events_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/events/events"
	"github.com/mesh-control/mesh/schema"
)

// deliver publishes events of the form "TYPE SUBJECT FIELD=VALUE…", and delivers them.
func (m *mesh) deliver(lines ...string) {
	m.t.Helper()
	var all []extension.Event
	for _, line := range lines {
		words, data := strings.Fields(line), map[string]any{}
		for _, field := range words[2:] {
			name, value, _ := strings.Cut(field, "=")
			if data[name] = value; name == "version" {
				data[name], _ = strconv.Atoi(value)
			} else if value == "true" {
				data[name] = true
			}
		}
		kind, id, _ := strings.Cut(words[1], "/")
		all = append(all, extension.Event{Type: words[0], Subject: extension.Resource{Type: kind, ID: id}, Data: data})
	}
	if err := m.Context().Transact(m.t.Context(), func(tx pgx.Tx) error { return m.Context().Events.Publish(m.t.Context(), tx, all...) }); err != nil {
		m.t.Fatal(err)
	}
	testenv.AwaitReadableEvents(m.t, m.Store)
	m.Advance(8 * time.Second) // fan-out and delivery are periodic
}

func (m *mesh) exec(statement string) {
	m.t.Helper()
	if _, err := m.Store.Exec(m.t.Context(), statement); err != nil {
		m.t.Fatal(err)
	}
}

// recordPosts starts a server that records each request as describe returns it, and refuses those that it returns "" for.
func recordPosts(t *testing.T, describe func(r *http.Request, body string) string) (url string, expect func(...string)) {
	posts := make(chan string, 100)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if post := describe(r, string(body)); post != "" {
			posts <- post
		} else {
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	t.Cleanup(server.Close)
	return server.URL, func(want ...string) {
		t.Helper()
		var got []string
		for len(posts) > 0 {
			got = append(got, <-posts)
		}
		if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
			t.Errorf("posts = %q, want %q", got, want)
		}
	}
}

func TestAlertsReportEachProblemAndItsEndOnce(t *testing.T) {
	m := newMesh(t, events.Config{})
	url, expect := recordPosts(t, func(r *http.Request, body string) string {
		urgent := r.Header.Get("X-Priority") == "high"
		if r.Header.Get("Authorization") != "Bearer canary" || urgent != strings.HasPrefix(body, "🔴") {
			return ""
		}
		return strings.Split(body, "\n")[0]
	})
	id := mustCall(m, api.WebhookAdd, api.WebhookAddIn{URL: url + "/canary", Format: api.WebhookNtfy, Token: "canary"}).Webhook.ID

	m.deliver("stream.closed module/shop", "build.published module/shop", "backup.succeeded module/shop kind=backup", "certificate.issued certificate/a",
		"job.failed module/shop job=migrate trigger=release", "job.failed module/shop job=x trigger=schedule state=cancelled",
		"release.succeeded module/shop kind=scale", "release.failed module/shop cancelledBy=anna", "module.failing module/shop release=v2",
		"backup.failed module/blog kind=backup cancelledBy=anna")
	expect()

	repeats := []string{
		"module.failing module/shop previous=x", "build.failed module/shop commit=a", "job.failed module/shop job=mail trigger=schedule",
		"backup.failed module/shop kind=backup", "backup.failed module/shop kind=trial", "certificate.failed certificate/a", "disk.full node/n1",
	}
	m.deliver(append([]string{
		"node.failing node/n1", "module.failing module/shop", "disk.low node/n1",
		"module.failing module/blog reason=" + schema.FaultNodeLost, "node.silent node/n2",
	}, repeats...)...)
	expect("🔴 Module shop is failing", "🟡 Node n1 is low on disk space", "🔴 Node n2 has stopped reporting", "🔴 The build of shop failed",
		"🔴 Job mail of shop failed", "🔴 The backup of shop failed", "🔴 The trial restore of shop failed",
		"🔴 The order of a certificate for a failed", "🔴 Node n1 has no disk space left")
	m.deliver(append(repeats, "job.succeeded module/shop job=other")...)
	expect()
	m.deliver("build.failed module/shop commit=b")
	expect("🔴 The build of shop failed")
	m.exec(`UPDATE mesh.webhook_problems SET sent = sent - interval '23 hours'`)
	m.deliver(repeats[3], repeats[3])
	expect("🔴 The backup of shop failed")

	m.deliver(slices.Repeat([]string{
		"node.recovered node/n1", "module.recovered module/shop", "module.recovered module/blog", "node.heard node/n2", "disk.recovered node/n1",
		"build.published module/shop", "job.succeeded module/shop job=mail", "backup.succeeded module/shop kind=backup", "certificate.issued certificate/a",
	}, 2)...)
	expect("🟢 Module shop has recovered", "🟢 Node n2 is reporting again", "🟢 Node n1 has enough disk space again", "🟢 A new version of shop was built",
		"🟢 Job mail of shop succeeded", "🟢 A backup of shop was written", "🟢 A certificate was issued for a")

	m.deliver("backup.succeeded module/_mesh kind=recovery by=anna")
	expect("🟢 The recovery of the mesh by anna succeeded")

	// A finding has no event of its own, and counts once it has lasted.
	m.exec(`INSERT INTO mesh.webhook_deliveries (webhook, event, subject, body, dead) SELECT id, '', '', '{}', true FROM mesh.webhooks`)
	check := func(want ...string) {
		t.Helper()
		m.exec(`UPDATE mesh.work SET due = mesh.mesh_now() WHERE kind = 'events.checks'`)
		m.Settle()
		m.deliver()
		expect(want...)
	}
	check()
	check("🔴 The check events.webhook-dead-letters reports a problem")
	check()
	m.exec(`DELETE FROM mesh.webhook_deliveries`)
	check("🟢 The check events.webhook-dead-letters passes again")

	mustCall(m, api.WebhookTest, api.WebhookRef{ID: id})
	id = mustCall(m, api.WebhookAdd, api.WebhookAddIn{URL: url + "/canary", Format: api.WebhookNtfy}).Webhook.ID
	_, err := api.WebhookTest.Do(t.Context(), m, api.WebhookRef{ID: id})
	if shown := fmt.Sprint(err, mustCall(m, api.WebhookList, api.None{})); !strings.Contains(shown, "403 Forbidden") || strings.Contains(shown, "canary") {
		t.Errorf("error and list = %s, want the refusal, and neither topic nor token", shown)
	}
}

func TestChatOfAnEarlierReleaseKeepsItsMessages(t *testing.T) {
	m := newMesh(t, events.Config{})
	url, expect := recordPosts(t, func(r *http.Request, body string) string {
		var message struct{ Text string }
		json.Unmarshal([]byte(body), &message)
		return r.URL.Path + " " + strings.Split(message.Text, "\nMesh: ")[0]
	})
	mustCall(m, api.WebhookAdd, api.WebhookAddIn{URL: url + "/old", Format: api.WebhookSlack})
	m.exec(`UPDATE mesh.webhooks SET options = DEFAULT`)
	mustCall(m, api.WebhookAdd, api.WebhookAddIn{URL: url + "/new", Format: api.WebhookSlack})
	m.deliver("stream.closed module/shop", "release.succeeded module/shop kind=deploy version=2")
	expect("/old 🔵 Stream closed: `module/shop`", "/old 🟢 Release succeeded: `module/shop`\nkind: `deploy`\nversion: `2`",
		"/new 🟢 A deploy of `shop` `v2` succeeded")
}

func TestForgesGetTheStatusesOfTheirRepository(t *testing.T) {
	m := newMesh(t, events.Config{})
	commit, lost := strings.Repeat("a", 40), strings.Repeat("b", 40)
	url, expect := recordPosts(t, func(r *http.Request, body string) string {
		if strings.HasSuffix(r.URL.Path, lost) || r.Header.Get("Content-Type") != "application/json" {
			return ""
		}
		return r.RequestURI + " " + r.Header.Get("Authorization") + "|" + r.Header.Get("Private-Token") + " " + body
	})
	var want []string
	for _, forge := range []struct{ format, path, credentials, failure string }{
		{api.WebhookGitHub, "/api/v3/repos/acme/shop", "token t|", "failure"},
		{api.WebhookGitLab, "/api/v4/projects/acme%2Fshop", "|t", "failed"},
		{api.WebhookGitea, "/api/v1/repos/acme/shop", "token t|", "failure"},
	} {
		mustCall(m, api.WebhookAdd, api.WebhookAddIn{URL: url + "/acme/shop", Format: forge.format, Token: "t"})
		request := forge.path + "/statuses/" + commit + " " + forge.credentials
		want = append(want, request+` {"context":"mesh/shop/build","description":"The build failed; see log","state":"`+forge.failure+`"}`,
			request+` {"context":"mesh/shop/deploy","description":"Deployed as v3","state":"success"}`,
			request+` {"context":"mesh/shop/deploy","description":"Rolled back by v4; see mesh history shop","state":"`+forge.failure+`"}`)
	}
	source := " module/shop repository=git@127.0.0.1:Acme/shop.git commit="
	m.deliver("build.failed"+source+lost, "build.failed"+source+commit+" next=log message=private", "release.succeeded"+source+commit+" kind=deploy version=3",
		"release.failed"+source+commit+" kind=deploy sameBuild=true", "release.failed"+source+commit+" kind=deploy cancelledBy=anna",
		"release.succeeded"+source+lost+" kind=rollback version=4 undoneCommit="+commit,
		"release.failed"+source+commit+" kind=scale", "build.failed"+source+"../../x", "build.failed module/blog repository="+url+"/acme/blog commit="+commit)
	expect(want...)
}
