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

// moduleUpdate is one module's part of a pass. It ends in a commit or a rollback of the whole module,
// unless a newer declaration interrupts it.
type moduleUpdate struct {
	*pass
	module    string
	position  int // in the order in which updates start
	resources []Wanted
	steps     []Step
	release   *release // nil if there is nothing to roll back to
	restoring bool     // resources are those of the release
	touched   bool     // a container or service of the new version was attempted

	active       context.Context // ends when the update has failed or a newer declaration arrives
	abort        context.CancelFunc
	reason       atomic.Pointer[rollback] // the first failure that requires a rollback
	retry        atomic.Bool              // the engine became unreachable, so retry instead of rolling back
	healthChecks sync.WaitGroup
	ready        map[string]*event // by resource: it can be used, or has failed
	yielded      *event            // the next module may start
	finished     *event
}

// event is a one-time signal: fire closes done.
type event struct {
	done chan struct{}
	fire func()
}

func newEvent() *event {
	done := make(chan struct{})
	return &event{done: done, fire: sync.OnceFunc(func() { close(done) })}
}

func (e *event) fired() bool {
	select {
	case <-e.done:
		return true
	default:
		return false
	}
}

func (p *pass) newUpdate(module string, position int) *moduleUpdate {
	u := &moduleUpdate{
		pass: p, module: module, position: position, resources: filterByModule(p.wanted, module), release: p.releases.get(module),
		ready: map[string]*event{}, yielded: newEvent(), finished: newEvent(),
	}
	_, u.restoring = p.rollbacks[module]
	u.active, u.abort = context.WithCancel(p.current) //nolint:gosec // run calls it
	for _, step := range p.steps {
		if schema.ModuleOf(step.ID) == module {
			u.steps, u.ready[step.ID] = append(u.steps, step), newEvent()
		}
	}
	if u.needsInferredRelease() {
		u.release = u.inferRelease()
		u.logRecordError(u.releases.set(module, u.release))
	}
	return u
}

// canRollBack reports whether a failure rolls the module back to its release.
func (u *moduleUpdate) canRollBack() bool {
	return u.release != nil && !u.restoring && len(u.resources) > 0
}

// failResource records a resource's failure, and aborts the update if that changed the resource. A resource that
// fails without having changed must not block the updates that may repair it.
func (u *moduleUpdate) failResource(id string, err error) {
	cause := u.secrets.redact(id, err.Error())
	u.recordFailure(id, failure{cause: cause, secondary: errors.As(err, new(dependencyError))})
	if engine.Unreachable(err) {
		u.retry.Store(true)
	}
	if w, _ := findWanted(u.resources, id); u.canRollBack() && !u.release.contains(w) {
		u.reason.CompareAndSwap(nil, &rollback{Resource: id, Cause: cause})
		u.abort()
	}
}

// dependencyError is the id of a failed dependency.
type dependencyError string

func (e dependencyError) Error() string { return "waits for " + string(e) + ", which failed" }

// removeOutgoingResources frees the ports, names and paths of resources that are being removed, before any
// module needs them.
func (u *moduleUpdate) removeOutgoingResources(ctx context.Context) {
	u.failUnobservedRemovals()
	for _, step := range slices.Backward(u.steps) {
		var err error
		switch {
		case u.active.Err() != nil:
			return
		case u.removesEarly(step):
			u.touched = u.touched || isProgram(step.Type)
			err = u.removeResource(ctx, step)
		case u.restoring && step.Action == Replace && step.Type == schema.TypeContainer:
			err = u.removeReplacementContainer(ctx, step.ID)
		}
		if err != nil {
			u.failResource(step.ID, err)
		}
	}
}

// failUnobservedRemovals fails the removal of containers while the engine is down. The plan has no step
// for them, because it cannot see them.
func (u *moduleUpdate) failUnobservedRemovals() {
	if u.engine == nil || u.snapshot.engineErr == nil || u.release == nil {
		return
	}
	for _, one := range u.release.Resources {
		if _, stays := findWanted(u.resources, one.Resource.ID); !stays && one.Resource.Type == schema.TypeContainer {
			u.failResource(one.Resource.ID, u.snapshot.engineErr)
			u.retry.Store(true)
		}
	}
}

func (u *moduleUpdate) removesEarly(step Step) bool {
	_, changesType := findWanted(u.resources, step.ID)
	return step.Action == Remove && (changesType || isProgram(step.Type))
}

// run takes the module's steps, waits for their health checks, then commits or rolls back.
func (u *moduleUpdate) run(ctx context.Context) {
	defer u.finished.fire()
	defer u.abort()
	for _, step := range u.steps {
		if step.Action != Remove && step.Action != Forget && u.active.Err() == nil {
			u.runStep(ctx, step)
		}
	}
	u.yielded.fire()
	u.healthChecks.Wait()
	switch reason := u.reason.Load(); {
	case u.current.Err() != nil, u.retry.Load(): // the next pass resumes from what is on the machine
	case reason != nil:
		u.rollBack(ctx, *reason)
	case u.restoring:
		u.cleanUp(ctx, !u.anyFailed())
	case u.release == nil && u.anyFailed(), u.anyBlocked():
		u.cleanUp(ctx, false)
	default:
		u.commit()
		u.cleanUp(ctx, true)
	}
}

