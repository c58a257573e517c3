package host

import (
	"context"
	"errors"
	"sync"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/schema"
)

// errSuperseded ends a reconcile pass that a newer declaration interrupted.
var errSuperseded = errors.New("a newer declaration arrived")

// Converge makes one attempt (a reconcile pass) to apply the current declaration, and returns its outcome. If
// a newer declaration interrupts the attempt, Converge applies the newer one instead.
func (h *Host) Converge(ctx context.Context) (outcome, cause string, err error) {
	for {
		if outcome, cause, err = h.convergeOnce(ctx); !errors.Is(err, errSuperseded) {
			return outcome, cause, err
		}
	}
}

// convergeOnce runs one reconcile pass and records its outcome. It returns errSuperseded if a newer declaration interrupted the pass.
func (h *Host) convergeOnce(ctx context.Context) (outcome, cause string, err error) {
	done, err := h.lockMachine(ctx)
	if err != nil {
		return "", "", err
	}
	current, interrupt := context.WithCancel(ctx)
	defer interrupt()
	h.mu.Lock()
	d := h.declaration
	h.interrupt = interrupt
	h.mu.Unlock()
	if d == nil {
		done()
		return "", "", nil
	}
	h.guardPorts(ctx, false)
	h.allowContainers(ctx, false)
	stopRefreshing := h.refreshStatusesPeriodically(current)
	p, err := h.runReconcilePass(ctx, current, *d)
	stopRefreshing()
	p.removeUnusedNetworks(ctx)
	done()
	switch {
	case ctx.Err() != nil:
		return OutcomeFailed, ctx.Err().Error(), ctx.Err()
	case err != nil && current.Err() != nil:
		return "", "", errSuperseded
	case err != nil:
		h.recordOutcome(*d, passResult{outcome: OutcomeFailed, cause: err.Error()})
		return OutcomeFailed, err.Error(), err
	}
	if err := h.handOverToDeclaredBinary(ctx, p); err != nil {
		return "", "", err
	}
	result := p.summarizeFailures(p.allFailures())
	p.reportAllModules()
	h.recordOutcome(*d, result)
	return result.outcome, result.cause, nil
}

// recordOutcome stores the outcome of applying d only if d is still the newest declaration, because the
// host's reports describe the newest one. A success updates the last applied generation either way.
func (h *Host) recordOutcome(d schema.Declaration, result passResult) {
	s := h.snapshotState()
	changesResult := s.isCurrent(d) && result != passResult{outcome: s.Outcome, cause: s.Cause, resource: s.FailedResource}
	changesApplied := result.outcome == OutcomeApplied && s.Epoch == d.Epoch && s.Applied != d.Generation
	if !changesResult && !changesApplied {
		return
	}
	h.updateState(func(s *state) {
		if result.outcome == OutcomeApplied && s.Epoch == d.Epoch {
			s.Applied, s.AppliedHash = d.Generation, d.Hash
		}
		if s.isCurrent(d) {
			s.Outcome, s.Cause, s.FailedResource = result.outcome, result.cause, result.resource
		}
	})
	h.log.Info("pass ended", "node", d.Node, "generation", d.Generation, "outcome", result.outcome, "cause", result.cause)
	trySignal(h.resultDue)
}

// interruptReconcilePass interrupts the running reconcile pass and clears the failures of the previous
// generation. The caller holds h.mu.
func (h *Host) interruptReconcilePass() {
	if h.interrupt != nil {
		h.interrupt()
	}
	for i := range h.statuses {
		if status := &h.statuses[i]; h.failures[status.ID].cause != "" {
			status.Message, status.rolledBack = "", false
			if status.Phase == PhaseFailed {
				status.Phase = PhaseStarting
			}
		}
	}
	h.failures = map[string]resourceFailure{}
}

// refreshStatusesPeriodically updates the resource statuses in the background until stop is called. The
// host's reports would otherwise go stale during a long reconcile pass.
func (h *Host) refreshStatusesPeriodically(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for backoff.Sleep(ctx, h.waits.Poll/2) {
			h.refreshStatuses(ctx)
		}
	})
	return func() { cancel(); running.Wait() }
}
