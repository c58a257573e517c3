package host

import (
	"context"
	"errors"
	"slices"

	"github.com/mesh-control/mesh/reconcile/host/engine"
)

// applyContainerStep creates, replaces, restores, restarts or starts a container, then starts its health
// check.
func (u *moduleUpdate) applyContainerStep(ctx context.Context, step Step, w DesiredResource) error {
	current, previous := u.snapshot.containers[w.ID], u.snapshot.previous[w.ID]
	id := current.ID
	u.healthLog.markHealthPending(w, step)
	var err error
	switch {
	case step.Action == Start:
		id, err = u.startOrRecreateContainer(ctx, w, current)
	case step.Action == Restart:
		err = u.routes.restartContainer(ctx, current)
	case previous.Labels[engine.LabelSpec] == w.Spec:
		id, err = previous.ID, u.restoreContainer(ctx, previous)
	default:
		id, err = u.replaceContainer(ctx, w, func() error { return u.freeContainerName(ctx, w.ID) })
	}
	if err != nil {
		return err
	}
	if err := u.owned.set(w.ID, ownedResource{Type: w.Type, Spec: w.Spec, Trigger: w.Trigger}); err != nil {
		return err
	}
	return u.startContainerHealthCheck(ctx, w, id)
}

func (u *moduleUpdate) startContainerHealthCheck(ctx context.Context, w DesiredResource, id string) error {
	tail := func() string { return u.engine.Tail(ctx, id, tailLines) }
	if w.RunOnce { // wait for the container to exit even if the update fails: a rollback must not interrupt, say, a database migration
		u.startHealthCheck(u.current, w, func() error { return u.awaitRunOnceExit(u.current, w, id) }, tail)
		return nil
	}
	c, err := u.engine.Inspect(ctx, id)
	if err != nil {
		return err
	}
	if u.release.hasIdenticalResource(w) || c.Labels[engine.LabelHealthcheck] == "" {
		c.Healthcheck = nil // skip the image's HEALTHCHECK if this version has worked before or an older mesh-host created the container
	}
	wait := u.observer.newHealthWait(u.modulePlan, w, c)
	wait.onHealthy = u.ready[w.ID].fire
	u.startHealthCheck(u.active, w, func() (err error) {
		if len(w.Routes) > 0 {
			err = u.awaitRoutedContainer(ctx, w, wait)
		} else {
			err = u.awaitHealth(w, wait)
		}
		if err == nil {
			u.written.recordReady(ctx, c)
		}
		return err
	}, tail)
	return nil
}

// startOrRecreateContainer starts an existing container. If the start fails, as it can after an engine crash,
// the container is recreated.
func (u *moduleUpdate) startOrRecreateContainer(ctx context.Context, w DesiredResource, c engine.Container) (string, error) {
	// A run-once container must not run twice, so skip it if it has finished. Also skip it if it was last
	// seen running, because it may have finished since.
	mayHaveFinished := c.Running() && c.Labels[engine.LabelRestart] == "no"
	if hasFinished(c) || mayHaveFinished {
		return c.ID, nil
	}
	if when, manual := stoppedManually(c); manual {
		u.node.updateState(func(s *state) { s.Stopped[w.ID] = when })
	}
	err := u.startWithDeclaredRestartPolicy(ctx, c)
	if err == nil || ctx.Err() != nil {
		return c.ID, err
	}
	u.log.Warn("recreating a container that cannot be started", "resource", w.ID, "error", err)
	return u.replaceContainer(ctx, w, func() error { return u.saveDataAndRemove(ctx, c) })
}

// replaceContainer replaces a resource's container and returns the new container's ID. It creates the new
// container under a temporary name, then calls freeName to release the old container's name. Finally, it
// gives the new container that name and starts it.
func (u *moduleUpdate) replaceContainer(ctx context.Context, w DesiredResource, freeName func() error) (string, error) {
	id, err := u.createContainer(ctx, w)
	if err != nil {
		return "", err
	}
	u.callFaultInjectionHook(PointCreated)
	if err := freeName(); err != nil {
		return "", err
	}
	u.callFaultInjectionHook(PointSetAside)
	if err := u.engine.Rename(ctx, id, engine.Name(u.cfg.Node, w.ID)); err != nil {
		return "", err
	}
	if err := u.written.parking.deleteStale(ctx, engine.Container{ID: id}); err != nil {
		u.log.Warn("failed to delete a volume whose files are in the container", "resource", w.ID, "error", err)
	}
	if err := u.startContainer(ctx, id); err != nil {
		return "", err
	}
	u.callFaultInjectionHook(PointStarted)
	return id, nil
}

