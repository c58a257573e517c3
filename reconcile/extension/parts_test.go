package extension

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/schema"
)

func TestRegistrationValidatesParts(t *testing.T) {
	t.Parallel()
	with := func(name string, parts ...Part) Extension { return Extension{Name: name, Parts: parts} }
	vault := Driver("vault", "1", 1)
	for name, c := range map[string]struct {
		config      Config
		wantInError []string // nil if registration succeeds
	}{
		"a zero part":    {Config{Extensions: []Extension{with("a", Part{})}}, []string{"extension a", "constructor"}},
		"struct literal": {Config{Extensions: []Extension{with("a", Part{Kind: KindDriver, ID: "x", Version: "1"})}}, []string{"extension a", "driver:x@1"}},
		"duplicate": {
			Config{Extensions: []Extension{with("a", vault)}, Plugins: []Extension{Plugin("b", with("", vault))}},
			[]string{"extension a", "extension b", "driver:vault@1"},
		},
		"also at top level": {
			Config{Extensions: []Extension{with("a", vault)}, Parts: []Part{vault}}, []string{"extension a", "the program", "driver:vault@1"},
		},
		"other versions": {Config{Extensions: []Extension{with("a", vault)}, Parts: []Part{Driver("vault", "2", 1)}}, nil},
		"another kind":   {Config{Extensions: []Extension{with("a", vault, EventSink("vault", "1", discardEvents))}}, nil},
	} {
		message := registrationError(t, c.config)
		if (message == "") != (c.wantInError == nil) {
			t.Errorf("%s: error = %q, want it to mention %q", name, message, c.wantInError)
		}
		for _, want := range c.wantInError {
			if !strings.Contains(message, want) {
				t.Errorf("%s: error %q does not contain %q", name, message, want)
			}
		}
	}
}

func discardEvents(context.Context, []Entry) error { return nil }

func TestRegistrationRejectsInvalidExtensionsWithoutDatabase(t *testing.T) {
	t.Parallel()
	kind := command.Kind{Name: "node.polish", Lane: command.LaneBulk, Timeout: time.Minute, Payload: struct{}{}}
	own := Extension{Name: "commands", CommandKinds: []command.Kind{kind}}
	// Store is nil, so any database access would panic.
	for _, e := range []Extension{
		{Name: "X"}, {Name: "own"}, {Name: "a", Requires: []string{"missing"}}, {Name: "a", Parts: []Part{{}}},
		{Name: "a", CommandKinds: []command.Kind{kind}}, {Name: "a", Catalog: Catalog{Actions: []string{"x"}}},
	} {
		if registrationError(t, Config{Extensions: []Extension{own, {Name: "own"}, e}}) == "" {
			t.Errorf("%+v was accepted", e)
		}
	}
}

func TestStatusHandlersRunInOrderWithConfigReportLast(t *testing.T) {
	t.Parallel()
	j := &journal{}
	note := func(name string) StatusHandler {
		return func(context.Context, *Context, pgx.Tx, schema.Report) error { j.add(name); return nil }
	}
	h, _ := startHostWithConfig(t, Config{
		Report: note("configured"),
		Extensions: []Extension{
			{Name: "health", StatusHandlers: []StatusHandler{note("health")}}, {Name: "a", StatusHandlers: []StatusHandler{note("a1"), note("a2")}},
		},
		Plugins: []Extension{Plugin("p", Extension{StatusHandlers: []StatusHandler{note("p")}})},
	})
	err := h.Context().Transact(t.Context(), func(tx pgx.Tx) error { return h.HandleReport(t.Context(), tx, schema.Report{Node: "n1"}) })
	if err != nil || j.String() != "health a1 a2 p configured" {
		t.Errorf("handlers = %s, error = %v; want health a1 a2 p configured", j, err)
	}
}