func (u *moduleUpdate) runStep(ctx context.Context, step Step) {
	ready := u.ready[step.ID]
	if _, already := u.lookupFailure(step.ID); already {
		ready.fire()
		return
	}
	w, _ := findWanted(u.resources, step.ID)
	err := u.awaitDependencies(w)
	if u.active.Err() != nil {
		return
	}
	if err == nil || step.Action == Start || u.restoring {
		u.touched = u.touched || isProgram(w.Type) && !u.release.contains(w)
		err = u.applyStep(ctx, step, w)
	}
	if err != nil {
		u.failResource(w.ID, err)
	}
	if err != nil || !isProgram(w.Type) {
		ready.fire()
	}
}

// awaitDependencies waits for the resources that w comes after, and returns an error if one is unusable.
func (u *moduleUpdate) awaitDependencies(w Wanted) error {
	for _, id := range dependencyIDs(w) {
		if owner := u.updates[schema.ModuleOf(id)]; owner != nil && owner.ready[id] != nil {
			u.awaitResource(owner, id)
		}
		if f, failed := u.lookupFailure(id); failed && !f.rolledBack && !u.hasWorkingVersion(id) {
			return dependencyError(id)
		}
	}
	return nil
}

// yieldAfter is how long a module that waits for a run-once container delays the modules after it.
const yieldAfter = 10 * time.Second

func (u *moduleUpdate) awaitResource(owner *moduleUpdate, id string) {
	if owner.position > u.position {
		u.yielded.fire()
	}
	if u.hasRunOnceStep() { // the wait for it may be indirect
		defer time.AfterFunc(yieldAfter, u.yielded.fire).Stop()
	}
	select {
	case <-owner.ready[id].done:
	case <-owner.finished.done:
	case <-u.active.Done():
	}
	if owner != u && owner.reason.Load() != nil { // wait for its rollback too
		select {
		case <-owner.finished.done:
		case <-u.active.Done():
		}
	}
}

func (u *moduleUpdate) applyStep(ctx context.Context, step Step, w Wanted) error {
	switch w.Type {
	case schema.TypeDirectory:
		return u.switchDirectory(w)
	case schema.TypeFile:
		return u.switchFile(w)
	case schema.TypeArchive:
		if w.SyncTo != "" {
			if _, err := u.makeDirectory(w.SyncTo, "", ""); err != nil {
				return err
			}
		}
		if err := u.switchArchive(w); err != nil {
			return err
		}
		return u.recordOwnedPath(w)
	case schema.TypeContainer:
		return u.switchContainer(ctx, step, w)
	case schema.TypeService:
		return u.switchService(step, w)
	}
	return fmt.Errorf("unknown type %q", w.Type)
}

// checkInBackground runs check in the background and records its result. An interrupted check has no result, so the
// resource stays unproven.
func (u *moduleUpdate) checkInBackground(ctx context.Context, w Wanted, check func() error, tail func() string) {
	u.healthChecks.Go(func() {
		defer u.ready[w.ID].fire()
		switch err := check(); {
		case err == nil:
			u.updateState(func(s *state) { delete(s.Unproven, w.ID) })
			u.callFaultHook(PointProved)
		case ctx.Err() == nil:
			u.failResource(w.ID, withLogTail(err, u.secrets.redact(w.ID, tail())))
		}
	})
}

func (u *moduleUpdate) anyFailed() bool {
	return slices.ContainsFunc(u.steps, func(step Step) bool {
		_, failed := u.lookupFailure(step.ID)
		return failed
	})
}

func (u *moduleUpdate) anyBlocked() bool {
	held := u.snapshotState().Held
	return slices.ContainsFunc(u.resources, func(w Wanted) bool { return w.Spec != "" && held[w.ID].Spec == w.Spec })
}

// commit makes the declared resources the module's release.
func (u *moduleUpdate) commit() {
	if manifest, assigned := u.declaration.Modules[u.module]; assigned || len(u.resources) > 0 {
		u.logRecordError(u.releases.set(u.module, newRelease(manifest, u.resources)))
	} else {
		u.logRecordError(u.releases.remove(u.module))
	}
	u.clearCompletedRuns()
	if u.touched {
		u.callFaultHook(PointCommitted)
	}
}

// cleanUp removes what the module no longer uses. Unless the module is complete, the files and set-aside
// containers of its other version stay.
func (u *moduleUpdate) cleanUp(ctx context.Context, complete bool) {
	for _, step := range u.steps {
		if step.Action == Forget || step.Action == Remove && complete && !u.removesEarly(step) {
			if err := u.removeResource(ctx, step); err != nil {
				u.recordFailure(step.ID, failure{cause: err.Error()})
			}
		}
	}
	if u.snapshot.engineErr == nil {
		if err := u.cleanUpContainers(ctx, complete); err != nil {
			u.log.Warn("failed to clean up containers; the next pass retries", "module", u.module, "error", err)
		}
	}
}

// removeResource deletes a resource that is no longer wanted.
func (u *moduleUpdate) removeResource(ctx context.Context, step Step) error {
	item := u.owned.get(step.ID)
	var err error
	switch {
	case step.Action == Forget:
	case step.Type == schema.TypeContainer:
		err = u.vacateContainer(ctx, step.ID)
	case step.Type == schema.TypeService:
		err = u.supervisor.Remove(step.ID)
	case !u.wantsPath(item):
		err = removePath(item)
	}
	if err != nil {
		return err
	}
	u.updateState(func(s *state) { delete(s.Unproven, step.ID) })
	u.callFaultHook(PointRemoved)
	u.logRecordError(u.owned.remove(step.ID))
	return nil
}
