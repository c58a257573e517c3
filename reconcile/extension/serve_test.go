package extension

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
)

const pokeBody = `{"tenant":"t","widget":"w"}`

func TestHandlerRoutesExtensionsAndPlugins(t *testing.T) {
	t.Parallel()
	plugin := func(id string) Extension {
		return Plugin(id, extensionWithMethods("", noopMethod("widgets", "list", "mesh:"+id+":list")))
	}
	h, pool := startHostWithConfig(t, Config{
		Extensions: []Extension{extensionWithMethods("ours", noopMethod("widgets", "list", "mesh:ours:list"))},
		Plugins:    []Extension{plugin("acme"), plugin("other")},
	})
	server := startServer(t, h, pool)
	for path, want := range map[string]int{
		"/api/mesh/widgets/list":               200,
		"/api/mesh/plugins/acme/widgets/list":  200,
		"/api/mesh/plugins/other/widgets/list": 200,
		"/api/mesh/acme/widgets/list":          404,
		"/api/mesh/plugins/ours/widgets/list":  404,
		"/api/mesh/widgets":                    404,
	} {
		if status, body := httpPost(t, server, path, "secret", "{}"); status != want {
			t.Errorf("POST %s = %d %s, want %d", path, status, body, want)
		}
	}
	for _, verb := range []string{"GET", "PUT", "DELETE"} {
		if status, _ := httpRequest(t, server, verb, "/api/mesh/widgets/list", "secret", "{}"); status != 405 {
			t.Errorf("%s = %d, want 405", verb, status)
		}
	}
}

func TestHandlerRejectsOversizedAndNullBodies(t *testing.T) {
	t.Parallel()
	h, pool := startHostWithConfig(t, Config{Extensions: []Extension{widgetsExtension(nil)}})
	server := startServer(t, h, pool)
	large := `{"tenant":"` + strings.Repeat("t", 20<<20) + `"}`
	if status, body := httpPost(t, server, "/api/mesh/widgets/poke", "secret", large); status != 413 || !strings.Contains(body, "larger than 8192 KiB") {
		t.Errorf("20 MB body: got %d %s, want 413", status, body)
	}
	if status, body := httpPost(t, server, "/api/mesh/widgets/poke", "secret", " null "); status != 400 ||
		!strings.Contains(body, "null is not an object") {
		t.Errorf("null body: got %d %s, want 400", status, body)
	}
}

func TestOnlyOpenMethodsSkipAuthentication(t *testing.T) {
	t.Parallel()
	e := widgetsExtension(nil)
	inner := e.API
	e.API = func(c *Context) []Method {
		open := inner(c)[0]
		open.Name, open.Options.Open = "knock", true
		return append(inner(c), open)
	}
	h, pool := startHost(t, e)
	server := startServer(t, h, pool)
	if status, body := httpPost(t, server, "/api/mesh/widgets/poke", "", pokeBody); status != 401 {
		t.Errorf("normal method without a token: got %d %s, want 401", status, body)
	}
	if status, body := httpPost(t, server, "/api/mesh/widgets/knock", "", pokeBody); status != 200 {
		t.Errorf("open method without a token: got %d %s, want 200", status, body)
	}
	if status, _ := httpPost(t, server, "/api/mesh/widgets/knock", "", `{"tenant":"`+strings.Repeat("t", 2<<20)+`"}`); status != 413 {
		t.Errorf("open method with a 2 MB body: got %d, want 413", status)
	}
}

// Many or slow requests to an unauthenticated method must not delay authenticated calls.
func TestOpenMethodsLimitConcurrencyAndReadTime(t *testing.T) {
	t.Parallel()
	entered, done := make(chan struct{}, 2*maxOpenCalls), make(chan struct{})
	e := widgetsExtension(nil)
	inner := e.API
	e.API = func(c *Context) []Method {
		knock := api.Call[api.None, api.None]{Group: "widgets", Method: "knock", Action: inner(c)[0].Action, Kind: api.Query}
		return append(inner(c), Handle(knock, Options{Open: true}, func(context.Context, *MethodContext, api.None) (api.None, error) {
			entered <- struct{}{}
			<-done
			return api.None{}, nil
		}))
	}
	h, pool := startHost(t, e)
	server := startServer(t, h, pool)
	h.openTimeout = 100 * time.Millisecond
	slow, stop := io.Pipe()
	defer stop.Close()
	response, err := http.Post(server.URL+"/api/mesh/widgets/knock", "application/json", slow)
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
	if response.StatusCode != http.StatusBadRequest {
		t.Errorf("stalled body: got %d, want 400", response.StatusCode)
	}
	h.openTimeout = time.Minute

	var flood sync.WaitGroup
	for range 2 * maxOpenCalls {
		flood.Go(func() { httpPost(t, server, "/api/mesh/widgets/knock", "", "{}") })
	}
	for range maxOpenCalls {
		<-entered
	}
	if status, body := httpPost(t, server, "/api/mesh/widgets/poke", "secret", pokeBody); status != 200 {
		t.Errorf("authenticated call: got %d %s, want 200", status, body)
	}
	if n := len(entered); n > 0 {
		t.Errorf("%d open calls are running beyond the limit of %d", n, maxOpenCalls)
	}
	close(done)
	flood.Wait()
}

