package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// moduleUpdate applies one module's changes within a reconcile pass. On success, it records the new version
// as working. On failure, it rolls back the whole module. A newer declaration can interrupt the update before
// either happens.
type moduleUpdate struct {
	*reconcilePass
	module    string
	position  int // index of this module in the order in which module updates start
	resources []DesiredResource
	steps     []Step
	release   *lastGoodRelease // the module's last working version; nil if there is nothing to roll back to
	restoring bool             // this update is a rollback to the module's last working version
	touched   bool             // the update has tried to start, replace or remove a container or service

	active       context.Context // cancelled when the update fails or a newer declaration arrives
	abort        context.CancelFunc
	reason       atomic.Pointer[rollbackReason] // the first failure that requires a rollback
	retry        atomic.Bool                    // the engine or a login is unavailable, so retry instead of rolling back
	healthChecks sync.WaitGroup
	suspended    sync.Map                 // has the IDs of the containers that the update has stopped
	standby      sync.Map                 // maps a resource id to the new container that is to take over its routes
	ready        map[string]*oneShotEvent // by resource id; fires when the resource is usable or has failed
	yielded      *oneShotEvent            // fires when the update has applied its steps or has to wait, so that the next may start
	applied      *oneShotEvent            // fires when the modules that rely on this one may start
	finished     *oneShotEvent
}

// oneShotEvent signals goroutines once. Calling fire closes the done channel; further calls do nothing.
type oneShotEvent struct {
	done chan struct{}
	fire func()
}

func newOneShotEvent() *oneShotEvent {
	done := make(chan struct{})
	return &oneShotEvent{done: done, fire: sync.OnceFunc(func() { close(done) })}
}

func (e *oneShotEvent) fired() bool {
	select {
	case <-e.done:
		return true
	default:
		return false
	}
}

func (p *reconcilePass) newModuleUpdate(module string, position int) *moduleUpdate {
	u := &moduleUpdate{
		reconcilePass: p, module: module, position: position, resources: filterByModule(p.wanted, module), release: p.releases.get(module),
		ready: map[string]*oneShotEvent{}, yielded: newOneShotEvent(), applied: newOneShotEvent(), finished: newOneShotEvent(),
	}
	_, u.restoring = p.rollbacks[module]
	u.active, u.abort = context.WithCancel(p.current) //nolint:gosec // moduleUpdate.run calls the cancel function
	for _, step := range p.steps {
		if schema.ModuleOf(step.ID) == module {
			u.steps, u.ready[step.ID] = append(u.steps, step), newOneShotEvent()
		}
	}
	if u.mustInferRollbackTarget() {
		u.release = u.inferRollbackTarget()
		u.logResourceSaveError(u.releases.saveRelease(module, u.release))
	}
	return u
}

// canRollBack reports whether a failure of this update would restore the module's last working version.
func (u *moduleUpdate) canRollBack() bool {
	return u.release != nil && !u.restoring && len(u.resources) > 0
}

// failResource records a resource's failure. If the resource differs from the module's last working version,
// failResource aborts the module's update. Otherwise the update continues, because its remaining changes may
// fix the resource.
func (u *moduleUpdate) failResource(id string, err error) {
	cause := u.secrets.redactSecrets(id, err.Error())
	u.recordFailure(id, resourceFailure{cause: cause, fault: faultOf(err), secondary: errors.As(err, new(dependencyError))})
	if engine.Unreachable(err) {
		u.retry.Store(true)
	}
	if w, _ := findResourceByID(u.resources, id); u.canRollBack() && !u.release.hasIdenticalResource(w) {
		u.reason.CompareAndSwap(nil, &rollbackReason{Resource: id, Cause: cause, Fault: faultOf(err)})
		u.abort()
	}
}

// dependencyError reports that a resource's dependency failed. Its value is the dependency's resource id.
type dependencyError string

func (e dependencyError) Error() string { return "waits for " + string(e) + ", which failed" }

// removeObsoleteResources removes the containers and services that the module no longer needs. It also
// removes any resource that is now declared with a different type. It runs before any module is updated, so
// that new resources can reuse the freed ports, names and paths.
func (u *moduleUpdate) removeObsoleteResources(ctx context.Context) {
	u.failRemovalsIfEngineDown()
	for _, step := range slices.Backward(u.steps) {
		var err error
		switch {
		case u.active.Err() != nil:
			return
		case u.isRemovalThatMustRunFirst(step):
			u.touched = u.touched || isContainerOrService(step.Type)
			err = u.removeResource(ctx, step)
		case u.restoring && step.Action == Replace && step.Type == schema.TypeContainer:
			err = u.removeReplacementContainer(ctx, step.ID)
		}
		if err != nil {
			u.failResource(step.ID, err)
		}
	}
}