// freeContainerName moves a resource's current container out of the way, so that a new container can use the
// same name. If the current container is the last working version, it is renamed ("set aside") for a
// possible rollback. Otherwise it is removed.
func (u *moduleUpdate) freeContainerName(ctx context.Context, resource string) error {
	c, exists := u.snapshot.containers[resource]
	previous, hasPrevious := u.snapshot.previous[resource]
	if exists && u.canRollBack() && u.release.findResource(resource).Spec == c.Labels[engine.LabelSpec] {
		if hasPrevious {
			if err := u.stopAndRemoveContainer(ctx, previous); err != nil {
				return err
			}
		}
		if err := u.suspendUnlessServing(ctx, c); err != nil {
			return err
		}
		return u.engine.Rename(ctx, c.ID, engine.PreviousName(u.cfg.Node, resource))
	}
	if exists {
		if err := u.stopAndRemoveContainer(ctx, c); err != nil {
			return err
		}
	}
	if previous.Running() { // left serving by an interrupted update, but this version may be unable to run beside it
		return u.suspendUnlessServing(ctx, previous)
	}
	return nil
}

// suspendUnlessServing stops a container that is kept for rollback, unless it can serve its routes during the update.
func (u *moduleUpdate) suspendUnlessServing(ctx context.Context, c engine.Container) error {
	if u.keepsServing(c) {
		return nil
	}
	return u.suspend(ctx, c)
}

// suspend stops a container so that a rollback can start it again.
func (u *moduleUpdate) suspend(ctx context.Context, c engine.Container) error {
	if _, done := u.suspended.Load(c.ID); done {
		return nil
	}
	u.releaseStartSlot()
	defer u.turn.Note(c.Resource() + " to stop")()
	u.askBeforeStop(ctx, c)
	u.drainContainer(ctx, c)
	if !hasFinished(c) && c.Labels[engine.LabelRestart] != "always" {
		u.node.updateState(func(s *state) { s.Suspended[c.Resource()] = true })
	}
	// Clear the old container's restart policy first, or an engine restart would start it alongside its
	// replacement.
	if err := errors.Join(u.engine.SetRestart(ctx, c.ID, "no"), u.stopContainer(ctx, c)); err != nil {
		return err
	}
	u.suspended.Store(c.ID, true)
	return nil
}

const quickStopSeconds = 2

func (u *moduleUpdate) stopContainer(ctx context.Context, c engine.Container) error {
	if u.mayStopQuickly(c) {
		return u.engine.StopWithin(ctx, c.ID, quickStopSeconds)
	}
	return u.protection.stopContainer(ctx, c.ID)
}

// stopAndRemoveContainer drains, stops and removes a container. A container that was never healthy and
// has no writable mount is killed instead, because it has no data to flush.
func (u *moduleUpdate) stopAndRemoveContainer(ctx context.Context, c engine.Container) error {
	u.releaseStartSlot()
	defer u.turn.Note(c.Resource() + " to stop")()
	u.drainContainer(ctx, c)
	unproven := u.snapshot.unproven[c.Resource()] == c.Labels[engine.LabelSpec] && c.Labels[engine.LabelRestart] != "no"
	if c.Running() && (!unproven || slices.ContainsFunc(c.Mounts, func(m engine.Mount) bool { return m.Writable })) {
		_ = u.stopContainer(ctx, c) // if this fails, Remove kills the container
	}
	return u.saveDataAndRemove(ctx, c)
}

// removeReplacementContainer removes the new container that an update created, but only if the old container
// is still available for rollback.
func (u *moduleUpdate) removeReplacementContainer(ctx context.Context, resource string) error {
	c, exists := u.snapshot.containers[resource]
	if _, setAside := u.snapshot.previous[resource]; !exists || !setAside {
		return nil
	}
	return u.stopAndRemoveContainer(ctx, c)
}

