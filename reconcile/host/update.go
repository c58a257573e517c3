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
	release   *release // nil if there is nothing to return to
	restoring bool     // resources are those of the release
	touched   bool     // a container or service of the new version was attempted

	active  context.Context // ends when the update has failed or a newer declaration arrives
	abort   context.CancelFunc
	reason  atomic.Pointer[rollback] // the first failure that requires a rollback
	retry   atomic.Bool              // the engine went away, which says nothing about the new version
	proving sync.WaitGroup
	ready   map[string]*event // by resource: it can be used, or has failed
	yielded *event            // the next module may start
	settled *event
}

// event happens at most once.
type event struct {
	done chan struct{}
	fire func()
}

func newEvent() *event {
	done := make(chan struct{})
	return &event{done: done, fire: sync.OnceFunc(func() { close(done) })}
}

func (p *pass) newUpdate(module string, position int) *moduleUpdate {
	u := &moduleUpdate{
		pass: p, module: module, position: position, resources: ofModule(p.wanted, module), release: p.releases.get(module),
		ready: map[string]*event{}, yielded: newEvent(), settled: newEvent(),
	}
	_, u.restoring = p.rollbacks[module]
	u.active, u.abort = context.WithCancel(p.current) //nolint:gosec // run calls it
	for _, step := range p.steps {
		if moduleOf(step.ID) == module {
			u.steps, u.ready[step.ID] = append(u.steps, step), newEvent()
		}
	}
	if u.needsInferredRelease() {
		u.release = u.inferRelease()
		u.note(u.releases.set(module, u.release))
	}
	return u
}

// reversible reports whether a failure returns the module to its release.
func (u *moduleUpdate) reversible() bool {
	return u.release != nil && !u.restoring && len(u.resources) > 0
}

// failWith records a resource's failure, and aborts the update if that changed the resource. A resource that
// fails without having changed must not block the updates that may repair it.
func (u *moduleUpdate) failWith(id string, err error) {
	cause := u.secrets.redact(id, err.Error())
	u.fail(id, failure{cause: cause, notice: errors.As(err, new(dependencyError))})
	if engine.Unreachable(err) {
		u.retry.Store(true)
	}
	if w, _ := findWanted(u.resources, id); u.reversible() && !u.release.contains(w) {
		u.reason.CompareAndSwap(nil, &rollback{Resource: id, Cause: cause})
		u.abort()
	}
}

// dependencyError is the id of a failed resource that another comes after.
type dependencyError string

func (e dependencyError) Error() string { return "waits for " + string(e) + ", which failed" }

// vacate frees the ports, names and paths of resources that are leaving, before any module needs them.
func (u *moduleUpdate) vacate(ctx context.Context) {
	u.failUnobservedRemovals()
	for _, step := range slices.Backward(u.steps) {
		var err error
		switch {
		case u.active.Err() != nil:
			return
		case u.removesEarly(step):
			u.touched = u.touched || isProgram(step.Type)
			err = u.remove(ctx, step)
		case u.restoring && step.Action == Replace && step.Type == schema.TypeContainer:
			err = u.retireSuccessor(ctx, step.ID)
		}
		if err != nil {
			u.failWith(step.ID, err)
		}
	}
}

