package host

import (
	"context"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// Plan returns the steps that [Host.Converge] would take now.
func (h *Host) Plan(ctx context.Context) ([]Step, error) {
	d := h.node.currentDeclaration()
	if d == nil {
		return nil, nil
	}
	return h.planNode(ctx, *d)
}

// PlanFor verifies a declaration and returns the steps needed to apply it, without accepting it.
func (h *Host) PlanFor(ctx context.Context, name string, data []byte) ([]Step, error) {
	d, err := h.node.newDeclarationVerifier().Verify(name, data)
	if err != nil {
		return nil, err
	}
	return h.planNode(ctx, d)
}

func (h *Host) planNode(ctx context.Context, d schema.Declaration) (steps []Step, _ error) {
	var rollbacks map[string]rollbackReason
	if s := h.node.snapshotState(); s.isCurrent(d) {
		rollbacks = h.node.rolledBackModules()
	}
	listing := h.listModuleContainers(ctx, "")
	for _, module := range h.surveyor.knownModules(d, listing) {
		u, err := h.planModule(ctx, d, module, rollbacks, listing.of(module))
		if err != nil {
			return nil, err
		}
		steps = append(steps, u.steps...)
	}
	return steps, nil
}

// planModule observes a module and computes the steps of its update. It changes nothing. Each module in rollbacks counts with its
// last working version instead of the declared one. If listing is nil, it lists the module's containers.
func (h *Host) planModule(
	ctx context.Context, d schema.Declaration, module string, rollbacks map[string]rollbackReason, listing *containerListing,
) (*moduleUpdate, error) {
	if listing == nil {
		listing = h.listModuleContainers(ctx, module)
	}
	u := &moduleUpdate{host: h, declaration: d, module: module, listing: listing, failures: map[string]resourceFailure{}}
	u.earlierRollback, u.restoring = rollbacks[module]
	u.release = h.releases.get(module)
	u.nodeResources = h.resolver.withRollbacks(d.Resources, rollbacks)
	u.paths = newPathResolver(h.layout, u.nodeResources)
	u.resources = h.resolver.resolveModule(u.nodeResources, module, rollbacks)
	var err error
	if u.snapshot, err = h.observer.observeModule(ctx, module, u.resources, listing); err != nil {
		return u, err
	}
	// Do not remove a rolled-back module's secret files: its old version may need secrets that the failed
	// version no longer declares.
	u.steps = slices.DeleteFunc(Plan(u.inStartOrder(), u.snapshot.observed, u.planRules()), func(step Step) bool {
		return u.restoring && step.Action == Remove && (strings.Contains(step.ID, secretInfix) || strings.Contains(step.ID, credentialInfix))
	})
	return u, nil
}

// inStartOrder returns the module's resources. If one comes after a resource of another module, they are in the order of the whole
// node, or two modules could wait for each other.
func (u *moduleUpdate) inStartOrder() []DesiredResource {
	isForeign := func(id string) bool { return schema.ModuleOf(id) != u.module }
	if !slices.ContainsFunc(u.resources, func(w DesiredResource) bool { return slices.ContainsFunc(dependencyIDs(w), isForeign) }) {
		return u.resources
	}
	var all []DesiredResource
	for _, r := range withoutJobs(u.nodeResources) {
		w, isOwn := findResourceByID(u.resources, r.ID)
		if !isOwn {
			w.Resource = r
		}
		all = append(all, w)
	}
	return filterByModule(sortResourcesByDependency(all), u.module)
}

// planRules returns the options for [Plan]. It enables Repair, which reverts manual changes to the machine,
// if the module's part has not been applied yet or the declaration sets "repair": true.
func (u *moduleUpdate) planRules() Rules {
	s, d := u.host.node.snapshotState(), u.declaration
	held := map[string]string{}
	for id, entry := range s.Held {
		held[id] = entry.Spec
	}
	isNodeApplied := s.Epoch == d.Epoch && s.Applied == d.Generation
	isModuleApplied := s.Epoch == d.Epoch && s.Seen >= d.Generation && s.Modules[u.module].Outcome == OutcomeApplied
	return Rules{Repair: (!isNodeApplied && !isModuleApplied) || string(d.Host.Config["repair"]) == "true", Held: held}
}
