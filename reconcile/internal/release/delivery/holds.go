package delivery

import (
	"context"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
)

// Reason codes for a module that another change is working on.
const (
	dataBusy    = "DataBusy"
	dataAhead   = "DataAhead"
	dataDeleted = "DataDeleted"
	beingScaled = "BeingScaled"
	// NewerThanBackup holds a module that has a [KeptVersion].
	NewerThanBackup = "NewerThanBackup"
)

// readBusyModules returns why a push must leave alone each module that is being restored, moved, removed or scaled, or is left incomplete.
func readBusyModules(ctx context.Context, q inventory.Queryer, unfinished Unfinished, incomplete map[string]*api.Error) (map[string]api.Blocked, error) {
	busy := map[string]api.Blocked{}
	for _, module := range unfinished.Scaled {
		busy[module] = api.Blocked{Module: module, Reason: beingScaled, Message: "it is being scaled", Remedy: "push again when that has ended; mesh status shows it"}
	}
	for module, refusal := range incomplete {
		busy[module] = api.Blocked{Module: module, Reason: dataBusy, Message: refusal.Message, Remedy: refusal.Remedy}
	}
	holds, err := moduledata.Holds(ctx, q)
	for module, hold := range holds {
		busy[module] = api.Blocked{Module: module, Reason: dataBusy, Message: hold.String() + " is in progress", Remedy: hold.Remedy()}
		if hold.Kind == moduledata.UnfinishedRemoval {
			busy[module] = api.Blocked{Module: module, Reason: dataDeleted, Message: "its removal did not finish", Remedy: hold.Remedy()}
		}
	}
	return busy, err
}

// stopIncomplete returns the state in which a node keeps its held modules. The last declaration of a restored mesh is the
// backup's, which still runs the modules whose data has been lost since.
func stopIncomplete(last Pushed, incomplete map[string]*api.Error) splice.State {
	kept := last.State
	if !last.Restored {
		return kept
	}
	for module := range incomplete {
		kept = kept.WithoutWorkloads(module)
	}
	return kept
}

// withoutBusyModules returns next without its changes to busy modules, and the reasons.
func withoutBusyModules(busy map[string]api.Blocked, last, next splice.State) (splice.State, []api.Blocked, error) {
	if len(busy) == 0 {
		return next, nil, nil
	}
	var blocked []api.Blocked
	result := next
	for _, module := range splice.Changed(last, next) {
		if reason, isBusy := busy[module]; isBusy && reason.Reason != dataDeleted {
			result, blocked = result.WithConsumer(last, module), append(blocked, reason)
		}
	}
	// After a restore of the mesh, even the last declaration can have a module whose data is partly deleted.
	for _, module := range slices.Sorted(maps.Keys(busy)) {
		if busy[module].Reason != dataDeleted {
			continue
		}
		if without := result.WithConsumer(splice.Empty(next.Node), module); len(without.Resources) < len(result.Resources) {
			result, blocked = without, append(blocked, busy[module])
		}
	}
	if len(blocked) == 0 {
		return next, nil, nil
	}
	result, err := result.Arranged(next)
	return result, blocked, err
}