// failRemovalsIfEngineDown marks this update's container removals as failed if the container engine is
// unreachable. Without this check, the host would see no containers to remove, and would wrongly report
// success.
func (u *moduleUpdate) failRemovalsIfEngineDown() {
	if u.engine == nil || u.snapshot.engineErr == nil || u.release == nil {
		return
	}
	for _, one := range u.release.Resources {
		if _, stays := findResourceByID(u.resources, one.Resource.ID); !stays && one.Resource.Type == schema.TypeContainer {
			u.failResource(one.Resource.ID, u.snapshot.engineErr)
			u.retry.Store(true)
		}
	}
}

func (u *moduleUpdate) isRemovalThatMustRunFirst(step Step) bool {
	_, changesType := findResourceByID(u.resources, step.ID)
	return step.Action == Remove && (changesType || isContainerOrService(step.Type))
}

// run applies the module's planned steps and waits for their health checks. It then records the new version
// as working, or rolls the module back.
func (u *moduleUpdate) run(ctx context.Context) {
	defer u.finished.fire()
	defer u.abort()
	u.awaitPredecessors()
	u.postponeIfLoginFailed()
	for _, step := range u.steps {
		if step.Action != Remove && step.Action != Forget && u.active.Err() == nil && !u.isRolled(step.ID) {
			u.applyStepAfterDependencies(ctx, step)
		}
	}
	u.awaitGrants(ctx)
	u.applied.fire()
	u.yielded.fire()
	u.switchTraffic(ctx)
	u.healthChecks.Wait()
	u.rollCopies(ctx)
	u.forgetHealthProgress()
	switch reason := u.reason.Load(); {
	case u.current.Err() != nil, u.retry.Load(): // superseded or postponed: the next reconcile pass resumes the update
	case reason != nil:
		u.rollBack(ctx, *reason)
	case u.restoring:
		u.removeUnusedResources(ctx, !u.anyStepFailed())
	case u.release == nil && u.anyStepFailed(), u.hasResourceThatMustNotBeRetried():
		u.removeUnusedResources(ctx, false)
	default:
		u.saveLastGoodRelease()
		u.removeUnusedResources(ctx, true)
	}
}

func (u *moduleUpdate) applyStepAfterDependencies(ctx context.Context, step Step) {
	ready := u.ready[step.ID]
	if _, already := u.lookupFailure(step.ID); already {
		ready.fire()
		return
	}
	w, _ := findResourceByID(u.resources, step.ID)
	u.awaitEarlierCopies(step, w)
	err := u.awaitDependencies(w)
	if u.active.Err() != nil {
		return
	}
	if err == nil || step.Action == Start || u.restoring {
		u.touched = u.touched || (isContainerOrService(w.Type) && !u.release.hasIdenticalResource(w))
		err = u.applyResourceStep(ctx, step, w)
	}
	if err != nil {
		u.failResource(w.ID, err)
	} else if u.isRepair(step, w) {
		u.recordRepair(step)
	}
	if err != nil || !isContainerOrService(w.Type) {
		ready.fire()
	}
}

// awaitDependencies waits for the resources listed in w.After, and returns an error if one of them is
// unusable.
func (u *moduleUpdate) awaitDependencies(w DesiredResource) error {
	for _, id := range dependencyIDs(w) {
		if owner := u.updates[schema.ModuleOf(id)]; owner != nil && owner.ready[id] != nil {
			u.awaitResourceReady(owner, id)
		}
		if f, failed := u.lookupFailure(id); failed && !f.rolledBack && !u.hasWorkingVersion(id) {
			return dependencyError(id)
		}
	}
	return nil
}

func (u *moduleUpdate) awaitResourceReady(dependencyUpdate *moduleUpdate, id string) {
	if !dependencyUpdate.ready[id].fired() || dependencyUpdate.reason.Load() != nil {
		u.yielded.fire()
	}
	if dependencyUpdate.position > u.position {
		u.applied.fire()
	}
	if u.hasRunOnceStep() { // this module has a run-once container, which may be slow; unblock the modules that rely on it after a while
		defer time.AfterFunc(u.waits.YieldAfter, u.applied.fire).Stop()
	}
	select {
	case <-dependencyUpdate.ready[id].done:
	case <-dependencyUpdate.finished.done:
	case <-u.active.Done():
	}
	if dependencyUpdate != u && dependencyUpdate.reason.Load() != nil { // the dependency's module failed, so wait for its rollback too
		select {
		case <-dependencyUpdate.finished.done:
		case <-u.active.Done():
		}
	}
}

