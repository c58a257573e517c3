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

	"github.com/mesh-control/mesh/internal/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/events"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/simulator"
)

func TestMain(m *testing.M) { simulator.Main(m) }

// kept are secrets in memory.
type kept map[extension.Secret][]byte

func (k kept) Put(_ context.Context, _ pgx.Tx, secret extension.Secret, value []byte) error {
	k[secret] = value
	return nil
}

func (k kept) Resolve(_ context.Context, secret extension.Secret) ([]byte, error) {
	return k[secret], nil
}

func (k kept) Delete(_ context.Context, _ pgx.Tx, secret extension.Secret) error {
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
	keeper := extension.Extension{Name: "secrets", Gives: extension.Ports{Secrets: kept{}}}
	m := &mesh{simulator.New(t, extension.Config{Extensions: []extension.Extension{keeper, events.New(config)}, Parts: parts}), t}
	m.Settle()
	return m
}

// happen publishes events of a type about subjects.
func (m *mesh) happen(kind string, subjects ...string) {
	m.t.Helper()
	var xid string
	err := m.Context().Transact(m.t.Context(), func(tx pgx.Tx) error {
		for i, subject := range subjects {
			if err := m.Context().Events.Publish(m.t.Context(), tx, extension.Event{Type: kind, Subject: extension.Resource{Type: "x", ID: subject}, Data: map[string]int{"n": i}}); err != nil {
				return err
			}
		}
		return tx.QueryRow(m.t.Context(), `SELECT pg_current_xact_id()::text`).Scan(&xid)
	})
	if err != nil {
		m.t.Fatal(err)
	}
	// Readers wait for every older transaction on the server, including those of other tests.
	testenv.Eventually(m.t, testenv.Timeout, "the events are visible", func() (visible bool) {
		err := m.Context().Transact(m.t.Context(), func(tx pgx.Tx) error {
			return tx.QueryRow(m.t.Context(), `SELECT $1::text::xid8 < pg_snapshot_xmin(pg_current_snapshot())`, xid).Scan(&visible)
		})
		return err == nil && visible
	})
}

func do[In, Out any](m *mesh, call api.Call[In, Out], in In) Out {
	m.t.Helper()
	out, err := call.Do(m.t.Context(), m, in)
	if err != nil {
		m.t.Fatalf("%s/%s: %v", call.Group, call.Method, err)
	}
	return out
}

// receiver checks what is posted to it with the public library, and notes it.
type receiver struct {
	*httptest.Server
	mu      sync.Mutex
	secret  string
	down    bool
	refuses string // a subject it does not take
	took    []string
	ids     []string
	tries   []time.Time // by the simulated clock
}

func newReceiver(t *testing.T, now func() time.Time) *receiver {
	t.Helper()
	r := &receiver{}
	r.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.tries = append(r.tries, now())
		body, _ := io.ReadAll(request.Body)
		verifier, err := standardwebhooks.NewWebhook(r.secret)
		if err == nil {
			err = verifier.VerifyIgnoringTimestamp(body, request.Header) // the simulated time is none of today's
		}
		if err != nil {
			t.Errorf("the signature: %v", err)
		}
		_, subject, _ := strings.Cut(string(body), `"subject": "`)
		subject, _, _ = strings.Cut(strings.TrimPrefix(subject, "x/"), `"`)
		if r.down {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		if subject == r.refuses {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		r.took, r.ids = append(r.took, subject), append(r.ids, request.Header.Get("webhook-id"))
	}))
	t.Cleanup(r.Close)
	return r
}

func (m *mesh) hook(r *receiver, types ...string) string {
	m.t.Helper()
	out := do(m, api.WebhookAdd, api.WebhookAddIn{URL: r.URL, Types: types})
	r.secret = out.Secret
	return out.Webhook.ID
}

func TestAReceiverDownForAnHourMissesNothing(t *testing.T) {
	var m *mesh
	r := newReceiver(t, func() time.Time { return m.Now() })
	m = newMesh(t, events.Config{})
	m.hook(r, "node.*")
	r.down = true
	began := m.Now()
	m.happen("node.pushed", "n1", "n1", "n1")
	m.happen("build.published", "web")
	m.Advance(2 * time.Minute)
	m.Advance(58 * time.Minute)
	for i, at := range r.tries {
		// Each waits twice as long as the one before, and for the next look at what is due. So may the first: an event
		// is not read before every transaction that began earlier on the server is over, and other tests have some.
		want := 5 * time.Second * time.Duration(1<<i-1)
		if after := at.Sub(began); i < 9 && (after < want || after > want+time.Duration(i+1)*10*time.Second) {
			t.Errorf("try %d came after %s, want about %s", i+1, after, want)
		}
	}
	if len(r.tries) != 11 { // from the tenth on every 15 minutes
		t.Errorf("tried %d times in an hour", len(r.tries))
	}
	if hook := do(m, api.WebhookList, api.None{}).Webhooks[0]; hook.Waiting != 3 || hook.Dead != 0 || !strings.Contains(hook.Problem, "502") {
		t.Errorf("%+v", hook)
	}
	r.down = false
	m.Advance(time.Hour)
	if !slices.Equal(r.took, []string{"n1", "n1", "n1"}) || !slices.IsSorted(r.ids) {
		t.Errorf("took %v, %v", r.took, r.ids)
	}
	if hook := do(m, api.WebhookList, api.None{}).Webhooks[0]; hook.Waiting != 0 || hook.Problem != "" {
		t.Errorf("%+v", hook)
	}
}

