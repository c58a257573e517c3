package host

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

// unsavedContainers are the replaced containers that stay, stopped, until their files fit in a restore point. The only durable
// record of one is its name, because the disk may be full.
type unsavedContainers struct {
	files *writtenFiles

	mu       sync.Mutex
	failures map[string]failedSave // by container ID
}

type failedSave struct {
	saver *layerSaver
	point written.Point // for the report
}

// retain stops a container permanently, and hides it from updates.
func (uc *unsavedContainers) retain(ctx context.Context, saver *layerSaver, cause error) error {
	c := saver.container
	uc.files.log.Error("failed to save the files that a container has written", "resource", c.Resource(), "error", cause)
	if err := uc.setAside(ctx, c); err != nil {
		if saver.undone && len(saver.unsaved) == 0 { // a failed version without data must not keep its predecessor from resuming
			return uc.files.removeContainer(ctx, c)
		}
		return err
	}
	uc.files.setFoundData(c.ID, nil)
	uc.record(saver, cause)
	return nil
}

func (uc *unsavedContainers) setAside(ctx context.Context, c engine.Container) error {
	if err := uc.files.engine.SetRestart(ctx, c.ID, "no"); err != nil {
		return err
	}
	if err := uc.files.engine.Stop(ctx, c.ID); err != nil {
		return err
	}
	return uc.files.engine.Rename(ctx, c.ID, c.UnsavedName())
}

func (uc *unsavedContainers) record(saver *layerSaver, cause error) {
	point := saver.point
	point.Failure = cause.Error()
	point.Container = saver.container.UnsavedName()
	point.Paths = saver.unsaved[:min(len(saver.unsaved), maxListed)]
	uc.mu.Lock()
	defer uc.mu.Unlock()
	if uc.failures == nil {
		uc.failures = map[string]failedSave{}
	}
	uc.failures[saver.container.ID] = failedSave{saver, point}
}

func (uc *unsavedContainers) forget(id string) {
	uc.mu.Lock()
	defer uc.mu.Unlock()
	delete(uc.failures, id)
	trySignal(uc.files.reportDue)
}

func (uc *unsavedContainers) snapshot() map[string]failedSave {
	uc.mu.Lock()
	defer uc.mu.Unlock()
	return maps.Clone(uc.failures)
}

func (uc *unsavedContainers) points() (points []written.Point) {
	failures := uc.snapshot()
	for _, id := range slices.Sorted(maps.Keys(failures)) {
		points = append(points, failures[id].point)
	}
	return points
}

func (uc *unsavedContainers) containers() (containers []engine.Container) {
	for _, failure := range uc.snapshot() {
		containers = append(containers, failure.saver.container)
	}
	return containers
}

// discard removes containers without saving their files.
func (uc *unsavedContainers) discard(ctx context.Context, containers []engine.Container) error {
	for _, c := range containers {
		if err := uc.files.removeContainer(ctx, c); err != nil {
			return err
		}
		uc.forget(c.ID)
	}
	return nil
}

// retry saves and removes the unsaved ones among all of the node's containers, and forgets those that an operator has removed.
func (uc *unsavedContainers) retry(ctx context.Context, all []engine.Container) {
	known := uc.snapshot()
	d := uc.files.node.currentDeclaration()
	for _, c := range all {
		saver := known[c.ID].saver
		delete(known, c.ID)
		if !c.IsUnsaved() || d == nil {
			continue
		}
		if saver == nil { // the host has restarted
			saver = uc.files.newSaver(*d, c)
		}
		if err := uc.saveAndRemove(ctx, saver); err != nil {
			uc.record(saver, err)
		} else {
			uc.forget(c.ID)
		}
	}
	for id := range known {
		uc.forget(id)
	}
}

func (uc *unsavedContainers) saveAndRemove(ctx context.Context, saver *layerSaver) error {
	unlock, err := uc.files.runners.Lock(ctx, saver.point.Module)
	if err != nil {
		return err
	}
	defer unlock()
	if saver.container.Running() { // Podman starts it at boot
		if err := uc.files.engine.Stop(ctx, saver.container.ID); err != nil {
			return err
		}
	}
	if err := saver.save(ctx); err != nil {
		return err
	}
	return uc.files.removeContainer(ctx, saver.container)
}
