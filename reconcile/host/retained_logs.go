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

// retainLog archives the log of a container that is about to be removed, and retains the end for `mesh logs --previous`.
func (k *logKeeper) retainLog(ctx context.Context, c engine.Container) {
	var archiving sync.WaitGroup
	archiving.Go(func() { k.finishLog(ctx, c) })
	if err := k.commandMachine().RetainLog(ctx, c.ID); err != nil {
		k.log.Warn("failed to retain the log of a container", "resource", c.Resource(), "error", err)
	}
	archiving.Wait()
}
