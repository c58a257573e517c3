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
	"github.com/mesh-control/mesh/reconcile/host/internal/runner"
	"github.com/mesh-control/mesh/schema"
)

// moduleUpdate is one attempt to apply a module's part of a declaration. On success, it records the new version
// as working. On failure, it rolls back the whole module. A newer part can interrupt the update before
// either happens.
type moduleUpdate struct {
	*updater
	*modulePlan

	turn *runner.Turn
	// current is cancelled when a newer part arrives. Use it only for waits, such as waiting for a
	// health check. Do not use it for changes to the machine, which must not be interrupted halfway.
	current       context.Context
	active        context.Context // like current, but also cancelled when the update fails
	abort         context.CancelFunc
	touched       bool                           // the update has tried to start, replace or remove a container or service
	cleansUpLater bool                           // the turn removes the old version after its report
	warning       string                         // for the module's outcome
	startSlot     func()                         // releases the slot of the last step; may be nil
	reason        atomic.Pointer[rollbackReason] // the first failure that requires a rollback
	retry         atomic.Bool                    // the engine or a login is unavailable, so retry instead of rolling back
	healthChecks  sync.WaitGroup
	askings       sync.Map // maps a resource id to its *asking
	passed        passedWaits
	suspended     sync.Map                 // has the IDs of the containers that the update has stopped
	handovers     sync.Map                 // maps a resource id to its fileHandover
	standby       sync.Map                 // maps a resource id to the new container that is to take over its routes
	ready         map[string]*oneShotEvent // by resource id; fires when the resource is usable or has failed

	mu       sync.Mutex
	failures map[string]resourceFailure
}

// oneShotEvent signals goroutines once. Calling fire closes the done channel; further calls do nothing.
type oneShotEvent struct {
	done chan struct{}
	fire func()
}

func newOneShotEvent(onFire func()) *oneShotEvent {
	done := make(chan struct{})
	return &oneShotEvent{done: done, fire: sync.OnceFunc(func() {
		close(done)
		onFire()
	})}
}

// apply runs the planned steps in a turn of the module's runner.
func (u *moduleUpdate) apply(ctx context.Context, turn *runner.Turn) {
	u.begin(turn)
	defer u.abort()
	u.removeLeftovers(ctx)
	u.downloadArtifacts(ctx)
	if len(u.steps) > 0 {
		u.callFaultInjectionHook(PointStaged)
	}
	u.beginTrial()
	u.removeObsoleteResources(ctx)
	u.releaseClaims(ctx)
	turn.Reach(runner.Released)
	u.awaitOtherModules()
	u.postponeIfLoginFailed()
	u.prepareNode(ctx)
	u.applySteps(ctx)
	u.commitOrRollBack(ctx)
}

func (u *moduleUpdate) begin(turn *runner.Turn) {
	u.turn = turn
	u.current = turn.Current
	u.active, u.abort = context.WithCancel(turn.Current) //nolint:gosec // moduleUpdate.apply calls the cancel function
	u.ready = map[string]*oneShotEvent{}
	for _, step := range u.steps {
		u.ready[step.ID] = newOneShotEvent(func() {
			if !isGrant(step.ID) { // it is ready once the provider has responded
				u.announce(step.ID)
			}
		})
	}
	for _, w := range u.resources {
		if u.ready[w.ID] == nil && !isGrant(w.ID) {
			u.announce(w.ID)
		}
	}
	if u.mustInferRollbackTarget() {
		u.release = u.planner.inferRollbackTarget(u.modulePlan)
		u.logResourceSaveError(u.releases.saveRelease(u.module, u.release))
	}
	turn.Reach(runner.Planned)
}

func (u *moduleUpdate) removeLeftovers(ctx context.Context) {
	for _, c := range u.snapshot.leftovers {
		if err := u.engine.Remove(ctx, c.ID); err != nil {
			u.log.Warn("failed to remove leftover container", "resource", c.Resource(), "error", err)
		}
	}
}

// prepareNode brings up to date what the module's new containers and services need from the node.
func (u *moduleUpdate) prepareNode(ctx context.Context) {
	if !slices.ContainsFunc(u.steps, func(step Step) bool { return isContainerOrService(step.Type) }) {
		return
	}
	if slices.ContainsFunc(u.resources, func(w DesiredResource) bool { return listensOnNode(w.Resource) }) {
		u.firewall.updateFirewall(ctx)
	}
	hasDevices := slices.ContainsFunc(u.resources, func(w DesiredResource) bool { return len(w.Devices) > 0 })
	if hasDevices || u.isAssignedDevices() {
		defer u.turn.Note("the partitioning of a GPU")()
		u.locks.partitioning.await(u.active)
	}
}