func TestStalledDownloadTimesOut(t *testing.T) {
	t.Parallel()
	h := newHost(t, Config{})
	h.fileTimeout = 50 * time.Millisecond
	ended := make(chan error, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.streamFileResponse(w, r, func(_ context.Context, w io.Writer) error {
			for {
				if _, err := w.Write(make([]byte, 1<<20)); err != nil {
					ended <- err
					return err
				}
			}
		})
	}))
	defer server.Close()
	response, err := http.Get(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if err := <-ended; !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("write error = %v, want deadline exceeded", err)
	}
}

func TestPluginMethodRequiresPluginPrefix(t *testing.T) {
	t.Parallel()
	h, pool := startHostWithConfig(t, Config{Plugins: []Extension{Plugin("acme", extensionWithMethods("", noopMethod("widgets", "list", "mesh:acme:list")))}})
	if status, _ := httpPost(t, startServer(t, h, pool), "/api/mesh/widgets/list", "secret", "{}"); status != 404 {
		t.Errorf("route without plugins/acme: got %d, want 404", status)
	}
}

func TestBasePathAppliesToRoutes(t *testing.T) {
	t.Parallel()
	h, pool := startHostWithConfig(t, Config{Extensions: []Extension{widgetsExtension(nil)}, BasePath: "/elsewhere"})
	server := startServer(t, h, pool)
	for path, want := range map[string]int{"/elsewhere/widgets/poke": 200, "/api/mesh/widgets/poke": 404} {
		if status, _ := httpPost(t, server, path, "secret", pokeBody); status != want {
			t.Errorf("POST %s = %d, want %d", path, status, want)
		}
	}
}

func TestRequestBodiesAreDecodedStrictly(t *testing.T) {
	t.Parallel()
	h, pool := startHost(t, widgetsExtension(nil))
	server := startServer(t, h, pool)
	for name, body := range map[string]string{
		"an unknown field":  `{"tenant":"t","widget":"w","wodget":"x"}`,
		"wrong case":        `{"Tenant":"t","widget":"w"}`,
		"duplicate field":   `{"tenant":"t","widget":"w","widget":"x"}`,
		"wrong type":        `{"tenant":1,"widget":"w"}`,
		"two values":        pokeBody + pokeBody,
		"truncated value":   `{"tenant":`,
		"a list":            `[]`,
		"the character NUL": `{"tenant":"t","widget":"w\u0000"}`,
	} {
		status, text := httpPost(t, server, "/api/mesh/widgets/poke", "secret", body)
		var p problem
		if err := json.Unmarshal([]byte(text), &p); err != nil || status != 400 || p.Code != api.CodeInvalidInput || p.Status != 400 || p.Message == "" {
			t.Errorf("%s: got %d %s, want 400 INVALID_INPUT", name, status, text)
		}
	}
	if n := countRows(t, pool, "widgets"); n != 0 {
		t.Errorf("got %d rows, want 0", n)
	}
}

func TestUnknownMethodAndFieldHaveReasons(t *testing.T) {
	t.Parallel()
	h, pool := startHost(t, widgetsExtension(nil))
	server := startServer(t, h, pool)
	for _, test := range []struct{ method, body, code, message, reason, subject string }{
		{"widgets/prod", `{}`, api.CodeNotFound, "unknown method widgets/prod", api.ReasonUnknownMethod, "widgets/prod"},
		{"widgets/poke", `{"wodget":"x"}`, api.CodeInvalidInput, "/wodget: unknown field", api.ReasonUnknownField, "/wodget"},
		{"widgets/poke", `{"widget":"w","widget":"x"}`, api.CodeInvalidInput, "/widget: duplicate field", "", ""},
	} {
		_, text := httpPost(t, server, "/api/mesh/"+test.method, "secret", test.body)
		var got api.Error
		err := json.Unmarshal([]byte(text), &got)
		want := api.Error{Code: test.code, Message: test.message, Remedy: got.Remedy, Reason: test.reason, Subject: test.subject}
		if err != nil || got != want {
			t.Errorf("%s %s: error = %s, want %+v", test.method, test.body, text, want)
		}
	}
}

