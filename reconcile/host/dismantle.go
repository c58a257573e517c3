package host

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/mesh-control/mesh/internal/network/lostaddress"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/services"
	"github.com/mesh-control/mesh/schema"
)

// Dismantle stops and removes this host's containers, networks and services. Files and data are kept. It is
// the first step of uninstalling a node.
func (h *Host) Dismantle(ctx context.Context) error { return h.dismantler.removeWorkloads(ctx, false) }

// Destroy is like [Host.Dismantle], but also deletes this host's volumes with their data.
func (h *Host) Destroy(ctx context.Context) error { return h.dismantler.removeWorkloads(ctx, true) }

// dismantler removes everything that the host runs.
type dismantler struct {
	*environment
	firewall    *firewallState
	node        *nodeState
	owned       *ownedResourceStore
	ports       *portGuard
	routes      *backendRouter
	supervisor  *services.Supervisor
	volumeStore *volumeStore
	written     *writtenFiles
}

func (dm *dismantler) removeWorkloads(ctx context.Context, deleteVolumes bool) error {
	var problems []error
	status := dm.supervisor.Status()
	for _, id := range slices.Sorted(maps.Keys(status)) {
		problems = append(problems, dm.supervisor.Remove(id))
	}
	if dm.engine != nil {
		problems = append(problems, dm.removeAllContainers(ctx, deleteVolumes))
	}
	if errors.Join(problems...) == nil { // otherwise a server may still be running
		problems = append(problems, dm.ports.removeGuard(ctx), dm.layout.liftIsolation())
	}
	problems = append(problems, dm.firewall.firewallChain().Remove(ctx), dm.layout.nodesChain().Remove(ctx))
	problems = append(problems, lostaddress.Release(dm.cfg.Address))
	for id, o := range dm.owned.all() {
		if o.Type == schema.TypeContainer || o.Type == schema.TypeService {
			problems = append(problems, dm.owned.remove(id))
		}
	}
	dm.node.updateState(func(s *state) { s.HasGate = false })
	_ = os.Remove(dm.layout.gateFile()) // most often missing, and the next boot removes it anyway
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

func (dm *dismantler) removeAllContainers(ctx context.Context, deleteVolumes bool) error {
	found, err := dm.engine.ListWithUnsaved(ctx, dm.ownerLabels())
	if err != nil {
		return fmt.Errorf("list containers to remove: %w", err)
	}
	if !deleteVolumes { // they have the only copy of their files
		found = slices.DeleteFunc(found, engine.Container.IsUnsaved)
	}
	observed := machineSnapshot{containers: map[string]engine.Container{}}
	for _, c := range found {
		if !c.Next && !c.IsJob() && !observed.containers[c.Resource()].Previous {
			observed.containers[c.Resource()] = c
		}
	}
	problems := []error{dm.volumeStore.adopted.adoptAnonymousVolumes(observed)}
	remove := dm.engine.Remove
	if deleteVolumes {
		remove = dm.engine.RemoveWithVolumes
	}
	for _, c := range found {
		_ = dm.engine.Stop(ctx, c.ID) // if the graceful stop fails, the forced removal below kills the container
		if !deleteVolumes && !c.IsJob() && !c.Next && !c.Previous {
			if err := dm.written.copyCarriedFiles(ctx, c); err != nil {
				problems = append(problems, err)
				continue
			}
		}
		problems = append(problems, remove(ctx, c.ID))
	}
	if deleteVolumes {
		problems = append(problems, dm.volumeStore.deleteAllVolumes(ctx))
	} else {
		problems = append(problems, dm.volumeStore.releaseAllVolumes(ctx))
	}
	problems = append(problems, os.RemoveAll(dm.layout.Path(jobFilesPath)))
	problems = append(problems, os.RemoveAll(dm.layout.Path(containerFilesPath)), dm.routes.deleteBackends())
	_, err = dm.engine.RemoveNetworks(ctx, dm.ownerLabels(), nil)
	return errors.Join(append(problems, err)...)
}
