package extension

import (
	"context"
	"net/http"
	"testing"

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
