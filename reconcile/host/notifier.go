package host

import (
	"context"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/host/internal/runner"
)

// notifier wakes the runners and the monitors when the machine changes.
type notifier struct {
	*environment
	monitorsDue *dueModules
	runners     *runner.Set
	surveyDue   chan struct{}
}

// notifyModuleChanged wakes a module's runner, or all if the module is unknown, and triggers a report to the controller.
func (n *notifier) notifyModuleChanged(module string) {
	if module == "" {
		trySignal(n.surveyDue)
	} else {
		n.runners.Notify(module)
	}
	trySignal(n.reportDue)
}

// watchEngineEvents wakes a module's runner and monitors whenever one of its containers starts or stops.
func (n *notifier) watchEngineEvents(ctx context.Context) {
	if n.engine == nil {
		return
	}
	for ctx.Err() == nil {
		err := n.engine.ModuleEvents(ctx, n.ownerLabels(), func(module string) {
			n.notifyModuleChanged(module)
			n.monitorsDue.add(module)
		})
		if ctx.Err() != nil {
			return
		}
		n.log.Debug("engine event stream closed", "error", err)
		n.runners.RetryFailed()
		trySignal(n.surveyDue)
		backoff.Sleep(ctx, n.waits.EngineReconnect)
	}
}

// trySignal sends on c without blocking. It does nothing if a signal is already pending.
func trySignal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
