package extension

import (
	"context"
	"errors"
	"net/http"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/contract/parent"
)

func TestParentReachesOnlyTheCalledMethod(t *testing.T) {
	t.Parallel()
	relay := api.Call[widgetIn, widgetOut]{Group: "relay", Method: "poke", Action: "mesh:relay:poke", Kind: api.Mutation}
	var seen journal
	widgets := widgetsExtension(func(_ context.Context, c *MethodContext) error {
		seen.add("widgets=" + c.Parent.Holder)
		return nil
	})
	h, pool := startHost(t, widgets, Extension{
		Name: "relay", Catalog: Catalog{Actions: []string{relay.Action}},
		API: func(*Context) []Method {
			return []Method{Handle(relay, Options{LongPoll: true}, func(ctx context.Context, c *MethodContext, in widgetIn) (widgetOut, error) {
				seen.add("relay=" + c.Parent.Holder)
				return poke.Do(ctx, c.API, in)
			})}
		},
	})
	client := parent.Operation{Holder: "restore"}.Client(h.Context().API)
	if _, err := poke.Do(t.Context(), client, widgetIn{Tenant: "acme", Widget: "direct"}); err != nil {
		t.Fatal(err)
	}
	if _, err := relay.Do(t.Context(), client, widgetIn{Tenant: "acme", Widget: "relayed"}); err != nil {
		t.Fatal(err)
	}
	if status, body := httpPost(t, startServer(t, h, pool), poke.Path(), "secret", `{"tenant": "acme", "widget": "remote"}`); status != http.StatusOK {
		t.Fatalf("status = %d, want 200: %s", status, body)
	}
	if got, want := seen.String(), "widgets=restore relay=restore widgets= widgets="; got != want {
		t.Errorf("parents = %q, want %q", got, want)
	}
}

func TestStepsShareTheTransactionOfACall(t *testing.T) {
	t.Parallel()
	write := func(ctx context.Context, tx pgx.Tx, text string) error {
		_, err := tx.Exec(ctx, `INSERT INTO public.notes VALUES ($1)`, text)
		return err
	}
	run := func(ctx context.Context, tx pgx.Tx, in widgetIn) (out widgetOut, _ error) {
		return out, write(ctx, tx, in.Widget)
	}
	handler := func(ctx context.Context, c *MethodContext, in widgetIn) (widgetOut, error) { return run(ctx, c.Tx, in) }
	prepare := func(ctx context.Context, _ *MethodContext, in widgetIn) (func(pgx.Tx) (widgetOut, error), error) {
		return func(tx pgx.Tx) (widgetOut, error) { return run(ctx, tx, in) }, nil
	}
	method := func(name, kind string) api.Call[widgetIn, widgetOut] {
		return api.Call[widgetIn, widgetOut]{Group: "notes", Method: name, Action: "mesh:notes:add", Kind: kind}
	}
	plain := method("plain", api.Mutation)
	prepared := method("prepared", api.Mutation)
	query := method("query", api.Query)
	h, pool := startHost(t, Extension{
		Name: "notes", Catalog: Catalog{Actions: []string{plain.Action}},
		API: func(*Context) []Method {
			return []Method{
				Handle(plain, Options{}, handler), HandleInTwoSteps(prepared, Options{}, prepare), HandleInTwoSteps(query, Options{}, prepare),
			}
		},
	})
	if _, err := pool.Exec(t.Context(), `CREATE TABLE public.notes (text text)`); err != nil {
		t.Fatal(err)
	}
	refusal := &api.Error{Code: api.CodeConflict, Message: "too late"}
	for _, c := range []struct {
		method api.Call[widgetIn, widgetOut]
		result error
		want   string
	}{
		{plain, nil, "before handler"}, {plain, refusal, ""},
		{prepared, nil, "before handler"}, {prepared, refusal, ""},
		{query, nil, ""},
	} {
		steps := func(tx pgx.Tx, call func() (widgetOut, error)) error {
			if err := write(t.Context(), tx, "before"); err != nil {
				return err
			}
			if _, err := call(); err != nil {
				return err
			}
			return c.result
		}
		_, err := parent.Transact(t.Context(), h.Context().API, c.method, widgetIn{Widget: "handler"}, steps)
		if !errors.Is(err, c.result) {
			t.Errorf("%s = %v, want %v", c.method.Method, err, c.result)
		}
		var got string
		const take = `WITH taken AS (DELETE FROM public.notes RETURNING text) SELECT coalesce(string_agg(text, ' ' ORDER BY text), '') FROM taken`
		if err := pool.QueryRow(t.Context(), take).Scan(&got); err != nil {
			t.Fatal(err)
		}
		if got != c.want {
			t.Errorf("%s, with steps that return %v, has stored %q, want %q", c.method.Method, c.result, got, c.want)
		}
	}
}
