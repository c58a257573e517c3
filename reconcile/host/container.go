package host

import (
	"context"
	"errors"
	"slices"

	"github.com/mesh-control/mesh/reconcile/host/engine"
)

// switchContainer creates, replaces, restores, restarts or starts a container, and starts watching it.
func (u *moduleUpdate) switchContainer(ctx context.Context, step Step, w Wanted) error {
	current, previous := u.sight.containers[w.ID], u.sight.previous[w.ID]
	id := current.ID
	u.doubt(w, step)
	var err error
	switch {
	case step.Action == Start:
		id, err = u.resumeContainer(ctx, w, current)
	case step.Action == Restart:
		err = u.engine.Restart(ctx, id)
	case previous.Labels[engine.LabelSpec] == w.Spec:
		id, err = previous.ID, u.restoreContainer(ctx, previous)
	default:
		id, err = u.replaceContainer(ctx, w, func() error { return u.vacateContainer(ctx, w.ID) })
	}
	if err != nil {
		return err
	}
	if err := u.owned.set(w.ID, owned{Type: w.Type, Spec: w.Spec, Trigger: w.Trigger}); err != nil {
		return err
	}
	return u.watchContainer(ctx, w, id)
}

func (u *moduleUpdate) watchContainer(ctx context.Context, w Wanted, id string) error {
	tail := func() string { return u.engine.Tail(ctx, id, tailLines) }
	if w.RunOnce { // a rollback waits for it, so that a migration is not cut short
		u.watch(u.current, w, func() error { return u.awaitCompletion(u.current, w, id) }, tail)
		return nil
	}
	c, err := u.engine.Inspect(ctx, id)
	if err != nil {
		return err
	}
	if u.release.contains(w) || c.Labels[engine.LabelHealthcheck] == "" {
		c.Healthcheck = nil // the image's check decides only about a new definition or new archives
	}
	look := func() (vital, error) { return u.containerVital(ctx, id) }
	u.watch(u.active, w, func() error { return u.awaitHealth(w, u.paths.health(w, c), id, look) }, tail)
	return nil
}

// resumeContainer starts an existing container. It recreates one that cannot start, as after a crash of the engine.
func (u *moduleUpdate) resumeContainer(ctx context.Context, w Wanted, c engine.Container) (string, error) {
	if ended(c) || c.Running() && c.Labels[engine.LabelRestart] == "no" { // it may have finished since it was observed
		return c.ID, nil
	}
	if when, byHand := stoppedByHand(c); byHand {
		u.remember(func(s *state) { s.Stopped[w.ID] = when })
	}
	err := u.revive(ctx, c)
	if err == nil || ctx.Err() != nil {
		return c.ID, err
	}
	u.log.Warn("recreating a container that cannot be started", "resource", w.ID, "error", err)
	return u.replaceContainer(ctx, w, func() error { return u.engine.Remove(ctx, c.ID) })
}

// replaceContainer creates a container, calls vacate to free its name, and starts it.
func (u *moduleUpdate) replaceContainer(ctx context.Context, w Wanted, vacate func() error) (string, error) {
	id, err := u.createContainer(ctx, w)
	if err != nil {
		return "", err
	}
	u.at(PointCreated)
	if err := vacate(); err != nil {
		return "", err
	}
	u.at(PointSetAside)
	if err := u.engine.Rename(ctx, id, engine.Name(u.cfg.Node, w.ID)); err != nil {
		return "", err
	}
	if err := u.startContainer(ctx, id); err != nil {
		return "", err
	}
	u.at(PointStarted)
	return id, nil
}

// vacateContainer frees a resource's container name. The release's container is stopped and set aside under
// another name until the module commits; any other is removed.
func (u *moduleUpdate) vacateContainer(ctx context.Context, resource string) error {
	c, exists := u.sight.containers[resource]
	if !exists {
		return nil
	}
	if !u.reversible() || u.release.find(resource).Spec != c.Labels[engine.LabelSpec] {
		return u.retire(ctx, c)
	}
	if stale, ok := u.sight.previous[resource]; ok {
		if err := u.engine.Remove(ctx, stale.ID); err != nil {
			return err
		}
	}
	if !ended(c) && c.Labels[engine.LabelRestart] != "always" {
		u.remember(func(s *state) { s.Suspended[resource] = true })
	}
	// The policy goes first, or an engine that restarts would run both versions.
	if err := errors.Join(u.engine.SetRestart(ctx, c.ID, "no"), u.engine.Stop(ctx, c.ID)); err != nil {
		return err
	}
	return u.engine.Rename(ctx, c.ID, engine.PreviousName(u.cfg.Node, resource))
}