// restoreContainer rolls back to the old container c, which has a temporary name during an update. It removes
// the new container and restarts c, unless c had run to completion.
//
// c gets its original name back last. If the host crashes earlier, the temporary name shows that the rollback
// is unfinished.
func (u *moduleUpdate) restoreContainer(ctx context.Context, c engine.Container) error {
	err := u.removeReplacementContainer(ctx, c.Resource())
	if err != nil {
		return err
	}
	if !hasFinished(c) || u.node.snapshotState().Suspended[c.Resource()] {
		err = u.startWithDeclaredRestartPolicy(ctx, c)
	}
	err = errors.Join(err, u.engine.Rename(ctx, c.ID, engine.Name(u.cfg.Node, c.Resource())))
	u.node.clearStoppedByHostFlag(c.Resource())
	return err
}

func (n *nodeState) clearStoppedByHostFlag(resource string) {
	if n.snapshotState().Suspended[resource] {
		n.updateState(func(s *state) { delete(s.Suspended, resource) })
	}
}

// startWithDeclaredRestartPolicy starts an existing container after restoring its declared restart policy.
// The host clears that policy on a container that it keeps for rollback.
func (e *environment) startWithDeclaredRestartPolicy(ctx context.Context, c engine.Container) error {
	policy := string(engine.RestartPolicy(c.Labels[engine.LabelRestart]))
	if c.Policy != policy {
		if err := e.engine.SetRestart(ctx, c.ID, policy); err != nil {
			return err
		}
	}
	return e.startContainer(ctx, c.ID)
}

// listContainers returns the module's containers, including old ones that are kept for rollback.
func (u *moduleUpdate) listContainers(ctx context.Context) ([]engine.Container, error) {
	listing := u.listModuleContainers(ctx, u.module)
	return listing.containers, listing.err
}

// cleanUpContainers removes the module's leftover containers, which an update created under a temporary
// ".next" name. If removeOtherVersions is set, it also removes the containers of the module's other versions.
//
// It then limits the ingress's backends, container files and access to secret files to the containers that remain.
func (u *moduleUpdate) cleanUpContainers(ctx context.Context, removeOtherVersions bool) (err error) {
	all := u.snapshot.allContainers()
	if len(u.steps) > 0 {
		if all, err = u.listContainers(ctx); err != nil {
			return err
		}
	}
	var remaining []engine.Container
	for _, c := range all {
		w, _ := findResourceByID(u.resources, c.Resource())
		// A run-once container from another version is abandoned and can be removed. During a rollback,
		// however, keep exited containers so that the failed version's log can still be read.
		abandonedRun := w.RunOnce && c.Labels[engine.LabelSpec] != w.Spec && (!u.restoring || !hasFinished(c))
		maySwitchBack := u.isSoaking() && c.Running() && hasBackend(u.trial.Before, c.Resource())
		obsolete := removeOtherVersions && (c.Previous || abandonedRun) && !maySwitchBack
		if !c.Next && !obsolete {
			remaining = append(remaining, c)
			continue
		}
		if err := u.stopAndRemoveContainer(ctx, c); err != nil {
			return err
		}
		u.node.clearStoppedByHostFlag(c.Resource())
	}
	u.syncBackends(ctx, remaining)
	isPrevious := func(c engine.Container) bool { return c.Previous }
	if removeOtherVersions && u.mayHaveChanged() && !slices.ContainsFunc(remaining, isPrevious) {
		u.written.saveChangedKeys(ctx, u.modulePlan, remaining)
	}
	mounting := slices.Concat(remaining, u.listing.unsaved, u.written.unsaved.containers())
	return errors.Join(u.containerFiles.pruneContainerFiles(u.module, mounting), u.pathWriter.grantContainersSecretAccess(ctx, u.modulePlan, remaining))
}

func (ob *observer) inspectContainerState(ctx context.Context, id string) (runState, error) {
	c, err := ob.engine.Inspect(ctx, id)
	if err != nil {
		return runState{}, err
	}
	return containerRunState(ob.engine.WithExitCause(ctx, c)), nil
}

func containerRunState(c engine.Container) runState {
	v := runState{running: c.Running(), ended: hasFinished(c), restarts: c.Restarts, startError: c.Error, memoryLimit: c.MemoryLimit, started: c.Started}
	if c.Address != "" { // otherwise it shares the node's network, or has none
		v.networkPID = c.PID
	}
	if exit := c.LastExit; exit != nil {
		v.exitCode, v.outOfMemory = new(exit.Code), exit.OutOfMemory
	}
	if policy := c.Labels[engine.LabelRestart]; c.Status == "exited" && policy == "no" {
		v.ended = true
	}
	return v
}
