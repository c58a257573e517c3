package host

import (
	"encoding/json"
	"slices"

	"github.com/mesh-control/mesh/internal/build/staticsite"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// modulePlan is a module's declared and observed state, and the steps between them. That of a job has only paths and resources.
type modulePlan struct {
	declaration     schema.Declaration
	module          string
	nodeResources   []schema.Resource // of all modules; a rolled-back one has those of its last working version
	paths           pathResolver
	resources       []DesiredResource
	listing         *containerListing
	snapshot        machineSnapshot
	steps           []Step
	release         *lastGoodRelease // the module's last working version; nil if there is nothing to roll back to
	restoring       bool             // the steps are a rollback to the module's last working version
	earlierRollback rollbackReason   // set if restoring
	trial           trial            // zero if the version is not compared with the previous one
}

// mayHaveChanged reports whether the update had anything to do with the module's resources.
func (p *modulePlan) mayHaveChanged() bool {
	return len(p.steps)+len(p.snapshot.previous)+len(p.snapshot.leftovers) > 0
}

// isSoaking reports whether the update must leave the previous version's running containers and its files in place.
func (p *modulePlan) isSoaking() bool { return p.trial.keepsBothVersions() && !p.restoring }

// canRollBack reports whether a failure of this update would restore the module's last working version.
func (p *modulePlan) canRollBack() bool {
	return p.release != nil && !p.restoring && len(p.resources) > 0
}

// replacesOnlyStaticServers reports whether each step replaces Mesh's own web server. The old one then has no data, login or new
// request, so a release need not wait for its stop.
func (p *modulePlan) replacesOnlyStaticServers() bool {
	for _, step := range p.steps {
		w, _ := findResourceByID(p.resources, step.ID)
		if step.Action != Replace || len(w.Routes) == 0 || !isStaticServer(p.snapshot.containers[step.ID]) {
			return false
		}
	}
	return len(p.steps) > 0
}

func isStaticServer(c engine.Container) bool { return c.Program == "/"+staticsite.Program }

// mayStopQuickly reports whether c is a new version of a server that has not passed its health check, and has no stop timeout of its
// own. It has had no request, and its routes may be down until it has stopped.
func (p *modulePlan) mayStopQuickly(c engine.Container) bool {
	spec := c.Labels[engine.LabelSpec]
	working := p.release.findResource(c.Resource())
	neverWorked := p.snapshot.unproven[c.Resource()] == spec && spec != working.Spec
	return neverWorked && len(working.Resource.Routes) > 0 && c.StopTimeout == 0
}

// hasWorkingVersion reports whether a working version of a resource existed when the update started.
func (p *modulePlan) hasWorkingVersion(id string) bool {
	item := p.snapshot.observed.Items[id]
	return item.Spec != "" && !item.Unproven && (item.Running || !isContainerOrService(item.Type))
}

// isAssignedDevices covers services, which have no list of devices.
func (p *modulePlan) isAssignedDevices() bool {
	return slices.ContainsFunc(p.declaration.Devices.Assignments, func(text json.RawMessage) bool {
		var assigned schema.DeviceAssignment
		return json.Unmarshal(text, &assigned) == nil && assigned.Module == p.module
	})
}

func (p *modulePlan) isRemovalThatMustRunFirst(step Step) bool {
	_, changesType := findResourceByID(p.resources, step.ID)
	return step.Action == Remove && (changesType || isContainerOrService(step.Type))
}

// inStartOrder returns the module's resources. If one comes after a resource of another module, they are in the order of the whole
// node, or two modules could wait for each other.
func (p *modulePlan) inStartOrder() []DesiredResource {
	isForeign := func(id string) bool { return schema.ModuleOf(id) != p.module }
	if !slices.ContainsFunc(p.resources, func(w DesiredResource) bool { return slices.ContainsFunc(dependencyIDs(w), isForeign) }) {
		return p.resources
	}
	all := make([]DesiredResource, 0, len(p.nodeResources))
	for _, r := range withoutJobs(p.nodeResources) {
		w, isOwn := findResourceByID(p.resources, r.ID)
		if !isOwn {
			w.Resource = r
		}
		all = append(all, w)
	}
	return filterByModule(sortResourcesByDependency(all), p.module)
}
