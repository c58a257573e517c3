package host

import (
	"context"
	"errors"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// containerListing is the engine's list of this host's containers, or of one module's.
type containerListing struct {
	started    time.Time
	containers []engine.Container // without jobs
	err        error
}

// listModuleContainers lists the containers of a module, or of all modules if that is empty.
func (h *Host) listModuleContainers(ctx context.Context, module string) *containerListing {
	listing := &containerListing{started: time.Now()}
	if h.engine == nil {
		listing.err = errors.New("no container engine is configured on this node")
		return listing
	}
	labels := h.ownerLabels()
	if module != "" {
		labels[engine.LabelModule] = module
	}
	listing.containers, listing.err = h.engine.List(ctx, labels)
	listing.containers = slices.DeleteFunc(listing.containers, engine.Container.IsJob)
	return listing
}

// of returns one module's share of a listing.
func (l *containerListing) of(module string) *containerListing {
	share := &containerListing{started: l.started, err: l.err}
	for _, c := range l.containers {
		if c.Labels[engine.LabelModule] == module {
			share.containers = append(share.containers, c)
		}
	}
	return share
}

// survey returns the modules that the node has or should have. It leaves each its share of one listing, so that an idle node's
// runners need no engine calls of their own.
func (h *Host) survey(ctx context.Context) []string {
	modules, listing := h.listNode(ctx)
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, module := range modules {
		h.modules.get(module).surveyed = listing.of(module)
	}
	return modules
}

// listNode lists all containers and volumes, and returns the known modules.
func (h *Host) listNode(ctx context.Context) ([]string, *containerListing) {
	listing := h.listModuleContainers(ctx, "")
	modules := h.knownModules(*h.currentDeclaration(), listing)
	h.presentImages.Clear()
	h.mu.Lock()
	for _, module := range modules {
		h.modules.get(module)
	}
	for module, record := range h.modules {
		record.setContainers(listing.of(module))
	}
	h.surveyed = h.surveyed || listing.err == nil || h.engine == nil
	h.mu.Unlock()
	h.refreshVolumes(ctx, listing)
	return modules, listing
}

// listModule lists a module's containers and the node's volumes.
func (h *Host) listModule(ctx context.Context, module string) *containerListing {
	listing := h.listModuleContainers(ctx, module)
	h.mu.Lock()
	h.modules.get(module).setContainers(listing)
	h.mu.Unlock()
	h.refreshVolumes(ctx, listing)
	return listing
}

// knownModules returns the modules of d in its order, followed by the others that have something on the machine.
func (h *Host) knownModules(d schema.Declaration, listing *containerListing) []string {
	others := declaredModules(d)
	for module := range h.releases.releasesByModule() {
		others[module] = true
	}
	for id := range h.observeOwned("", listing).observed.Items {
		others[schema.ModuleOf(id)] = true
	}
	for _, c := range listing.containers {
		others[c.Labels[engine.LabelModule]] = true
	}
	if h.canUpgrade.Load() && h.cfg.Program.Digest != "" {
		others[hostModule(d)] = true
	}
	return inDeclaredOrder(d, others)
}

// inDeclaredOrder returns the modules in the order of their first resources, followed by those without resources.
func inDeclaredOrder[V any](d schema.Declaration, modules map[string]V) []string {
	rest := maps.Clone(modules)
	var ordered []string
	for i := range d.Resources {
		module := schema.ModuleOf(d.Resources[i].ID)
		if _, found := rest[module]; found {
			ordered = append(ordered, module)
			delete(rest, module)
		}
	}
	return append(ordered, slices.Sorted(maps.Keys(rest))...)
}

// refreshVolumes stores the volumes for the next report, after a listing of containers. They are nil if the engine cannot list them.
func (h *Host) refreshVolumes(ctx context.Context, after *containerListing) {
	started := time.Now()
	h.mu.Lock()
	containers, surveyed := h.modules.allContainers(), h.surveyed
	h.mu.Unlock()
	var volumes []schema.Volume
	if after.err == nil && surveyed { // before a survey, the volumes of other modules would seem unused
		volumes = h.volumesForReport(ctx, containers)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if ctx.Err() != nil || started.Before(h.volumesListed) {
		return
	}
	h.volumesListed = started
	if !reflect.DeepEqual(h.volumes, volumes) {
		h.volumes = volumes
		trySignal(h.reportDue)
	}
}
