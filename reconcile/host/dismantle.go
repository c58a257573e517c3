package host

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// Dismantle ends everything this host made that runs: containers with their networks, and
// services. Files and data stay where they are. It is what uninstalling a node begins with.
func (h *Host) Dismantle(ctx context.Context) error { return h.dismantle(ctx, false) }

// Destroy is [Host.Dismantle] and also deletes all volumes with their data.
func (h *Host) Destroy(ctx context.Context) error { return h.dismantle(ctx, true) }

func (h *Host) dismantle(ctx context.Context, volumes bool) error {
	var problems []error
	status := h.supervisor.Status()
	for _, id := range slices.Sorted(maps.Keys(status)) {
		problems = append(problems, h.supervisor.Remove(id))
	}
	if h.engine != nil {
		problems = append(problems, h.dismantleContainers(ctx, volumes))
	}
	for id, o := range h.owned.all() {
		if o.Type == schema.TypeContainer || o.Type == schema.TypeService {
			problems = append(problems, h.owned.drop(id))
		}
	}
	return errors.Join(problems...)
}

// RemoveImages takes what the host fetched from the mesh's registry out of the engine. Images that
// somebody's containers use stay, and are in the error.
func (h *Host) RemoveImages(ctx context.Context) error {
	if h.engine == nil {
		return nil
	}
	return h.engine.RemoveImages(ctx, h.cfg.ProxyAddress())
}

func (h *Host) dismantleContainers(ctx context.Context, volumes bool) error {
	found, err := h.engine.List(ctx, h.labels())
	if err != nil {
		return fmt.Errorf("dismantle: %w", err)
	}
	observed := sight{containers: map[string]engine.Container{}}
	for _, c := range found {
		if !c.Next && !observed.containers[c.Resource()].Previous {
			observed.containers[c.Resource()] = c
		}
	}
	problems := []error{h.adopted.adopt(observed)}
	remove := h.engine.Remove
	if volumes {
		remove = h.engine.RemoveWithVolumes
	}
	for _, c := range found {
		_ = h.engine.Stop(ctx, c.ID) // one that does not stop is killed by the removal
		problems = append(problems, remove(ctx, c.ID))
	}
	if volumes {
		problems = append(problems, h.deleteAllVolumes(ctx))
	}
	problems = append(problems, os.RemoveAll(h.layout.Path(containerFilesPath)))
	_, err = h.engine.RemoveNetworks(ctx, h.labels(), nil)
	return errors.Join(append(problems, err)...)
}
