package host

import (
	"context"
	"errors"
	"net"
	"net/url"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// gateTarget is where a container mounts the gate's file. /dev is a tmpfs, so the mount point changes no image or volume.
const gateTarget = "/dev/.mesh-confirmed"

// runsTheBroker reports whether the mesh's only broker is on this machine. No data can move while that is off.
func (e *environment) runsTheBroker(d schema.Declaration) bool {
	broker, _ := e.brokerCredential()
	address, err := url.Parse(broker.URL)
	if err != nil || broker.Addresses != "" {
		return false
	}
	return d.Modules["broker"] != "" || address.Hostname() == e.cfg.Address || net.ParseIP(address.Hostname()).IsLoopback()
}

// modulesWithData returns the modules that can write to this node's disk, or that use a module which can. The containers add
// those whose image has a volume, and those that are no longer declared.
func modulesWithData(resources []schema.Resource, containers []engine.Container) map[string]bool {
	found := map[string]bool{}
	add := func(module string) (added bool) {
		if found[module] || ownmodules.Has(module) { // the answer may depend on Mesh's own, and no restore moves their data
			return false
		}
		found[module] = true
		return true
	}
	for _, c := range containers {
		if slices.ContainsFunc(c.Mounts, func(m engine.Mount) bool { return m.Writable || m.Target == gateTarget }) {
			add(schema.ModuleOf(c.Resource()))
		}
	}
	declared := map[string]bool{}
	for _, r := range resources {
		if declared[schema.ModuleOf(r.ID)] = true; writesToDisk(r, resources) {
			add(schema.ModuleOf(r.ID))
		}
	}
	for added := true; added; {
		added = false
		for _, r := range resources {
			if grant, isGrant := schema.ParseGrantID(r.ID); isGrant && found[grant.Provider] && declared[grant.Consumer] {
				added = add(grant.Consumer) || added
			}
			if slices.ContainsFunc(dependencyIDs(DesiredResource{Resource: r}), func(id string) bool { return found[schema.ModuleOf(id)] }) {
				added = add(schema.ModuleOf(r.ID)) || added
			}
		}
	}
	return found
}

func writesToDisk(r schema.Resource, all []schema.Resource) bool {
	if r.Type == schema.TypeService {
		return slices.ContainsFunc(all, func(other schema.Resource) bool {
			return other.Type == schema.TypeDirectory && schema.ModuleOf(other.ID) == schema.ModuleOf(r.ID)
		})
	}
	return slices.ContainsFunc(r.Mounts, func(m schema.Mount) bool { return !m.ReadOnly })
}

// closedGateError says why a container with data cannot be created yet.
type closedGateError string

func (e closedGateError) Error() string { return string(e) }

// withGateMount adds the gate's file to the mounts of a container that must wait after a boot. The engine cannot start the
// container while that file is missing. It fails until the file has been created after a boot, which stops jobs and
// `mesh-host apply` too.
func (f *containerFactory) withGateMount(p *modulePlan, w DesiredResource, mounts []schema.Mount) ([]schema.Mount, error) {
	if f.cfg.Broker == nil || !f.node.snapshotState().HasGate || f.runsTheBroker(p.declaration) {
		return mounts, nil
	}
	resources := append(slices.Clone(p.declaration.Resources), schema.Resource{ID: w.ID, Mounts: mounts})
	switch {
	case !modulesWithData(resources, nil)[schema.ModuleOf(w.ID)]:
		return mounts, nil
	case !f.gate.gateFileExists():
		return nil, closedGateError(f.gate.describeClosedGate())
	case w.run != "", slices.ContainsFunc(mounts, func(m schema.Mount) bool { return m.Target == "/dev" }):
		return mounts, nil
	}
	return append(mounts, schema.Mount{Source: f.layout.gateFile(), Target: gateTarget, ReadOnly: true}), nil
}

// awaitGate returns when the module need not wait at the gate, or the turn is interrupted.
func (t *moduleTurn) awaitGate() error {
	if t.gate.currentQuestion() == "" {
		return nil
	}
	defer t.Note("a confirmation that its data is current")()
	for !t.gate.lets(t.Module, t.node.currentDeclaration()) {
		if !backoff.Sleep(t.Current, t.waits.Debounce) {
			return t.Current.Err()
		}
	}
	return nil
}

// awaitUnchangedData reports whether the gate has opened with the declaration from before the boot. A job that was ordered
// earlier must not run after a newer one, which may have moved its data away.
func (dg *dataGate) awaitUnchangedData(ctx context.Context) bool {
	for {
		dg.mu.Lock()
		open := dg.question == ""
		changed := dg.updated || dg.verdict.superseded || dg.refused
		dg.mu.Unlock()
		if open || changed {
			return !changed
		}
		if !backoff.Sleep(ctx, dg.waits.Debounce) {
			return false
		}
	}
}

// stopGatedModules stops what the engine has started at boot: the containers that were created without the gate's mount.
func (dg *dataGate) stopGatedModules(ctx context.Context) error {
	listing := dg.listModuleContainers(ctx, "")
	gated := dg.add(dg.node.currentDeclaration(), listing.containers)
	var stopping errgroup.Group
	for module := range gated {
		stopping.Go(func() error { return dg.stopGatedContainers(ctx, module, listing.of(module).containers) })
	}
	err := stopping.Wait()
	if dg.engine != nil {
		err = errors.Join(listing.err, err)
	}
	dg.mu.Lock()
	defer dg.mu.Unlock()
	dg.stopped = err == nil
	return err
}

func (dg *dataGate) stopGatedContainers(ctx context.Context, module string, containers []engine.Container) error {
	unlock, err := dg.runners.Lock(ctx, module)
	if err != nil {
		return err
	}
	defer unlock()
	var stopping errgroup.Group
	for _, c := range containers {
		started := c.Running() || c.Status == "restarting"
		if started && c.Labels[engine.LabelRestart] == "always" {
			stopping.Go(func() error {
				return errors.Join(dg.engine.SetRestart(ctx, c.ID, "no"), dg.protection.stopContainer(ctx, c.ID))
			})
		}
	}
	return stopping.Wait()
}