func TestValidateRunsBeforeHandler(t *testing.T) {
	t.Parallel()
	calls := 0
	e := widgetsExtension(func(context.Context, *MethodContext) error { calls++; return nil })
	inner := e.API
	e.API = func(c *Context) []Method {
		methods := inner(c)
		methods[0].Options.Validate = Valid(func(in widgetIn) error {
			if in.Widget == "bad" {
				return errors.New("widget: invalid name")
			}
			return nil
		})
		return methods
	}
	h, pool := startHost(t, e)
	_, err := h.Invoke(t.Context(), admin, "widgets/poke", []byte(`{"tenant":"t","widget":"bad"}`))
	if e := (*api.Error)(nil); !errors.As(err, &e) || e.Code != api.CodeInvalidInput || calls != 0 || countRows(t, pool, "widgets") != 0 {
		t.Errorf("invalid input: error = %v, %d handler calls; want INVALID_INPUT and none", err, calls)
	}
	if _, err := h.Invoke(t.Context(), admin, "widgets/poke", []byte(pokeBody)); err != nil || calls != 1 {
		t.Errorf("valid input: error = %v, %d handler calls; want nil and 1", err, calls)
	}
}

func TestHandlerWritesCommitAtomically(t *testing.T) {
	t.Parallel()
	for name, after := range map[string]func(ctx context.Context, c *MethodContext) error{
		"success":          nil,
		"error":            func(context.Context, *MethodContext) error { return errors.New("no") },
		"panic":            func(context.Context, *MethodContext) error { panic("no") },
		"failed statement": func(ctx context.Context, c *MethodContext) error { _, err := c.Tx.Exec(ctx, `SELECT 1/0`); return err },
		"API error":        func(context.Context, *MethodContext) error { return &api.Error{Code: api.CodeConflict, Message: "no"} },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			hooks, visibleEarly := 0, 0
			h, pool := startHost(t, widgetsExtension(func(ctx context.Context, c *MethodContext) error {
				c.AfterCommit(c.Tx, func() { hooks++ })
				// Other connections must not see the handler's writes yet.
				visibleEarly = countRows(t, c.Store, "widgets")
				if after == nil {
					return nil
				}
				return after(ctx, c)
			}))
			_, err := h.Invoke(t.Context(), admin, "widgets/poke", []byte(pokeBody))
			want := 1
			if after != nil {
				want = 0
			}
			if (err == nil) != (after == nil) {
				t.Errorf("Invoke() = %v, want failure = %v", err, after != nil)
			}
			if visibleEarly != 0 {
				t.Error("a row was visible before its commit")
			}
			rows, events, work := countRows(t, pool, "widgets"), countRows(t, pool, "outbox"), countRows(t, pool, "work")
			if rows != want || events != want || work != want || hooks != want {
				t.Errorf("%d rows, %d events, %d work items, %d hooks; want %d each", rows, events, work, hooks, want)
			}
		})
	}
}

