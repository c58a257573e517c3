package events_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/events/events"
)

const hookPath = "/services/T0/B0/canary"

func TestSlackWebhookWaitsAsLongAsTheReceiverAsks(t *testing.T) {
	m := newMesh(t, events.Config{})
	type post struct {
		at   time.Time
		text string
	}
	posts := make(chan post, 100)
	chat := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var message struct{ Text string }
		if err := json.NewDecoder(r.Body).Decode(&message); err != nil || r.URL.Path != hookPath || r.Header.Get("Content-Type") != "application/json" {
			t.Errorf("got a post to %s with headers %v (%v), want JSON at %s", r.URL, r.Header, err, hookPath)
		}
		if posts <- (post{m.Now(), message.Text}); len(posts) == 1 {
			w.Header().Set("Retry-After", "30")
			w.WriteHeader(http.StatusTooManyRequests)
		}
	}))
	defer chat.Close()
	mustCall(m, api.WebhookAdd, api.WebhookAddIn{URL: chat.URL + hookPath, Format: api.WebhookSlack, Types: []string{"node.*"}})
	m.publishEvents("node.failing", "n1", "n2")
	m.Advance(time.Minute)
	if len(posts) != 3 {
		t.Fatalf("got %d posts, want the refused one and both events", len(posts))
	}
	refused, retried := <-posts, <-posts
	if want := "🔴 Node `n1` reports a failure"; !strings.HasPrefix(retried.text, want) || retried.at.Sub(refused.at) < 30*time.Second {
		t.Errorf("after %s, got %q; want %q after at least 30s", retried.at.Sub(refused.at), retried.text, want)
	}
}

func TestSlackWebhookURLIsNotDisclosed(t *testing.T) {
	m := newMesh(t, events.Config{})
	chat := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer chat.Close()
	added := mustCall(m, api.WebhookAdd, api.WebhookAddIn{URL: chat.URL + hookPath + "?key=canary", Format: api.WebhookSlack})
	m.publishEvents("node.silent", "n1")
	m.Advance(10 * time.Second)
	listed := mustCall(m, api.WebhookList, api.None{}).Webhooks[0]
	if listed.URL != chat.URL+"/…" || listed.Format != api.WebhookSlack || listed.Problem == "" {
		t.Errorf("webhook = %+v, want its host, its format and a problem", listed)
	}
	_, badURL := api.WebhookAdd.Do(t.Context(), m, api.WebhookAddIn{URL: "127.0.0.1" + hookPath, Format: api.WebhookSlack})
	_, badFormat := api.WebhookAdd.Do(t.Context(), m, api.WebhookAddIn{URL: chat.URL + hookPath, Format: "teams"})
	if badURL == nil || badFormat == nil {
		t.Errorf("errors = %v and %v, want both webhooks refused", badURL, badFormat)
	}
	if shown := fmt.Sprint(added, listed, badURL, badFormat); strings.Contains(shown, "canary") {
		t.Errorf("responses disclose the URL: %s", shown)
	}
}
