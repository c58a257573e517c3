package events_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/events/events"
	"github.com/mesh-control/mesh/reconcile/simulator"
)

func TestMain(m *testing.M) { simulator.Main(m) }

// memorySecrets is an in-memory [extension.Secrets].
type memorySecrets map[extension.Secret][]byte

func (k memorySecrets) Put(_ context.Context, _ pgx.Tx, secret extension.Secret, value []byte) error {
	k[secret] = value
	return nil
}

func (k memorySecrets) Resolve(_ context.Context, secret extension.Secret) ([]byte, error) {
	return k[secret], nil
}

func (k memorySecrets) Delete(_ context.Context, _ pgx.Tx, secret extension.Secret) error {
	delete(k, secret)
	return nil
}

type mesh struct {
	*simulator.Simulation
	t *testing.T
}

func newMesh(t *testing.T, config events.Config, parts ...extension.Part) *mesh {
	t.Helper()
	t.Parallel()
	secrets := extension.Extension{Name: "secrets", Gives: extension.Ports{Secrets: memorySecrets{}}}
	m := &mesh{simulator.New(t, extension.Config{Extensions: []extension.Extension{secrets, events.New(config)}, Parts: parts}), t}
	m.Settle()
	return m
}

// publishEvents publishes one event per subject and waits until readers can see them.
func (m *mesh) publishEvents(kind string, subjects ...string) {
	m.t.Helper()
	err := m.Context().Transact(m.t.Context(), func(tx pgx.Tx) error {
		for i, subject := range subjects {
			if err := m.Context().Events.Publish(m.t.Context(), tx, extension.Event{
				Type: kind, Subject: extension.Resource{Type: "x", ID: subject}, Data: map[string]int{"n": i},
			}); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		m.t.Fatal(err)
	}
	testenv.AwaitReadableEvents(m.t, m.Store)
}

func mustCall[In, Out any](m *mesh, call api.Call[In, Out], in In) Out {
	m.t.Helper()
	out, err := call.Do(m.t.Context(), m, in)
	if err != nil {
		m.t.Fatalf("%s/%s: %v", call.Group, call.Method, err)
	}
	return out
}

// receiver is a webhook endpoint that verifies signatures with the Standard Webhooks library and records
// deliveries.
type receiver struct {
	*httptest.Server
	mu            sync.Mutex
	secret        string
	down          bool
	rejectSubject string
	accepted      []string
	ids           []string
	attempts      []time.Time // time of each delivery attempt, on the simulated clock
}

func startWebhookReceiver(t *testing.T, now func() time.Time) *receiver {
	t.Helper()
	r := &receiver{}
	r.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.attempts = append(r.attempts, now())
		body, _ := io.ReadAll(request.Body)
		verifier, err := standardwebhooks.NewWebhook(r.secret)
		if err == nil {
			err = verifier.VerifyIgnoringTimestamp(body, request.Header) // simulated time differs from the wall clock
		}
		if err != nil {
			t.Errorf("verify signature: %v", err)
		}
		_, subject, _ := strings.Cut(string(body), `"subject": "`)
		subject, _, _ = strings.Cut(strings.TrimPrefix(subject, "x/"), `"`)
		if r.down {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		if subject == r.rejectSubject {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		r.accepted, r.ids = append(r.accepted, subject), append(r.ids, request.Header.Get("webhook-id"))
	}))
	t.Cleanup(r.Close)
	return r
}

func (m *mesh) addWebhook(r *receiver, types ...string) string {
	m.t.Helper()
	out := mustCall(m, api.WebhookAdd, api.WebhookAddIn{URL: r.URL, Types: types})
	r.secret = out.Secret
	return out.Webhook.ID
}

func TestLongWebhookDeliversAllEventsAfterOutage(t *testing.T) {
	var m *mesh
	r := startWebhookReceiver(t, func() time.Time { return m.Now() })
	m = newMesh(t, events.Config{})
	m.addWebhook(r, "node.*")
	r.down = true
	start := m.Now()
	m.publishEvents("node.pushed", "n1", "n1", "n1")
	m.publishEvents("build.published", "web")
	m.Advance(2 * time.Minute)
	m.Advance(58 * time.Minute)
	for i, at := range r.attempts {
		// The retry delay doubles with each attempt, and each attempt may be one poll interval late. Even the
		// first can be late: an event becomes readable only after all older transactions have ended,
		// including those of other tests that share the PostgreSQL server.
		want := 5 * time.Second * time.Duration(1<<i-1)
		if after := at.Sub(start); i < 9 && (after < want || after > want+time.Duration(i+1)*10*time.Second) {
			t.Errorf("attempt %d came after %s, want about %s", i+1, after, want)
		}
	}
	if len(r.attempts) != 11 { // the backoff is capped at 15 minutes from the tenth attempt
		t.Errorf("attempts in one hour = %d, want 11", len(r.attempts))
	}
	if hook := mustCall(m, api.WebhookList, api.None{}).Webhooks[0]; hook.Waiting != 3 || hook.Dead != 0 || !strings.Contains(hook.Problem, "502") {
		t.Errorf("webhook = %+v, want 3 waiting, none dead and a 502 problem", hook)
	}
	r.down = false
	m.Advance(time.Hour)
	if !slices.Equal(r.accepted, []string{"n1", "n1", "n1"}) || !slices.IsSorted(r.ids) {
		t.Errorf("accepted = %v with IDs %v, want three n1 events in order", r.accepted, r.ids)
	}
	if hook := mustCall(m, api.WebhookList, api.None{}).Webhooks[0]; hook.Waiting != 0 || hook.Problem != "" {
		t.Errorf("webhook = %+v, want none waiting and no problem", hook)
	}
}

func TestLongRejectedEventsBecomeReplayableDeadLetters(t *testing.T) {
	var m *mesh
	r := startWebhookReceiver(t, func() time.Time { return m.Now() })
	m = newMesh(t, events.Config{GiveUp: 10 * time.Minute})
	id := m.addWebhook(r)
	r.rejectSubject = "bad"
	m.publishEvents("x", "bad", "good", "bad", "good")
	m.Advance(25 * time.Minute)
	if !slices.Equal(r.accepted, []string{"good", "good"}) {
		t.Errorf("accepted = %v, want only the two good events", r.accepted)
	}
	found := m.Hosts[0].SelfCheck(t.Context()).Findings
	if len(found) != 1 || found[0].Check != "events.webhook-dead-letters" || found[0].Count != 2 {
		t.Errorf("findings = %+v, want one for 2 dead letters", found)
	}
	r.rejectSubject = ""
	if out := mustCall(m, api.WebhookReplay, api.WebhookReplayIn{ID: id}); out.Events != 2 {
		t.Errorf("replayed events = %d, want 2", out.Events)
	}
	m.Settle()
	m.Advance(5 * time.Second)
	if !slices.Equal(r.accepted, []string{"good", "good", "bad", "bad"}) {
		t.Errorf("accepted = %v, want good, good, bad, bad", r.accepted)
	}
	if found := m.Hosts[0].SelfCheck(t.Context()).Findings; len(found) != 0 {
		t.Errorf("findings = %+v, want none", found)
	}
}

// Controllers are killed and replaced at random. Every event must arrive at least once, in order per subject.
func TestEventsStayOrderedPerSubjectAcrossCrashes(t *testing.T) {
	var m *mesh
	r := startWebhookReceiver(t, func() time.Time { return m.Now() })
	m = newMesh(t, events.Config{})
	m.addWebhook(r)
	want := map[string]int{}
	for range 30 {
		subject := fmt.Sprint("s", m.Random().IntN(3))
		m.publishEvents("x", subject)
		want[subject]++
		m.Advance(time.Duration(m.Random().IntN(3000)) * time.Millisecond)
		if m.Random().IntN(4) == 0 {
			m.AddController()
			m.Kill(m.Hosts[0])
		}
		r.mu.Lock()
		r.down = m.Random().IntN(5) == 0
		r.mu.Unlock()
	}
	r.down = false
	m.Advance(2 * time.Minute)
	seen, last := map[string]bool{}, map[string]string{}
	got := map[string]int{}
	for i, subject := range r.accepted {
		id := fmt.Sprintf("%09s", strings.TrimPrefix(r.ids[i], "evt_"))
		if id < last[subject] {
			t.Errorf("subject %s: event %s arrived after %s", subject, id, last[subject])
		}
		if last[subject] = id; !seen[id] {
			seen[id] = true
			got[subject]++
		}
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("events per subject = %v, want %v", got, want)
	}
}

func TestReconcilerSchedules(t *testing.T) {
	m := newMesh(t, events.Config{})
	for name, want := range map[string]time.Duration{"events.fanout": time.Second, "events.deliver": 2 * time.Second, "events.prune": time.Hour} {
		var due time.Time
		if err := m.Store.QueryRow(t.Context(), `SELECT due FROM mesh.work WHERE kind = $1`, name).Scan(&due); err != nil || !due.Equal(m.Now().Add(want)) {
			t.Errorf("%s: due = %s, %v; want %s", name, due, err, m.Now().Add(want))
		}
	}
	forever := events.New(events.Config{Retention: -1})
	if slices.ContainsFunc(forever.Reconcilers, func(r extension.Reconciler) bool { return r.Name == "events.prune" }) {
		t.Error("events.prune is registered despite unlimited retention")
	}
}

func TestEventsAreListedAndFollowed(t *testing.T) {
	m := newMesh(t, events.Config{})
	m.publishEvents("node.pushed", "n1", "n2")
	m.publishEvents("build.published", "web")
	m.publishEvents("node.failing", "n1")
	first := mustCall(m, api.EventList, api.EventListIn{Types: []string{"node.*"}, Limit: 2})
	if len(first.Events) != 2 || first.Events[0].Subject != "x/n2" || first.Events[1].Type != "node.failing" || string(first.Events[0].Data) != `{"n":1}` {
		t.Errorf("list = %+v, want the two newest node events", first)
	}
	if next := mustCall(m, api.EventList, api.EventListIn{Cursor: first.Cursor}); len(next.Events) != 0 || next.Cursor != first.Cursor {
		t.Errorf("list = %+v, want no events and the same cursor", next)
	}
	waited := make(chan api.EventListOut, 1)
	go func() {
		in, started := api.EventListIn{Cursor: first.Cursor, Wait: 10}, time.Now()
		out, err := api.EventList.Do(t.Context(), m, in)
		// A transaction of another test can hide the event for longer than one poll waits.
		for err == nil && len(out.Events) == 0 && time.Since(started) >= 10*time.Second && time.Since(started) < testenv.Timeout {
			out, err = api.EventList.Do(t.Context(), m, in)
		}
		if err != nil {
			t.Error(err)
		}
		waited <- out
	}()
	m.publishEvents("node.heard", "n3")
	if next := <-waited; len(next.Events) != 1 || next.Events[0].Subject != "x/n3" {
		t.Errorf("long poll = %+v, want the event for x/n3", next)
	}
	if _, err := api.EventList.Do(t.Context(), m, api.EventListIn{Cursor: "x"}); err == nil {
		t.Error("an invalid cursor was accepted")
	}
}

func TestEventSinkIsRetriedUntilItSucceeds(t *testing.T) {
	var received []string
	fails := true
	sink := extension.EventSink("journal", "1", func(_ context.Context, entries []extension.Entry) error {
		if fails {
			return errors.New("full")
		}
		for _, entry := range entries {
			received = append(received, strings.TrimPrefix(entry.Subject, "x/"))
		}
		return nil
	})
	m := newMesh(t, events.Config{}, sink)
	m.publishEvents("x", "a", "b")
	m.Advance(5 * time.Second)
	fails = false
	m.publishEvents("x", "c")
	m.Advance(10 * time.Second)
	if !slices.Equal(received, []string{"a", "b", "c"}) {
		t.Errorf("received = %v, want a, b, c", received)
	}
}

func TestBacklogIsDeliveredOnceACrashedControllersLeasesExpire(t *testing.T) {
	var m *mesh
	r := startWebhookReceiver(t, func() time.Time { return m.Now() })
	m = newMesh(t, events.Config{})
	m.addWebhook(r)
	m.AddController()
	m.Kill(m.Hosts[0])
	want := []string{"a", "a", "a", "a", "a"}
	m.publishEvents("x", want...)
	m.Advance(time.Minute)
	if !slices.Equal(r.accepted, want) {
		t.Errorf("delivered = %v, want %v", r.accepted, want)
	}
}
