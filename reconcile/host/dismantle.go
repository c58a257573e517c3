package host

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/mesh-control/mesh/internal/lostaddress"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// Dismantle stops and removes this host's containers, networks and services. Files and data are kept. It is
// the first step of uninstalling a node.
func (h *Host) Dismantle(ctx context.Context) error { return h.removeWorkloads(ctx, false) }

// Destroy is like [Host.Dismantle], but also deletes this host's volumes with their data.
func (h *Host) Destroy(ctx context.Context) error { return h.removeWorkloads(ctx, true) }

func (h *Host) removeWorkloads(ctx context.Context, deleteVolumes bool) error {
	var problems []error
	status := h.supervisor.Status()
	for _, id := range slices.Sorted(maps.Keys(status)) {
		problems = append(problems, h.supervisor.Remove(id))
	}
	if h.engine != nil {
		problems = append(problems, h.removeAllContainers(ctx, deleteVolumes))
	}
	if errors.Join(problems...) == nil { // otherwise a server may still be running
		problems = append(problems, h.ports.removeGuard())
	}
	problems = append(problems, h.firewall.firewallChain().Remove(ctx), h.layout.nodesChain().Remove(ctx))
	problems = append(problems, lostaddress.Release(h.cfg.Address))
	for id, o := range h.owned.all() {
		if o.Type == schema.TypeContainer || o.Type == schema.TypeService {
			problems = append(problems, h.owned.remove(id))
		}
	}
	h.node.updateState(func(s *state) { s.HasGate = false })
	_ = os.Remove(h.layout.gateFile()) // most often missing, and the next boot removes it anyway
	return errors.Join(problems...)
}

// RemoveImages deletes the container engine's copies of images from the mesh's registry. Images that a
// container still uses are kept and reported in the error.
func (h *Host) RemoveImages(ctx context.Context) error {
	if h.engine == nil {
		return nil
	}
	return h.engine.RemoveImages(ctx, h.cfg.ProxyAddress())
}

func (h *Host) removeAllContainers(ctx context.Context, deleteVolumes bool) error {
	found, err := h.engine.List(ctx, h.ownerLabels())
	if err != nil {
		return fmt.Errorf("list containers to remove: %w", err)
	}
	observed := machineSnapshot{containers: map[string]engine.Container{}}
	for _, c := range found {
		if !c.Next && !c.IsJob() && !observed.containers[c.Resource()].Previous {
			observed.containers[c.Resource()] = c
		}
	}
	problems := []error{h.volumeStore.adopted.adoptAnonymousVolumes(observed)}
	remove := h.engine.Remove
	if deleteVolumes {
		remove = h.engine.RemoveWithVolumes
	}
	for _, c := range found {
		_ = h.engine.Stop(ctx, c.ID) // if the graceful stop fails, the forced removal below kills the container
		if !deleteVolumes && !c.IsJob() && !c.Next && !c.Previous {
			if err := h.written.copyCarriedFiles(ctx, c); err != nil {
				problems = append(problems, err)
				continue
			}
		}
		problems = append(problems, remove(ctx, c.ID))
	}
	if deleteVolumes {
		problems = append(problems, h.volumeStore.deleteAllVolumes(ctx))
	} else {
		problems = append(problems, h.volumeStore.releaseAllVolumes(ctx))
	}
	problems = append(problems, os.RemoveAll(h.layout.Path(jobFilesPath)))
	problems = append(problems, os.RemoveAll(h.layout.Path(containerFilesPath)), h.routes.deleteBackends())
	_, err = h.engine.RemoveNetworks(ctx, h.ownerLabels(), nil)
	return errors.Join(append(problems, err)...)
}
