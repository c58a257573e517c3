package events_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/events/events"
)

func TestRefusedAlertDoesNotSilenceItsModule(t *testing.T) {
	m := newMesh(t, events.Config{})
	var filterOff atomic.Bool
	url, expect := recordPosts(t, func(_ *http.Request, body string) string {
		if strings.Contains(body, "/bin/sh") && !filterOff.Load() {
			return ""
		}
		return strings.Split(body, "\n")[0]
	})
	mustCall(m, api.WebhookAdd, api.WebhookAddIn{URL: url + "/alerts", Format: api.WebhookNtfy})
	m.deliver("build.failed module/shop commit=a message=/bin/sh")
	m.deliver("module.failing module/shop", "backup.failed module/shop kind=backup", "module.failing module/blog")
	expect("🔴 Module blog is failing", "🔴 Module shop is failing", "🔴 The backup of shop failed")

	filterOff.Store(true)
	m.Advance(time.Minute)
	expect("🔴 The build of shop failed")
}

func TestRefusedCommitStatusDoesNotOverwriteALaterOne(t *testing.T) {
	m := newMesh(t, events.Config{})
	var filterOff atomic.Bool
	url, expect := recordPosts(t, func(_ *http.Request, body string) string {
		if strings.Contains(body, "failure") && !filterOff.Load() {
			return ""
		}
		return body
	})
	mustCall(m, api.WebhookAdd, api.WebhookAddIn{URL: url + "/acme/shop", Format: api.WebhookGitea, Token: "t"})
	deploy := " module/shop kind=deploy repository=" + url + "/acme/shop commit=" + strings.Repeat("a", 40)
	m.deliver("release.failed"+deploy+" version=1", "release.succeeded"+deploy+" version=2")
	expect(`{"context":"mesh/shop/deploy","description":"Deployed as v2","state":"success"}`)

	filterOff.Store(true)
	m.Advance(time.Minute)
	expect()
}