// failResource records a resource's failure. If the resource differs from the module's last working version,
// failResource aborts the module's update. Otherwise the update continues, because its remaining changes may
// fix the resource.
func (u *moduleUpdate) failResource(id string, err error) {
	cause := u.secrets.redactSecrets(id, err.Error())
	fault := faultOf(err)
	fault.Output = u.secrets.redactSecrets(id, fault.Output)
	u.recordFailure(id, resourceFailure{cause: cause, fault: fault, secondary: errors.As(err, new(dependencyError))})
	if engine.Unreachable(err) {
		u.retry.Store(true)
	}
	if w, _ := findResourceByID(u.resources, id); u.canRollBack() && !u.release.hasIdenticalResource(w) {
		u.reason.CompareAndSwap(nil, &rollbackReason{Resource: id, Cause: cause, Fault: fault})
		u.abort()
	}
}

// dependencyError reports that a resource's dependency failed. Its value is the dependency's resource id.
type dependencyError string

func (e dependencyError) Error() string { return "waits for " + string(e) + ", which failed" }

// removeObsoleteResources removes the containers and services that the module no longer needs. It also
// removes any resource that is now declared with a different type. It runs before the other steps, so
// that new resources of any module can reuse the freed ports, names and paths.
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

// applySteps creates and updates the module's resources, and waits for their health checks.
func (u *moduleUpdate) applySteps(ctx context.Context) {
	for _, step := range u.steps {
		if step.Action != Remove && step.Action != Forget && u.active.Err() == nil && !u.isRolled(step.ID) {
			u.applyStepAfterDependencies(ctx, step)
		}
	}
	u.awaitGrants(ctx)
	u.turn.Reach(runner.Applied)
	u.switchTraffic(ctx)
	u.healthChecks.Wait()
	u.awaitCrashedProcesses(ctx)
	u.rollCopies(ctx)
	u.forgetHealthProgress()
	for _, step := range u.steps {
		u.endOverlap(step.ID)
	}
}

