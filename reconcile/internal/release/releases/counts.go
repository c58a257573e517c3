package releases

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/schema"
)

// countsChange is a request for other numbers of copies.
type countsChange struct {
	Copies       map[string]int `json:"copies"` // see [api.ReleaseIn.Counts]
	ShareVolumes bool           `json:"shareVolumes,omitempty"`
	// Replaced is set once the counts are stored. A failure restores it.
	Replaced *api.ContainerCounts `json:"replaced,omitempty"`
	// Containers are the IDs that Copies refers to. They are set with Replaced.
	Containers []string `json:"containers,omitempty"`
}

func validateCounts(in api.ReleaseIn) error {
	switch {
	case len(in.Counts) == 0 && in.ShareVolumes:
		return errors.New(`"shareVolumes" requires "counts"`)
	case len(in.Counts) == 0:
		return nil
	case in.Kind != api.ReleaseScale || len(in.Nodes) > 0 || in.Place != nil || in.Stopped != nil:
		return errors.New(`"counts" requires the kind scale, and cannot be combined with "nodes", "place" or "stopped"`)
	case ownmodules.Has(in.Module):
		return fmt.Errorf("%s is part of Mesh, and runs once on a node", in.Module)
	}
	for _, name := range sortedKeys(in.Counts) {
		if count := in.Counts[name]; count < 0 || count > copies.Max {
			return fmt.Errorf("%.80s=%d: the count must be from 0 to %d", name, count, copies.Max)
		}
	}
	return nil
}

// storeCounts applies the release's request to the module's counts.
func (r *release) storeCounts(ctx context.Context, ext *extension.Context, tx pgx.Tx) error {
	if r.Counts == nil {
		return nil
	}
	resources, err := deployedResources(ctx, tx, r.Module)
	if err != nil {
		return err
	}
	before, err := inventory.Counts(ctx, tx, r.Module)
	if err != nil {
		return err
	}
	after, err := r.Counts.apply(r.Module, resources, before)
	if err != nil {
		return err
	}
	r.Counts.Replaced = &before
	for process := range r.Counts.Copies {
		r.Counts.Containers = distinct(append(r.Counts.Containers, containerOf(process, resources)))
	}
	return capacity.BookCounts(ctx, ext, tx, r.Module, after)
}

// restoreCounts undoes storeCounts.
func (r *release) restoreCounts(ctx context.Context, ext *extension.Context, tx pgx.Tx) error {
	if r.Counts == nil || r.Counts.Replaced == nil {
		return nil
	}
	current, err := inventory.Counts(ctx, tx, r.Module)
	if err != nil {
		return err
	}
	replaced := r.Counts.revert(current)
	r.Counts.Replaced = nil
	return capacity.RestoreCounts(ctx, ext, tx, r.Module, replaced)
}

// revert leaves the other containers alone, because mesh apply may have changed their counts meanwhile.
func (c *countsChange) revert(current api.ContainerCounts) api.ContainerCounts {
	reverted := api.ContainerCounts{Copies: map[string]int{}}
	take := func(from api.ContainerCounts, own bool) {
		for name, count := range from.Copies {
			if slices.Contains(c.Containers, name) != own {
				continue
			}
			if reverted.Copies[name] = count; slices.Contains(from.Sharing, name) {
				reverted.Sharing = distinct(append(reverted.Sharing, name))
			}
		}
	}
	take(current, false)
	take(*c.Replaced, true)
	return reverted
}

// hasUnfinishedCounts reports whether a release is changing a module's numbers of copies. A draft that waits for it would undo that.
func hasUnfinishedCounts(ctx context.Context, q extension.Queryer, module string) (bool, error) {
	return store.Value[bool](ctx, q, "look for unfinished changes of the counts of "+module,
		`SELECT EXISTS (SELECT FROM mesh.releases WHERE finished_at IS NULL AND module = $1 AND progress ? 'counts')`, module)
}