func (u *moduleUpdate) applyResourceStep(ctx context.Context, step Step, w DesiredResource) error {
	switch w.Type {
	case schema.TypeDirectory:
		return u.applyDirectory(w)
	case schema.TypeFile:
		return u.writeDeclaredFile(w)
	case schema.TypeArchive:
		if w.SyncTo != "" {
			if _, err := u.makeDirectory(w.SyncTo, "", ""); err != nil {
				return err
			}
		}
		if err := u.activateArchiveVersion(w); err != nil {
			return err
		}
		return u.recordOwnedPath(w)
	case schema.TypeContainer:
		return u.applyContainerStep(ctx, step, w)
	case schema.TypeService:
		return u.applyServiceStep(step, w)
	}
	return fmt.Errorf("unknown resource type %q", w.Type)
}

// startHealthCheck runs check in the background and records its result. An interrupted check records nothing,
// so the resource is checked again in the next reconcile pass.
func (u *moduleUpdate) startHealthCheck(ctx context.Context, w DesiredResource, check func() error, logTail func() string) {
	u.healthChecks.Go(func() {
		defer u.ready[w.ID].fire()
		switch err := check(); {
		case err == nil:
			u.updateState(func(s *state) { delete(s.Unproven, w.ID) })
			if !u.release.hasIdenticalResource(w) {
				u.forgetStartupCrashes(w.ID)
			}
			u.callFaultInjectionHook(PointProved)
		case ctx.Err() == nil:
			u.failResource(w.ID, withLogTail(err, u.secrets.redactSecrets(w.ID, logTail())))
		}
	})
}

func (u *moduleUpdate) anyStepFailed() bool {
	return slices.ContainsFunc(u.steps, func(step Step) bool {
		_, failed := u.lookupFailure(step.ID)
		return failed
	})
}

func (u *moduleUpdate) hasResourceThatMustNotBeRetried() bool {
	held := u.snapshotState().Held
	return slices.ContainsFunc(u.resources, func(w DesiredResource) bool { return w.Spec != "" && held[w.ID].Spec == w.Spec })
}

// saveLastGoodRelease records the module's declared resources as the version to roll back to. For an
// unassigned module, it deletes that record.
func (u *moduleUpdate) saveLastGoodRelease() {
	if manifest, assigned := u.declaration.Modules[u.module]; assigned || len(u.resources) > 0 {
		u.logResourceSaveError(u.releases.saveRelease(u.module, newLastGoodRelease(manifest, u.resources)))
	} else {
		u.logResourceSaveError(u.releases.remove(u.module))
	}
	u.pruneRunOnceRecords()
	if u.touched {
		u.logResourceSaveError(u.forgetNewVolumes())
		u.callFaultInjectionHook(PointCommitted)
	}
}

// removeUnusedResources removes the resources that the module no longer uses. If fullyApplied is false, it
// keeps the files and stopped containers of the version being replaced.
func (u *moduleUpdate) removeUnusedResources(ctx context.Context, fullyApplied bool) {
	for _, step := range u.steps {
		removalDue := step.Action == Remove && fullyApplied && !u.isRemovalThatMustRunFirst(step)
		if step.Action == Forget || removalDue {
			if err := u.removeResource(ctx, step); err != nil {
				u.recordFailure(step.ID, resourceFailure{cause: err.Error()})
			}
		}
	}
	if u.snapshot.engineErr == nil {
		if err := u.cleanUpContainers(ctx, fullyApplied); err != nil {
			u.log.Warn("failed to clean up containers; the next pass retries", "module", u.module, "error", err)
		}
	}
}

// removeResource deletes a resource that is no longer part of the desired state.
func (u *moduleUpdate) removeResource(ctx context.Context, step Step) error {
	item := u.owned.get(step.ID)
	var err error
	switch {
	case step.Action == Forget:
	case step.Type == schema.TypeContainer:
		if err = u.storeCarriedFiles(ctx, u.snapshot.containers[step.ID]); err == nil {
			err = u.freeContainerName(ctx, step.ID)
		}
	case step.Type == schema.TypeService:
		err = u.supervisor.Remove(step.ID)
	case !u.isPathStillDeclared(item):
		err = removeOwnedPath(item)
	}
	if err != nil {
		return err
	}
	u.updateState(func(s *state) { delete(s.Unproven, step.ID) })
	u.callFaultInjectionHook(PointRemoved)
	u.logResourceSaveError(u.owned.remove(step.ID))
	return nil
}