func TestS2_236_WhatIsNeverTakenIsADeadLetterUntilItIsReplayed(t *testing.T) {
	var m *mesh
	r := newReceiver(t, func() time.Time { return m.Now() })
	m = newMesh(t, events.Config{GiveUp: 10 * time.Minute})
	id := m.hook(r)
	r.refuses = "bad"
	m.happen("x", "bad", "good", "bad", "good")
	m.Advance(25 * time.Minute)
	if !slices.Equal(r.took, []string{"good", "good"}) {
		t.Errorf("one subject held up another: took %v", r.took)
	}
	found := m.Hosts[0].SelfCheck(t.Context()).Findings
	if len(found) != 1 || found[0].Check != "events.webhook-dead-letters" || found[0].Count != 2 {
		t.Errorf("found %+v", found)
	}
	r.refuses = ""
	if out := do(m, api.WebhookReplay, api.WebhookReplayIn{ID: id}); out.Events != 2 {
		t.Errorf("replays %d", out.Events)
	}
	m.Settle()
	m.Advance(5 * time.Second)
	if !slices.Equal(r.took, []string{"good", "good", "bad", "bad"}) {
		t.Errorf("took %v", r.took)
	}
	if found := m.Hosts[0].SelfCheck(t.Context()).Findings; len(found) != 0 {
		t.Errorf("found %+v", found)
	}
}

// Controllers are killed at any moment and others take over: a receiver gets each event at least once, and
// of each subject in order.
func TestOfOneSubjectEventsComeInOrderAcrossCrashes(t *testing.T) {
	var m *mesh
	r := newReceiver(t, func() time.Time { return m.Now() })
	m = newMesh(t, events.Config{})
	m.hook(r)
	want := map[string]int{}
	for range 30 {
		subject := fmt.Sprint("s", m.Random().IntN(3))
		m.happen("x", subject)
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
	for i, subject := range r.took {
		id := fmt.Sprintf("%09s", strings.TrimPrefix(r.ids[i], "evt_"))
		if id < last[subject] {
			t.Errorf("of %s %s came after %s", subject, id, last[subject])
		}
		if last[subject] = id; !seen[id] {
			seen[id] = true
			got[subject]++
		}
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("took %v, want %v", got, want)
	}
}

func TestS2_152_153_154_TheReconcilersAreThere(t *testing.T) {
	m := newMesh(t, events.Config{})
	for name, want := range map[string]time.Duration{"events.fanout": time.Second, "events.deliver": 2 * time.Second, "events.prune": time.Hour} {
		var due time.Time
		if err := m.Store.QueryRow(t.Context(), `SELECT due FROM mesh.work WHERE kind = $1`, name).Scan(&due); err != nil || !due.Equal(m.Now().Add(want)) {
			t.Errorf("%s is due at %s, %v", name, due, err)
		}
	}
	forever := events.New(events.Config{Retention: -1})
	if slices.ContainsFunc(forever.Reconcilers, func(r extension.Reconciler) bool { return r.Name == "events.prune" }) {
		t.Error("dead letters that stay for ever are pruned")
	}
}

func TestEventsAreListedAndFollowed(t *testing.T) {
	m := newMesh(t, events.Config{})
	m.happen("node.pushed", "n1", "n2")
	m.happen("build.published", "web")
	m.happen("node.failing", "n1")
	first := do(m, api.EventList, api.EventListIn{Types: []string{"node.*"}, Limit: 2})
	if len(first.Events) != 2 || first.Events[0].Subject != "x/n2" || first.Events[1].Type != "node.failing" || string(first.Events[0].Data) != `{"n":1}` {
		t.Errorf("%+v", first)
	}
	if next := do(m, api.EventList, api.EventListIn{Cursor: first.Cursor}); len(next.Events) != 0 || next.Cursor != first.Cursor {
		t.Errorf("%+v", next)
	}
	waited := make(chan api.EventListOut, 1)
	go func() {
		out, err := api.EventList.Do(t.Context(), m, api.EventListIn{Cursor: first.Cursor, Wait: 10})
		if err != nil {
			t.Error(err)
		}
		waited <- out
	}()
	m.happen("node.heard", "n3")
	if next := <-waited; len(next.Events) != 1 || next.Events[0].Subject != "x/n3" {
		t.Errorf("%+v", next)
	}
	if _, err := api.EventList.Do(t.Context(), m, api.EventListIn{Cursor: "x"}); err == nil {
		t.Error("a wrong cursor is taken")
	}
}

func TestS2_062_AnEventSinkIsGivenEveryEventAgainUntilItTakesIt(t *testing.T) {
	var took []string
	fails := true
	sink := extension.EventSink("journal", "1", func(_ context.Context, entries []extension.Entry) error {
		if fails {
			return errors.New("full")
		}
		for _, entry := range entries {
			took = append(took, strings.TrimPrefix(entry.Subject, "x/"))
		}
		return nil
	})
	m := newMesh(t, events.Config{}, sink)
	m.happen("x", "a", "b")
	m.Advance(5 * time.Second)
	fails = false
	m.happen("x", "c")
	m.Advance(10 * time.Second)
	if !slices.Equal(took, []string{"a", "b", "c"}) {
		t.Errorf("took %v", took)
	}
}
