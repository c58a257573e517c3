package host

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/schema"
)

// takeTurn waits until nothing else changes the machine. Passes and restarts take turns.
func (h *Host) takeTurn(ctx context.Context) (done func(), err error) {
	select {
	case h.turn <- struct{}{}:
		return func() { <-h.turn }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// restart restarts what runs, as it is, in dependency order: a definition that came meanwhile is
// left to the next pass. Each has to prove itself, as in a pass, before the next one is touched.
func (h *Host) restart(ctx context.Context, order command.Order) (any, error) {
	var in command.RestartIn
	if err := command.Decode(order.Payload, &in); err != nil {
		return nil, err
	}
	done, err := h.takeTurn(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	d := h.target()
	if d == nil {
		return nil, command.Refuse(command.NotRunning, "%s was never told what to run", h.cfg.Node)
	}
	p, err := h.prepare(ctx, *d)
	if err != nil {
		return nil, err
	}
	out := command.RestartOut{Resources: []command.Restarted{}}
	var failed error
	for _, w := range inOrder(p.wanted) {
		if !slices.Contains(in.Resources, w.ID) {
			continue
		}
		one := command.Restarted{Resource: w.ID, State: command.Untouched}
		if failed == nil && !w.RunOnce {
			began := time.Now()
			one.State = command.Running
			if p.paths.health(w, p.sight.containers[w.ID]) != nil {
				one.State = command.Healthy
			}
			if err := p.restartOne(ctx, w); err != nil {
				one.State, one.Message = command.StateFailed, err.Error()
				failed = fmt.Errorf("%s: %w", w.ID, err)
			}
			one.Millis = time.Since(began).Milliseconds()
		}
		out.Resources = append(out.Resources, one)
	}
	h.stir()
	if len(out.Resources) == 0 {
		return nil, command.Refuse(command.NotRunning, "%s is no longer told to run %v", h.cfg.Node, in.Resources)
	}
	return out, failed
}

func (p *pass) restartOne(ctx context.Context, w Wanted) error {
	container := p.sight.containers[w.ID].ID
	look := func() (vital, error) { return p.containerVital(ctx, container) }
	switch w.Type {
	case schema.TypeContainer:
		if container == "" {
			return notThere(w)
		}
		if err := p.engine.Restart(ctx, container); err != nil {
			return err
		}
	case schema.TypeService:
		before, runs := p.sight.services[w.ID]
		if !runs {
			return notThere(w)
		}
		if err := p.supervisor.Start(w.ID, before.Spec, before.Trigger, before.Program, before.Fallback); err != nil {
			return err
		}
		look = func() (vital, error) { return p.serviceVital(w.ID) }
	}
	err := p.prober.prove(ctx, p.paths.health(w, p.sight.containers[w.ID]), startup{since: time.Now()}, container, look, func() {})
	switch {
	case err == nil:
		return nil
	case container != "":
		return withTail(err, p.secrets.redact(w.ID, p.engine.Tail(ctx, container, tailLines)))
	}
	return withTail(err, p.secrets.redact(w.ID, p.supervisor.Tail(w.ID)))
}

func notThere(w Wanted) error {
	return command.Refuse(command.NotRunning, "there is no %s to restart; mesh node show says why", w.Type)
}
