package host

import (
	"context"
	"sync"

	"github.com/mesh-control/mesh/reconcile/host/commands"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

// commandMachine returns the command handlers' view of this host.
func (k *logKeeper) commandMachine() *commands.Machine {
	return &commands.Machine{
		Node: k.cfg.Node, Engine: k.engine, Labels: k.ownerLabels(), ServiceLog: k.supervisor.LogOf, Redact: k.secrets.redactSecrets,
		RetainedLogs: k.layout.statePath("container-logs"),
		Search:       &commands.LogSearch{Archive: k.logs, Containers: k.listLogSources, RedactLine: k.secrets.redactLine},
	}
}

// retainLogAndRemove removes a container, after archiving its log and retaining the end for `mesh logs --previous`. A log
// that cannot be retained does not prevent the removal.
func (k *logKeeper) retainLogAndRemove(ctx context.Context, c engine.Container) error {
	var archiving sync.WaitGroup
	archiving.Go(func() { k.finishLog(ctx, c) })
	if err := k.commandMachine().RetainLog(ctx, c.ID); err != nil {
		k.log.Warn("failed to retain the log of a container", "resource", c.Resource(), "error", err)
	}
	archiving.Wait()
	return k.engine.Remove(ctx, c.ID)
}