func TestHandlerAuthenticatesAndAuthorises(t *testing.T) {
	t.Parallel()
	var caller Caller
	h, pool := startHost(t, widgetsExtension(func(_ context.Context, c *MethodContext) error { caller = c.Caller; return nil }))
	server := startServer(t, h, pool)
	for token, want := range map[string]int{"": 401, "wrong": 401} {
		status, text := httpPost(t, server, "/api/mesh/widgets/poke", token, pokeBody)
		if status != want || !strings.Contains(text, api.CodeUnauthenticated) {
			t.Errorf("token %q: got %d %s, want 401", token, status, text)
		}
	}
	err := pool.Tx(t.Context(), func(tx pgx.Tx) error {
		if err := PutOperator(t.Context(), tx, "reader", "readers"); err != nil {
			return err
		}
		_, err := tx.Exec(t.Context(), `UPDATE mesh.operators SET actions = '{mesh:widgets:read,mesh:*:show}' WHERE name = 'reader'`)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if status, text := httpPost(t, server, "/api/mesh/widgets/poke", "readers", pokeBody); status != 403 ||
		!strings.Contains(text, "reader lacks permission mesh:widgets:poke") {
		t.Errorf("reader: got %d %s, want 403", status, text)
	}
	if n := countRows(t, pool, "widgets"); n != 0 {
		t.Fatalf("rejected calls wrote %d rows, want 0", n)
	}
	if status, text := httpPost(t, server, "/api/mesh/widgets/poke", "secret", pokeBody); status != 200 || text != `{"poked":"w"}`+"\n" {
		t.Errorf("admin: got %d %s, want 200", status, text)
	}
	if caller.Name != "admin" {
		t.Errorf("caller = %+v, want admin", caller)
	}
}

func TestTokensAreStoredAsHashes(t *testing.T) {
	t.Parallel()
	h, pool := startHost(t)
	startServer(t, h, pool)
	var row string
	if err := pool.QueryRow(t.Context(), `SELECT o::text FROM mesh.operators o`).Scan(&row); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(row, "secret") || strings.Contains(row, fmt.Sprintf("%x", "secret")) {
		t.Errorf("the row holds the token: %s", row)
	}
}

func TestInternalErrorDetailsAreHidden(t *testing.T) {
	t.Parallel()
	h, pool := startHost(t, widgetsExtension(func(context.Context, *MethodContext) error { return errors.New("password=hunter2") }))
	status, text := httpPost(t, startServer(t, h, pool), "/api/mesh/widgets/poke", "secret", pokeBody)
	if status != 500 || strings.Contains(text, "hunter2") || !strings.Contains(text, api.CodeInternal) {
		t.Errorf("got %d %s, want 500 INTERNAL without the error text", status, text)
	}
}

func TestQueriesAreReadOnlyAndLongPollsHaveNoTransaction(t *testing.T) {
	t.Parallel()
	call := func(name string, options Options, f func(ctx context.Context, c *MethodContext) error) Method {
		return Handle(api.Call[api.None, api.None]{Group: "g", Method: name, Action: "mesh:g:read", Kind: api.Query}, options,
			func(ctx context.Context, c *MethodContext, _ api.None) (api.None, error) {
				return api.None{}, f(ctx, c)
			})
	}
	e := extensionWithMethods("g",
		call("write", Options{}, func(ctx context.Context, c *MethodContext) error {
			_, err := c.Tx.Exec(ctx, `DELETE FROM mesh.operators`)
			return err
		}),
		call("wait", Options{LongPoll: true}, func(_ context.Context, c *MethodContext) error {
			if c.Tx != nil {
				t.Error("a long poll holds a transaction")
			}
			return nil
		}))
	h, pool := startHost(t, e)
	server := startServer(t, h, pool)
	if status, _ := httpPost(t, server, "/api/mesh/g/write", "secret", ""); status != 500 || countRows(t, pool, "operators") != 1 {
		t.Errorf("query that writes: got %d, want 500 and no change", status)
	}
	if status, text := httpPost(t, server, "/api/mesh/g/wait", "secret", ""); status != 200 {
		t.Errorf("long poll: got %d %s, want 200", status, text)
	}
}

func TestMetricsCountCallsAndRuns(t *testing.T) {
	t.Parallel()
	e := widgetsExtension(nil)
	e.Reconcilers = extensionWithReconciler("x", Reconciler{Name: "widgets", ShardBy: ShardNone}).Reconcilers
	h, pool := startHost(t, e)
	server := startServer(t, h, pool)
	httpPost(t, server, "/api/mesh/widgets/poke", "secret", pokeBody)
	if _, err := h.Tick(t.Context(), "widgets"); err != nil {
		t.Fatal(err)
	}
	_, text := httpRequest(t, server, "GET", "/metrics", "", "")
	for _, want := range []string{
		`mesh_method_seconds_count{code="OK",method="widgets/poke"} 1`,
		`mesh_reconcile_seconds_count{outcome="DONE",reconciler="widgets"} 1`,
	} {
		if !strings.Contains(text, want) {
			t.Errorf("metrics do not contain %s", want)
		}
	}
}

func TestForbiddenSuggestsALimitedGrant(t *testing.T) {
	t.Parallel()
	for want, resources := range map[string][]Resource{
		"dev ROLE":                          nil,
		"dev ROLE --on module/shop,node/n1": {{Type: "module", ID: "shop"}, {Type: "node", ID: "n1"}},
	} {
		refusal, _ := errors.AsType[*api.Error](Forbidden(Caller{Name: "dev"}, "mesh:resources:logs", resources...))
		if !strings.HasSuffix(refusal.Remedy, want) {
			t.Errorf("remedy = %q, want it to end with %q", refusal.Remedy, want)
		}
	}
}
