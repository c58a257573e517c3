package host

import (
	"context"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// Plan returns the steps that [Host.Converge] would take now.
func (h *Host) Plan(ctx context.Context) ([]Step, error) { return h.planner.planCurrent(ctx) }

// modulePlanner compares modules with the machine. It changes nothing.
type modulePlanner struct {
	*environment
	node     *nodeState
	observer *observer
	owned    *ownedResourceStore
	releases *lastGoodStore
	resolver *resourceResolver
	surveyor *surveyor
}

func (mp *modulePlanner) planCurrent(ctx context.Context) ([]Step, error) {
	d := mp.node.currentDeclaration()
	if d == nil {
		return nil, nil
	}
	return mp.planNode(ctx, *d)
}

// PlanFor verifies a declaration and returns the steps needed to apply it, without accepting it.
func (h *Host) PlanFor(ctx context.Context, name string, data []byte) ([]Step, error) {
	return h.planner.planProposed(ctx, name, data)
}

func (mp *modulePlanner) planProposed(ctx context.Context, name string, data []byte) ([]Step, error) {
	d, err := mp.node.newDeclarationVerifier().Verify(name, data)
	if err != nil {
		return nil, err
	}
	return mp.planNode(ctx, d)
}

func (mp *modulePlanner) planNode(ctx context.Context, d schema.Declaration) (steps []Step, _ error) {
	var rollbacks map[string]rollbackReason
	if s := mp.node.snapshotState(); s.isCurrent(d) {
		rollbacks = mp.node.rolledBackModules()
	}
	listing := mp.listModuleContainers(ctx, "")
	for _, module := range mp.surveyor.knownModules(d, listing) {
		p, err := mp.planModule(ctx, d, module, rollbacks, listing.of(module))
		if err != nil {
			return nil, err
		}
		steps = append(steps, p.steps...)
	}
	return steps, nil
}

// planModule observes a module and computes the steps of its update. It changes nothing. Each module in rollbacks counts with its
// last working version instead of the declared one. If listing is nil, it lists the module's containers.
func (mp *modulePlanner) planModule(
	ctx context.Context, d schema.Declaration, module string, rollbacks map[string]rollbackReason, listing *containerListing,
) (*modulePlan, error) {
	if listing == nil {
		listing = mp.listModuleContainers(ctx, module)
	}
	p := &modulePlan{declaration: d, module: module, listing: listing}
	p.earlierRollback, p.restoring = rollbacks[module]
	p.release = mp.releases.get(module)
	if t := mp.node.trialOf(module); t.Phase == trialEnded || (t.Phase != "" && t.Attempt == attemptID(d, module)) {
		p.trial = t
	}
	p.nodeResources = mp.resolver.withRollbacks(d.Resources, rollbacks)
	p.paths = newPathResolver(mp.layout, p.nodeResources)
	p.resources = mp.resolver.resolveModule(p.nodeResources, module, rollbacks)
	var err error
	if p.snapshot, err = mp.observer.observeModule(ctx, module, p.resources, listing); err != nil {
		return p, err
	}
	// Do not remove a rolled-back module's secret files: its old version may need secrets that the failed
	// version no longer declares.
	p.steps = slices.DeleteFunc(Plan(p.inStartOrder(), p.snapshot.observed, mp.planRules(p)), func(step Step) bool {
		isSecret := strings.Contains(step.ID, secretInfix) || strings.Contains(step.ID, credentialInfix)
		return step.Action == Remove && (p.isSoaking() || (p.restoring && isSecret))
	})
	return p, nil
}

// planRules returns the options for [Plan]. It enables Repair, which reverts manual changes to the machine,
// if the module's part has not been applied yet or the declaration sets "repair": true.
func (mp *modulePlanner) planRules(p *modulePlan) Rules {
	s, d := mp.node.snapshotState(), p.declaration
	held := map[string]string{}
	for id, entry := range s.Held {
		held[id] = entry.Spec
	}
	isNodeApplied := s.Epoch == d.Epoch && s.Applied == d.Generation
	isModuleApplied := s.Epoch == d.Epoch && s.Seen >= d.Generation && s.Modules[p.module].Outcome == OutcomeApplied
	return Rules{Repair: (!isNodeApplied && !isModuleApplied) || string(d.Host.Config["repair"]) == "true", Held: held}
}