func TestPartsFromConfigAndPluginsAreFound(t *testing.T) {
	t.Parallel()
	refuse := func(word string) AttestorFunc {
		return func(_ context.Context, machine Attestation) error {
			if machine.Node == word {
				return errors.New("not " + word)
			}
			return nil
		}
	}
	h := newHost(t, Config{
		Parts:   []Part{Driver("top", "1", "a"), Attestor("top", "1", refuse("n1"))},
		Plugins: []Extension{Plugin("p", Extension{Parts: []Part{Driver("part", "1", "b"), Driver("part", "2", "c"), Attestor("part", "1", refuse("n2"))}})},
	})
	registry := h.Context().Registry
	for id, want := range map[string]string{"top": "a", "part": "c", "none": ""} {
		if got, ok := DriverOf[string](registry, id); got != want || ok != (want != "") {
			t.Errorf("DriverOf(%s) = %q, %v; want %q", id, got, ok, want)
		}
	}
	if _, ok := DriverOf[int](registry, "top"); ok {
		t.Error("DriverOf returned a driver of the wrong type")
	}
	for node, want := range map[string]bool{"n1": false, "n2": false, "n3": true} {
		if err := Attest(t.Context(), registry, Attestation{Node: node}); (err == nil) != want {
			t.Errorf("Attest(%s) = %v, want accepted = %v", node, err, want)
		}
	}
}

func TestRegistryListsRegisteredItems(t *testing.T) {
	t.Parallel()
	kind := command.Kind{Name: "node.polish", Lane: command.LaneBulk, Timeout: time.Minute, Payload: struct{}{}}
	h := newHost(t, Config{Extensions: []Extension{{Name: "a", CommandKinds: []command.Kind{kind}, Parts: []Part{Driver("d", "1", true)}}}})
	c := h.Context()
	found, known := c.Registry.CommandKind("node.polish")
	if _, driver := DriverOf[bool](c.Registry, "d"); !c.Registry.Hosted("a") || c.Registry.Hosted("b") || !known || found.Lane != command.LaneBulk || !driver {
		t.Error("Registry does not match the registered extension, command kind and driver")
	}
	if c.Workflows != nil || c.Usage != nil {
		t.Error("Workflows or Usage is set, want nil without a provider")
	}
}

func TestContextHasTypePrefixAndLogger(t *testing.T) {
	t.Parallel()
	for given, want := range map[string]string{"": "mesh-", "acme-": "acme-"} {
		var logged bytes.Buffer
		h := newHost(t, Config{TypePrefix: given, Log: slog.New(slog.NewTextHandler(&logged, &slog.HandlerOptions{Level: slog.LevelDebug}))})
		c := h.Context()
		if c.TypePrefix != want {
			t.Errorf("TypePrefix configured as %q = %q, want %q", given, c.TypePrefix, want)
		}
		c.Log.Debug("1")
		c.Log.Info("2")
		c.Log.Warn("3")
		c.Log.Error("4")
		if got := strings.Count(logged.String(), "extension=server"); got != 4 {
			t.Errorf("got %d log records, want 4", got)
		}
	}
}

func TestSelfCheckResponseIncludesAllFindingFields(t *testing.T) {
	t.Parallel()
	finding := api.Finding{Check: "a.b", Severity: SeverityInfo, Message: "m", Fix: "f", Count: 2}
	h, pool := startHost(t, Extension{Name: "a", SelfCheck: func(context.Context, *Context) ([]api.Finding, error) { return []api.Finding{finding}, nil }})
	_, text := httpPost(t, startServer(t, h, pool), "/api/mesh/system/selfCheck", "secret", "{}")
	if !strings.Contains(text, `{"check":"a.b","severity":"info","message":"m","fix":"f","count":2}`) {
		t.Errorf("response = %s, want the finding with all its fields", text)
	}
}

func TestSelfCheckIsReadOnly(t *testing.T) {
	t.Parallel()
	h, _ := startHost(t, widgetsExtension(nil), Extension{Name: "writer", SelfCheck: func(ctx context.Context, c *Context) ([]api.Finding, error) {
		return nil, c.Transact(ctx, func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, `INSERT INTO mesh.widgets (id, tenant) VALUES ('w', 't')`)
			return err
		})
	}})
	if found := h.SelfCheck(t.Context()).Findings; len(found) != 1 || !strings.Contains(found[0].Message, "read-only") {
		t.Errorf("findings = %+v, want one read-only transaction error", found)
	}
}

