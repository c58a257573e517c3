package delivery

import (
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/splice"
)

// Reason codes for a module whose data is changing place.
const (
	dataBusy  = "DataBusy"
	dataAhead = "DataAhead"
)

// withoutHeldModules returns next without its changes to modules that are being restored or moved, and the reasons.
func withoutHeldModules(holds map[string]moduledata.Hold, last, next splice.State) (splice.State, []api.Blocked, error) {
	if len(holds) == 0 {
		return next, nil, nil
	}
	var blocked []api.Blocked
	result := next
	for _, module := range splice.Changed(last, next) {
		if hold, held := holds[module]; held {
			result = result.WithConsumer(last, module)
			blocked = append(blocked, api.Blocked{Module: module, Reason: dataBusy, Message: hold.String() + " is in progress", Remedy: hold.Remedy()})
		}
	}
	if len(blocked) == 0 {
		return next, nil, nil
	}
	result, err := result.Arranged(next)
	return result, blocked, err
}