// retire removes a container. It skips the graceful stop only for one that never worked and has no data to save.
func (u *moduleUpdate) retire(ctx context.Context, c engine.Container) error {
	unproven := u.sight.unproven[c.Resource()] == c.Labels[engine.LabelSpec] && c.Labels[engine.LabelRestart] != "no"
	if c.Running() && (!unproven || slices.ContainsFunc(c.Mounts, func(m engine.Mount) bool { return m.Writable })) {
		_ = u.engine.Stop(ctx, c.ID) // the removal kills one that does not stop
	}
	return u.engine.Remove(ctx, c.ID)
}

// retireSuccessor removes the container that took the place of a set-aside one.
func (u *moduleUpdate) retireSuccessor(ctx context.Context, resource string) error {
	c, exists := u.sight.containers[resource]
	if _, setAside := u.sight.previous[resource]; !exists || !setAside {
		return nil
	}
	return u.retire(ctx, c)
}

// restoreContainer returns a set-aside container to its place, and starts it unless it had finished by itself.
// The rename comes last, so that an interrupted restore is repeated.
func (u *moduleUpdate) restoreContainer(ctx context.Context, c engine.Container) error {
	err := u.retireSuccessor(ctx, c.Resource())
	if err != nil {
		return err
	}
	if !ended(c) || u.remembered().Suspended[c.Resource()] {
		err = u.revive(ctx, c)
	}
	err = errors.Join(err, u.engine.Rename(ctx, c.ID, engine.Name(u.cfg.Node, c.Resource())))
	u.forgetSuspended(c.Resource())
	return err
}

func (h *Host) forgetSuspended(resource string) {
	if h.remembered().Suspended[resource] {
		h.remember(func(s *state) { delete(s.Suspended, resource) })
	}
}

// revive starts an existing container with its declared restart policy, which it loses when it is set aside.
func (h *Host) revive(ctx context.Context, c engine.Container) error {
	policy := string(engine.RestartPolicy(c.Labels[engine.LabelRestart]))
	if c.Policy != policy {
		if err := h.engine.SetRestart(ctx, c.ID, policy); err != nil {
			return err
		}
	}
	return h.startContainer(ctx, c.ID)
}

// listContainers returns all versions of the module's containers.
func (u *moduleUpdate) listContainers(ctx context.Context) ([]engine.Container, error) {
	labels := u.labels()
	labels[engine.LabelModule] = u.module
	return u.engine.List(ctx, labels)
}

// cleanUpContainers removes the containers of other versions if the module is complete, then the files and
// permissions that only removed containers needed.
func (u *moduleUpdate) cleanUpContainers(ctx context.Context, complete bool) (err error) {
	all := u.sight.allContainers()
	if len(u.steps) > 0 {
		if all, err = u.listContainers(ctx); err != nil {
			return err
		}
	}
	var remaining []engine.Container
	for _, c := range all {
		w, _ := findWanted(u.resources, c.Resource())
		// After a rollback, a finished run of the failed version stays for its log.
		abandonedRun := w.RunOnce && c.Labels[engine.LabelSpec] != w.Spec && (!u.restoring || !ended(c))
		switch {
		case c.Labels[engine.LabelModule] != u.module:
		case c.Next || complete && (c.Previous || abandonedRun):
			if err := u.retire(ctx, c); err != nil {
				return err
			}
			u.forgetSuspended(c.Resource())
		default:
			remaining = append(remaining, c)
		}
	}
	return errors.Join(u.pruneContainerFiles(u.module, remaining), u.shareSecretFiles(ctx, remaining))
}

func (h *Host) containerVital(ctx context.Context, id string) (vital, error) {
	c, err := h.engine.Inspect(ctx, id)
	if err != nil {
		return vital{}, err
	}
	return vitalOf(c), nil
}

func vitalOf(c engine.Container) vital {
	v := vital{running: c.Running(), ended: ended(c), restarts: c.Restarts, problem: c.Error}
	if c.Status == "exited" || c.Status == "restarting" {
		code := c.ExitCode
		v.exit = &code
	}
	if policy := c.Labels[engine.LabelRestart]; c.Status == "exited" && policy == "no" {
		v.ended = true
	}
	return v
}
