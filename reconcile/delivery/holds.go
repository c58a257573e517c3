package delivery

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/splice"
	"github.com/mesh-control/mesh/reconcile/inventory"
)

// Reason codes for a module whose data is changing place.
const (
	dataBusy  = "DataBusy"
	dataAhead = "DataAhead"
)

// readBusyModules returns why a push must leave alone each module that is being restored or moved, or is left incomplete.
func readBusyModules(ctx context.Context, q inventory.Queryer) (map[string]api.Blocked, error) {
	incomplete, err := inventory.IncompleteData(ctx, q)
	if err != nil {
		return nil, err
	}
	busy := map[string]api.Blocked{}
	for module, refusal := range incomplete {
		busy[module] = api.Blocked{Module: module, Reason: dataBusy, Message: refusal.Message, Remedy: refusal.Remedy}
	}
	holds, err := moduledata.Holds(ctx, q)
	for module, hold := range holds {
		busy[module] = api.Blocked{Module: module, Reason: dataBusy, Message: hold.String() + " is in progress", Remedy: hold.Remedy()}
	}
	return busy, err
}

// withoutBusyModules returns next without its changes to busy modules, and the reasons.
func withoutBusyModules(busy map[string]api.Blocked, last, next splice.State) (splice.State, []api.Blocked, error) {
	if len(busy) == 0 {
		return next, nil, nil
	}
	var blocked []api.Blocked
	result := next
	for _, module := range splice.Changed(last, next) {
		if reason, isBusy := busy[module]; isBusy {
			result, blocked = result.WithConsumer(last, module), append(blocked, reason)
		}
	}
	if len(blocked) == 0 {
		return next, nil, nil
	}
	result, err := result.Arranged(next)
	return result, blocked, err
}
