package events_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/events/events"
)

func TestHeartbeatIsSentEachMinuteAndNeverLate(t *testing.T) {
	m := newMesh(t, events.Config{})
	var refusing atomic.Bool
	url, expect := recordPosts(t, func(r *http.Request, body string) string {
		if refusing.Load() {
			return ""
		}
		return r.Method + " " + r.RequestURI + body
	})
	const beat = "GET /canary?status=up"
	webhook := api.WebhookRef{ID: "alive"}
	mustCall(m, api.WebhookAdd, api.WebhookAddIn{ID: webhook.ID, URL: url + "/canary?status=up", Format: api.WebhookHeartbeat})
	mustCall(m, api.WebhookTest, webhook)
	expect(beat)
	m.deliver("module.failing module/shop")
	m.Advance(time.Minute)
	expect(beat)

	refusing.Store(true)
	m.Advance(time.Minute)
	if got := fmt.Sprint(mustCall(m, api.SystemSelfCheck, api.None{})); !strings.Contains(got, "403 Forbidden") || strings.Contains(got, "canary") {
		t.Errorf("findings = %s, want the refusal without the path", got)
	}
	refusing.Store(false)
	m.Advance(time.Minute)
	expect(beat)
	if got := mustCall(m, api.SystemSelfCheck, api.None{}).Findings; len(got) > 0 {
		t.Errorf("findings = %v, want none", got)
	}
}
