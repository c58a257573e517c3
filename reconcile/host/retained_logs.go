package host

import (
	"context"
	"sync"

	"github.com/mesh-control/mesh/reconcile/host/commands"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

// commandMachine returns the command handlers' view of this host.
func (h *Host) commandMachine() *commands.Machine {
	return &commands.Machine{
		Node: h.cfg.Node, Engine: h.engine, Labels: h.ownerLabels(), ServiceLog: h.supervisor.LogOf, Redact: h.secrets.redactSecrets,
		RetainedLogs: h.layout.statePath("container-logs"),
		Search:       &commands.LogSearch{Archive: h.logs, Containers: h.listLogSources, RedactLine: h.secrets.redactLine},
	}
}

// retainLogAndRemove removes a container, after archiving its log and retaining the end for `mesh logs --previous`. A log
// that cannot be retained does not prevent the removal.
func (h *Host) retainLogAndRemove(ctx context.Context, c engine.Container) error {
	var archiving sync.WaitGroup
	archiving.Go(func() { h.finishLog(ctx, c) })
	if err := h.commandMachine().RetainLog(ctx, c.ID); err != nil {
		h.log.Warn("failed to retain the log of a container", "resource", c.Resource(), "error", err)
	}
	archiving.Wait()
	return h.engine.Remove(ctx, c.ID)
}
