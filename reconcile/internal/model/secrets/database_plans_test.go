package secrets_test

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

func TestDatabaseChangesAppearInThePlan(t *testing.T) {
	m := newController(t)
	m.PushShopWithDatabase(provider)
	wantWarning := func(node, want string) {
		t.Helper()
		got := m.PlanNode(node).Warnings
		if !slices.ContainsFunc(got, func(w api.PlanWarning) bool { return strings.Contains(w.Message, want) }) {
			t.Errorf("warnings for %s = %+v, want %q", node, got, want)
		}
	}
	m.RecordBuilds(sharingProvider)
	mustCall(m, api.DatabaseUse, api.DatabaseUseIn{Module: "shop", Name: "shop", Empty: true})
	wantWarning("n1", "switches from database shop_n1 on postgres@n1 to shop on")
}

func TestDatabaseOnForgottenNodeIsReplacedOnlyOnRequest(t *testing.T) {
	m := newController(t)
	m.PushShopWithDatabase(sharingProvider)
	mustCall(m, api.AssignmentRemove, api.UnassignIn{Module: "shop", Node: "n1"})
	if notes := m.Assign("shop", "n2").Notes; !strings.Contains(strings.Join(notes, " "), "on n1, where its data is") {
		t.Errorf("notes = %q, want postgres to return to n1", notes)
	}
	expectAPIError(m, api.NodeForget, api.NodeRef{Node: "n1"}, api.CodeConflict, "--relocate-stateful")
	mustCall(m, api.NodeAbandon, api.NodeRef{Node: "n1"})
	if blocked := m.PlanNode("n2").Blocked; len(blocked) > 0 {
		t.Errorf("blocked after accepting the loss = %+v, want nothing", blocked)
	}
}

func TestDatabaseIsForgottenOnlyAfterTheProviderDropsIt(t *testing.T) {
	m := newController(t)
	n := m.PushShopWithDatabase(sharingProvider)
	mustCall(m, api.AssignmentRemove, api.UnassignIn{Module: "shop", Node: "n1"})
	conn, state := m.Dial("n1", bus.NodeAccount), command.StateFailed
	var host sync.WaitGroup
	t.Cleanup(host.Wait)
	host.Go(func() {
		_ = conn.Consume(t.Context(), bus.CommandQueue("n1"), 1, func(ctx context.Context, d bus.Delivery) error {
			body, err := json.Marshal(command.Answer{ID: d.CorrelationID, State: state, Message: "still has a grant"})
			if err != nil {
				return err
			}
			state = command.StateSucceeded
			return conn.Publish(ctx, bus.Message{
				Exchange: bus.Answers, Key: bus.KeyReport("n1") + "." + command.Topic, Body: body,
				Headers: map[string]any{command.SignatureHeader: command.Attest(n.Identity, "n1", body)},
			})
		})
	})
	in := api.DatabaseDropIn{Module: "shop"}
	expectAPIError(m, api.DatabaseDrop, in, api.CodeUnavailable, "still has a grant")
	for _, want := range []int{1, 0} {
		if got := mustCall(m, api.DatabaseDrop, in).Dropped; len(got) != want {
			t.Errorf("dropped = %+v, want %d", got, want)
		}
	}
}