func TestStopReleasesLeasesAndGoroutines(t *testing.T) {
	pool := openStore(t, testenv.Database(t))
	before := runtime.NumGoroutine()
	h := newHost(t, Config{Store: pool, Extensions: []Extension{extensionWithReconciler("w", Reconciler{Name: "w", ShardBy: ShardNode})}})
	if err := h.Initialize(t.Context()); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, testenv.Timeout, "the host takes its leases", func() bool {
		var held int
		if err := pool.QueryRow(t.Context(), `SELECT count(*) FROM mesh.lease_expiry WHERE worker IS NOT NULL`).Scan(&held); err != nil {
			t.Fatal(err)
		}
		return held > 250
	})
	if err := h.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	var held, workers int
	err := pool.QueryRow(t.Context(),
		`SELECT (SELECT count(*) FROM mesh.lease_expiry WHERE worker IS NOT NULL), (SELECT count(*) FROM mesh.workers)`).Scan(&held, &workers)
	if err != nil || held != 0 || workers != 0 {
		t.Errorf("%d leases and %d workers are left, %v", held, workers, err)
	}
	testenv.Eventually(t, testenv.Timeout, "the host's goroutines exit", func() bool { return runtime.NumGoroutine() <= before+2 })
}

// Calls that share an idempotency key must run the handler only once, even when they are concurrent.
func TestIdempotencyKeyRunsCallOnce(t *testing.T) {
	t.Parallel()
	h, pool := startHost(t, widgetsExtension(nil))
	responses := make(chan string, 4)
	for range 4 {
		go func() {
			out, err := h.InvokeOnce(t.Context(), admin, "widgets/poke", "k1", []byte(`{"tenant":"t","widget":"w"}`))
			if err != nil {
				responses <- err.Error()
				return
			}
			text, _ := encodeJSON(out)
			responses <- string(text)
		}()
	}
	for range 4 {
		if response := <-responses; strings.ReplaceAll(response, " ", "") != `{"poked":"w"}` {
			t.Errorf("response = %s, want poked=w", response)
		}
	}
	if rows, events := countRows(t, pool, "widgets"), countRows(t, pool, "outbox"); rows != 1 || events != 1 {
		t.Errorf("got %d rows and %d events, want 1 each", rows, events)
	}
	for name, c := range map[string]struct{ path, key, body, code string }{
		"different request": {"widgets/poke", "k1", `{"tenant":"t","widget":"v"}`, api.CodeConflict},
		"query":             {"system/selfCheck", "k2", `{}`, api.CodeUnsupported},
		"key too long":      {"widgets/poke", strings.Repeat("k", 256), `{}`, api.CodeInvalidInput},
		"handler fails":     {"widgets/poke", "k3", `{"tenant":"t","widget":"w"}`, api.CodeInternal},
	} {
		_, err := h.InvokeOnce(t.Context(), admin, c.path, c.key, []byte(c.body))
		var apiErr *api.Error
		if !errors.As(err, &apiErr) || apiErr.Code != c.code {
			t.Errorf("%s: error = %v, want %s", name, err, c.code)
		}
	}
	// A failed call can be retried with the same idempotency key.
	if _, err := pool.Exec(t.Context(), `DELETE FROM mesh.widgets`); err != nil {
		t.Fatal(err)
	}
	if _, err := h.InvokeOnce(t.Context(), admin, "widgets/poke", "k3", []byte(`{"tenant":"t","widget":"w"}`)); err != nil {
		t.Error(err)
	}
}

func TestPluginsRegisterAfterExtensions(t *testing.T) {
	t.Parallel()
	h := newHost(t, Config{
		Plugins: []Extension{Plugin("p2", Extension{}), Plugin("p1", Extension{})}, Extensions: []Extension{{Name: "b"}, {Name: "a"}},
	})
	if got := h.Names(); !slices.Equal(got, []string{"server", "b", "a", "p2", "p1"}) {
		t.Errorf("Names() = %v, want [server b a p2 p1]", got)
	}
}

func TestPluginTablesMayHaveAnyName(t *testing.T) {
	t.Parallel()
	startHostWithConfig(t, Config{
		Plugins: []Extension{Plugin("p", Extension{Migrations: []Migration{{Name: "p/0001_x", SQL: `CREATE TABLE mesh.anything (id int)`}}})},
	})
}