// failUnobservedRemovals fails the removal of containers while the engine is down. The plan has no step
// for them, because it cannot see them.
func (u *moduleUpdate) failUnobservedRemovals() {
	if u.engine == nil || u.sight.engineErr == nil || u.release == nil {
		return
	}
	for _, one := range u.release.Resources {
		if _, stays := findWanted(u.resources, one.Resource.ID); !stays && one.Resource.Type == schema.TypeContainer {
			u.failWith(one.Resource.ID, u.sight.engineErr)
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
	defer u.settled.fire()
	defer u.abort()
	for _, step := range u.steps {
		if step.Action != Remove && step.Action != Forget && u.active.Err() == nil {
			u.runStep(ctx, step)
		}
	}
	u.yielded.fire()
	u.proving.Wait()
	switch reason := u.reason.Load(); {
	case u.current.Err() != nil, u.retry.Load(): // the next pass resumes from what is on the machine
	case reason != nil:
		u.rollBack(ctx, *reason)
	case u.restoring:
		u.cleanUp(ctx, !u.anyFailed())
	case u.release == nil && u.anyFailed(), u.anyHeld():
		u.cleanUp(ctx, false)
	default:
		u.commit()
		u.cleanUp(ctx, true)
	}
}

func (u *moduleUpdate) runStep(ctx context.Context, step Step) {
	ready := u.ready[step.ID]
	if _, already := u.failed(step.ID); already {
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
		err = u.take(ctx, step, w)
	}
	if err != nil {
		u.failWith(w.ID, err)
	}
	if err != nil || !isProgram(w.Type) {
		ready.fire()
	}
}

// awaitDependencies waits for the resources that w comes after, and returns an error if one is unusable.
func (u *moduleUpdate) awaitDependencies(w Wanted) error {
	for _, id := range after(w) {
		if owner := u.updates[moduleOf(id)]; owner != nil && owner.ready[id] != nil {
			u.await(owner, id)
		}
		if f, failed := u.failed(id); failed && !f.back && !u.inPlace(id) {
			return dependencyError(id)
		}
	}
	return nil
}

// yieldAfter is how long a module that waits for a run-once container delays the modules after it.
const yieldAfter = 10 * time.Second

func (u *moduleUpdate) await(owner *moduleUpdate, id string) {
	if owner.position > u.position {
		u.yielded.fire()
	}
	if w, _ := findWanted(owner.resources, id); w.RunOnce {
		defer time.AfterFunc(yieldAfter, u.yielded.fire).Stop()
	}
	select {
	case <-owner.ready[id].done:
	case <-owner.settled.done:
	case <-u.active.Done():
	}
	if owner != u && owner.reason.Load() != nil { // wait for its rollback too
		select {
		case <-owner.settled.done:
		case <-u.active.Done():
		}
	}
}

func (u *moduleUpdate) take(ctx context.Context, step Step, w Wanted) error {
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
		return u.place(w)
	case schema.TypeContainer:
		return u.switchContainer(ctx, step, w)
	case schema.TypeService:
		return u.switchService(step, w)
	}
	return fmt.Errorf("unknown type %q", w.Type)
}

// watch runs check in the background and records its result. An interrupted check has no result, so the
// resource stays unproven.
func (u *moduleUpdate) watch(ctx context.Context, w Wanted, check func() error, tail func() string) {
	u.proving.Go(func() {
		defer u.ready[w.ID].fire()
		switch err := check(); {
		case err == nil:
			u.remember(func(s *state) { delete(s.Unproven, w.ID) })
			u.at(PointProved)
		case ctx.Err() == nil:
			u.failWith(w.ID, withTail(err, u.secrets.redact(w.ID, tail())))
		}
	})
}

func (u *moduleUpdate) anyFailed() bool {
	return slices.ContainsFunc(u.steps, func(step Step) bool {
		_, failed := u.failed(step.ID)
		return failed
	})
}

func (u *moduleUpdate) anyHeld() bool {
	held := u.remembered().Held
	return slices.ContainsFunc(u.resources, func(w Wanted) bool { return w.Spec != "" && held[w.ID].Spec == w.Spec })
}

// commit makes the declared resources the module's release.
func (u *moduleUpdate) commit() {
	if manifest, assigned := u.declaration.Modules[u.module]; assigned || len(u.resources) > 0 {
		u.note(u.releases.set(u.module, newRelease(manifest, u.resources)))
	} else {
		u.note(u.releases.drop(u.module))
	}
	u.forgetCompleted()
	if u.touched {
		u.at(PointCommitted)
	}
}

// cleanUp removes what the module no longer uses. Unless the module is complete, the files and set-aside
// containers of its other version stay.
func (u *moduleUpdate) cleanUp(ctx context.Context, complete bool) {
	for _, step := range u.steps {
		if step.Action == Forget || step.Action == Remove && complete && !u.removesEarly(step) {
			if err := u.remove(ctx, step); err != nil {
				u.fail(step.ID, failure{cause: err.Error()})
			}
		}
	}
	if u.sight.engineErr == nil {
		if err := u.cleanUpContainers(ctx, complete); err != nil {
			u.log.Warn("failed to clean up containers; the next pass retries", "module", u.module, "error", err)
		}
	}
}

// remove deletes a resource that is no longer wanted.
func (u *moduleUpdate) remove(ctx context.Context, step Step) error {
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
	u.remember(func(s *state) { delete(s.Unproven, step.ID) })
	u.at(PointRemoved)
	u.note(u.owned.drop(step.ID))
	return nil
}
