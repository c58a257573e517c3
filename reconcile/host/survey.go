package host

import (
	"context"
	"errors"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// containerListing is the engine's list of this host's containers, or of one module's.
type containerListing struct {
	started    time.Time
	containers []engine.Container // without jobs
	unsaved    []engine.Container // see [unsavedContainers]
	err        error
}

// listModuleContainers lists the containers of a module, or of all modules if that is empty.
func (e *environment) listModuleContainers(ctx context.Context, module string) *containerListing {
	listing := &containerListing{started: time.Now()}
	if e.engine == nil {
		listing.err = errors.New("no container engine is configured on this node")
		return listing
	}
	labels := e.ownerLabels()
	if module != "" {
		labels[engine.LabelModule] = module
	}
	all, err := e.engine.ListWithUnsaved(ctx, labels)
	listing.err = err
	for _, c := range all {
		if c.IsUnsaved() {
			listing.unsaved = append(listing.unsaved, c)
		} else if !c.IsJob() {
			listing.containers = append(listing.containers, c)
		}
	}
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
	for _, c := range l.unsaved {
		if c.Labels[engine.LabelModule] == module {
			share.unsaved = append(share.unsaved, c)
		}
	}
	return share
}

// surveyor lists the node's containers and volumes, and finds its modules.
type surveyor struct {
	*environment
	node          *nodeState
	observer      *observer
	presentImages *sync.Map
	releases      *lastGoodStore
	upgrader      *upgrader
	volumeStore   *volumeStore
}

// survey returns the modules that the node has or should have. It leaves each its share of one listing, so that an idle node's
// runners need no engine calls of their own.
func (s *surveyor) survey(ctx context.Context) []string {
	modules, listing := s.listNode(ctx)
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	for _, module := range modules {
		s.node.modules.get(module).surveyed = listing.of(module)
	}
	return modules
}

// listNode lists all containers and volumes, and returns the known modules.
func (s *surveyor) listNode(ctx context.Context) ([]string, *containerListing) {
	listing := s.listModuleContainers(ctx, "")
	modules := s.knownModules(*s.node.currentDeclaration(), listing)
	s.presentImages.Clear()
	s.node.mu.Lock()
	for _, module := range modules {
		s.node.modules.get(module)
	}
	for module, record := range s.node.modules {
		record.setContainers(listing.of(module))
	}
	s.node.surveyed = s.node.surveyed || listing.err == nil || s.engine == nil
	s.node.mu.Unlock()
	s.refreshVolumes(ctx, listing)
	return modules, listing
}

// listModule lists a module's containers and the node's volumes.
func (s *surveyor) listModule(ctx context.Context, module string) *containerListing {
	listing := s.listModuleContainers(ctx, module)
	s.node.mu.Lock()
	s.node.modules.get(module).setContainers(listing)
	s.node.mu.Unlock()
	s.refreshVolumes(ctx, listing)
	return listing
}

// knownModules returns the modules of d in its order, followed by the others that have something on the machine.
func (s *surveyor) knownModules(d schema.Declaration, listing *containerListing) []string {
	others := declaredModules(d)
	for module := range s.releases.releasesByModule() {
		others[module] = true
	}
	for id := range s.observer.observeOwned("", listing).observed.Items {
		others[schema.ModuleOf(id)] = true
	}
	for _, c := range listing.containers {
		others[c.Labels[engine.LabelModule]] = true
	}
	if s.upgrader.canUpgrade.Load() && s.cfg.Program.Digest != "" {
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
func (s *surveyor) refreshVolumes(ctx context.Context, after *containerListing) {
	started := time.Now()
	s.node.mu.Lock()
	containers, surveyed := s.node.modules.allContainers(), s.node.surveyed
	s.node.mu.Unlock()
	var volumes []schema.Volume
	if after.err == nil && surveyed { // before a survey, the volumes of other modules would seem unused
		volumes = s.volumeStore.volumesForReport(ctx, containers)
	}
	directories := s.volumeStore.directories().list()
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	if ctx.Err() != nil || started.Before(s.node.volumesListed) {
		return
	}
	s.node.volumesListed = started
	if !reflect.DeepEqual(s.node.volumes, volumes) || !slices.Equal(s.node.directories, directories) {
		s.node.directories = directories
		s.node.volumes = volumes
		trySignal(s.reportDue)
	}
}