// deployedResources returns the resources of the manifest that most replicas run.
func deployedResources(ctx context.Context, q extension.Queryer, module string) ([]schema.Resource, error) {
	if err := requireBuilt(ctx, q, module); err != nil {
		return nil, err
	}
	deployed, err := deployedVersions(ctx, q, module)
	if err != nil {
		return nil, err
	}
	if len(deployed) == 0 {
		return nil, &api.Error{Code: api.CodeBlocked, Message: module + " has not been deployed yet", Remedy: "mesh deploy " + module}
	}
	digest := deployed.Pick().Manifest
	manifests, err := inventory.Documents(ctx, q, []string{digest})
	return manifests[digest].Resources, err
}

// apply stores no count that equals the manifest's, so that the container follows its Compose file again.
func (c *countsChange) apply(module string, resources []schema.Resource, before api.ContainerCounts) (api.ContainerCounts, error) {
	after := api.ContainerCounts{Copies: map[string]int{}, Sharing: slices.Clone(before.Sharing)}
	maps.Copy(after.Copies, before.Copies)
	declared, given := copies.Count(resources), map[string]string{}
	for _, process := range sortedKeys(c.Copies) {
		name, count := containerOf(process, resources), c.Copies[process]
		_, isStored := before.Copies[name] // an earlier build's count may hold back the next deploy
		switch {
		case declared[name] == 0 && (!isStored || count != 1):
			return after, &api.Error{
				Code: api.CodeNotFound, Message: fmt.Sprintf("the deployed version of %s has no long-running container %.80q", module, process),
				Remedy: "its containers are: " + strings.Join(sortedKeys(declared), ", "),
			}
		case count > 1 && isVM(name, resources):
			return after, &api.Error{Code: api.CodeBlocked, Message: module + "/" + name + " is a virtual machine, whose disk cannot be shared"}
		case given[name] != "":
			return after, &api.Error{Code: api.CodeInvalidInput, Message: given[name] + " and " + process + " are the same container; name it once"}
		case count == max(declared[name], 1):
			delete(after.Copies, name)
			after.Sharing = slices.DeleteFunc(after.Sharing, func(other string) bool { return other == name })
		default:
			if after.Copies[name] = count; c.ShareVolumes {
				after.Sharing = distinct(append(after.Sharing, name))
			}
		}
		given[name] = process
	}
	return after, nil
}

func isVM(name string, resources []schema.Resource) bool {
	return slices.ContainsFunc(resources, func(r schema.Resource) bool {
		_, isVM := vm.ConfigOf(r)
		return isVM && r.ID == name
	})
}

// containerOf also accepts a process's name in a Procfile, whose web process becomes the only container with a route.
func containerOf(process string, resources []schema.Resource) string {
	var routed []string
	for _, r := range resources {
		if r.ID == process {
			return process
		}
		if len(r.Routes) > 0 {
			routed = append(routed, r.ID)
		}
	}
	switch {
	case process == "web" && len(routed) == 1:
		return routed[0]
	case process == "web" && copies.Count(resources)[buildrules.MainProcessID] > 0:
		return buildrules.MainProcessID
	}
	return strings.ReplaceAll(strings.ToLower(process), "_", "-")
}

// describeCounts adds the changed counts to a plan.
func (p *planned) describeCounts(plan *api.ReleasePlan) {
	for _, node := range p.replicas {
		before := copies.Count(p.Nodes[node].ResourcesOf(p.Module))
		after := copies.Count(p.Targets[node].State.ResourcesOf(p.Module))
		for _, name := range distinct(append(sortedKeys(before), sortedKeys(after)...)) {
			if from, to := before[name], after[name]; from != to && (p.Counts != nil || min(from, to) > 0) {
				plan.Inputs = distinct(append(plan.Inputs, api.InputChange{Input: api.InputCount, Name: name, From: strconv.Itoa(from), To: strconv.Itoa(to)}))
			}
		}
	}
}