// commitOrRollBack records the new version as working, or rolls the module back.
func (u *moduleUpdate) commitOrRollBack(ctx context.Context) {
	switch reason := u.reason.Load(); {
	case u.current.Err() != nil, u.retry.Load(): // superseded or postponed: the next turn resumes the update
	case reason != nil:
		u.rollBack(ctx, *reason)
	case u.restoring:
		u.removeUnusedResources(ctx, !u.anyStepFailed())
	case u.release == nil && u.anyStepFailed(), u.hasResourceThatMustNotBeRetried():
		u.removeUnusedResources(ctx, false)
	default:
		u.saveLastGoodRelease()
		u.startSoak(ctx)
		u.cleansUpLater = u.replacesOnlyStaticServers() && !u.isSoaking()
		if !u.cleansUpLater {
			u.removeUnusedResources(ctx, true)
		}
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
	defer u.releaseStartSlot()
	if u.takeStartSlot(step, w) != nil || u.active.Err() != nil {
		return
	}
	if err == nil || step.Action == Start || u.restoring {
		u.touched = u.touched || (isContainerOrService(w.Type) && !u.release.hasIdenticalResource(w))
		err = u.applyResourceStep(ctx, step, w)
	}
	if err != nil {
		u.failResource(w.ID, err)
	} else if u.isRepair(step, w) {
		u.node.recordRepair(step)
	}
	if err != nil || !isContainerOrService(w.Type) {
		ready.fire()
	}
}

// awaitDependencies waits for the resources listed in w.After, and returns an error if one of them is
// unusable.
func (u *moduleUpdate) awaitDependencies(w DesiredResource) error {
	for _, id := range dependencyIDs(w) {
		var result runner.Readiness
		switch owner := schema.ModuleOf(id); {
		case owner == u.module:
			u.awaitResourceReady(id)
			result = u.readinessOf(id)
		case !u.restoring:
			result = u.turn.Await(u.active, runner.Need{Module: owner, Stage: runner.Finished, Resource: id, Strict: true, Description: id})
		}
		if result.Unusable {
			return dependencyError(id)
		}
	}
	return nil
}

// awaitResourceReady waits until one of the module's resources is usable or has failed.
func (u *moduleUpdate) awaitResourceReady(id string) {
	if u.ready[id] == nil {
		return
	}
	if u.hasRunOnceStep() { // a run-once container may be slow, so unblock the modules that may rely on this one after a while
		defer time.AfterFunc(u.waits.YieldAfter, func() { u.turn.Reach(runner.Applied) }).Stop()
	}
	select {
	case <-u.ready[id].done:
	case <-u.active.Done():
	}
}

func (u *moduleUpdate) applyResourceStep(ctx context.Context, step Step, w DesiredResource) error {
	switch w.Type {
	case schema.TypeDirectory:
		return u.pathWriter.applyDirectory(u.modulePlan, w)
	case schema.TypeFile:
		return u.pathWriter.writeDeclaredFile(u.modulePlan, w)
	case schema.TypeArchive:
		if w.SyncTo != "" {
			if _, err := u.pathWriter.makeDirectory(u.modulePlan, w.SyncTo, "", ""); err != nil {
				return err
			}
		}
		if err := u.archives.activateArchiveVersion(w); err != nil {
			return err
		}
		return u.pathWriter.recordOwnedPath(u.modulePlan, w)
	case schema.TypeContainer:
		return u.applyContainerStep(ctx, step, w)
	case schema.TypeService:
		return u.applyServiceStep(step, w)
	}
	return fmt.Errorf("unknown resource type %q", w.Type)
}

// startHealthCheck runs check in the background and records its result. An interrupted check records nothing,
// so the resource is checked again in the next update.
func (u *moduleUpdate) startHealthCheck(ctx context.Context, w DesiredResource, check func() error, logTail func() string) {
	u.healthChecks.Go(func() {
		defer u.ready[w.ID].fire()
		defer u.turn.Note(describeHealthWait(w))()
		switch err := check(); {
		case err == nil:
			u.node.updateState(func(s *state) { delete(s.Unproven, w.ID) })
			if !u.release.hasIdenticalResource(w) {
				u.healthLog.forgetStartupCrashes(w.ID)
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
	held := u.node.snapshotState().Held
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
		u.logResourceSaveError(u.written.forgetNewVolumes(u.module))
		u.callFaultInjectionHook(PointCommitted)
	}
}

// removeUnusedResources removes the resources that the module no longer uses. If fullyApplied is false, it
// keeps the files and stopped containers of the version being replaced.
func (u *moduleUpdate) removeUnusedResources(ctx context.Context, fullyApplied bool) {
	// The engine cannot read the files of a container whose mounts have lost their sources.
	if u.snapshot.engineErr == nil {
		if err := u.cleanUpContainers(ctx, fullyApplied); err != nil {
			u.log.Warn("failed to clean up containers; the next update retries", "module", u.module, "error", err)
		}
	}
	for _, step := range u.steps {
		removalDue := step.Action == Remove && fullyApplied && !u.isSoaking() && !u.isRemovalThatMustRunFirst(step)
		if step.Action == Forget || removalDue {
			if err := u.removeResource(ctx, step); err != nil {
				u.recordFailure(step.ID, resourceFailure{cause: err.Error()})
			}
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
		if err = u.written.storeCarriedFiles(ctx, u.modulePlan, u.snapshot.containers[step.ID], u.suspend); err == nil {
			err = u.freeContainerName(ctx, step.ID)
		}
	case step.Type == schema.TypeService:
		done := u.turn.Note(step.ID + " to stop")
		err = u.supervisor.Remove(step.ID)
		done()
	case !u.pathWriter.isPathStillDeclared(u.modulePlan, item):
		err = removeOwnedPath(item)
	}
	if err != nil {
		return err
	}
	u.node.updateState(func(s *state) { delete(s.Unproven, step.ID) })
	u.callFaultInjectionHook(PointRemoved)
	if step.Type == schema.TypeArchive {
		u.logResourceSaveError(u.archives.archiveFiles.Forget(step.ID))
	}
	u.logResourceSaveError(u.owned.remove(step.ID))
	return nil
}

// adoptUnrecordedResources finds volumes, paths and services that this host created but has no record of, for
// example after a crash. It records them as owned by the host.
func (u *moduleUpdate) adoptUnrecordedResources() {
	u.logResourceSaveError(u.volumeStore.adopted.adoptAnonymousVolumes(u.snapshot))
	for _, w := range u.resources {
		item := u.snapshot.observed.Items[w.ID]
		if item.Made && item.Spec == w.Spec && u.owned.get(w.ID).Spec != w.Spec && w.Path != "" {
			u.logResourceSaveError(u.pathWriter.recordOwnedPath(u.modulePlan, w, u.owned.get(w.ID).Readers...))
		}
		if item.Spec == w.Spec && w.Type == schema.TypeService {
			u.logResourceSaveError(u.supervisor.Describe(w.ID, w.Trigger, u.serviceProgram(w.Resource)))
		}
	}
}

// warn adds a sentence, which may be empty, to the warning of the module's outcome.
func (u *moduleUpdate) warn(text string) {
	if u.warning != "" && text != "" {
		u.warning += "; "
	}
	u.warning += text
}

func (u *moduleUpdate) logResourceSaveError(err error) {
	if err != nil {
		u.log.Error("failed to save resource record", "error", err)
	}
}

func describeHealthWait(w DesiredResource) string {
	if w.RunOnce {
		return w.ID + " to finish"
	}
	return w.ID + " to become healthy"
}
