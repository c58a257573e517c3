package host

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// Outcomes of a reconcile pass, as they appear in a report.
const (
	OutcomeApplied    = "applied"
	OutcomeRolledBack = "rolled-back"
	OutcomeFailed     = "failed"
	OutcomeRefused    = "refused"
)

// reconcilePass is one attempt to apply a declaration. It plans the steps, downloads artifacts, replaces
// resources and checks their health, then keeps or rolls back each module's new version.
type reconcilePass struct {
	*Host
	declaration schema.Declaration
	rollbacks   map[string]rollbackReason // rolled-back modules by name; their desired resources are those of their last working version
	wanted      []DesiredResource
	paths       pathResolver
	snapshot    machineSnapshot
	steps       []Step
	changedIn   map[string]int64 // a copy of [Host.recentChanges]
	partial     bool             // the pass runs within another, and covers only some modules

	// current is cancelled when a newer declaration arrives. Use it only for waits, such as waiting for a
	// health check. Do not use it for changes to the machine, which must not be interrupted halfway.
	current context.Context
	updates map[string]*moduleUpdate
	running sync.WaitGroup // tracks the goroutines of the module updates

	mu       sync.Mutex
	failures map[string]resourceFailure
}

// resourceFailure records why a resource is not in its declared state.
type resourceFailure struct {
	cause      string
	fault      schema.Fault
	rolledBack bool // the previous version is running
	secondary  bool // true if this resource failed only because another one did
	refused    bool // the resource is a grant, and its provider works but refused it
}

// runReconcilePass applies as much of a declaration as possible. The returned pass holds the failures.
func (h *Host) runReconcilePass(ctx, untilSuperseded context.Context, d schema.Declaration) (*reconcilePass, error) {
	if err := h.store.configure(d); err != nil {
		h.log.Warn("failed to configure the registry client", "error", err)
	}
	p, err := h.planReconcilePass(ctx, d)
	if err != nil {
		return p, err
	}
	if len(p.steps) > 0 {
		h.log.Info("applying declaration", "node", d.Node, "generation", d.Generation, "steps", len(p.steps))
	}
	p.adoptUnrecordedResources()
	p.startModuleUpdates(ctx, untilSuperseded, p.orderedModules())
	if p.hasRunOnceStep() {
		p.repairDriftUntilUpdatesFinish(ctx)
	}
	p.running.Wait()
	if err := untilSuperseded.Err(); err != nil {
		return p, err
	}
	h.callFaultInjectionHook(PointSettled)
	return p, nil
}

// startModuleUpdates starts a goroutine to update each module. The modules apply their changes one at a time,
// in order, but one that has to wait lets the next start. Health checks and rollbacks run concurrently.
// Use p.running to wait for the goroutines.
func (p *reconcilePass) startModuleUpdates(ctx, untilSuperseded context.Context, modules []string) {
	p.current, p.updates = untilSuperseded, map[string]*moduleUpdate{}
	for i, module := range modules {
		p.updates[module] = p.newModuleUpdate(module, i)
	}
	p.downloadArtifacts(ctx)
	p.callFaultInjectionHook(PointStaged)
	for _, module := range modules {
		p.updates[module].removeObsoleteResources(ctx)
	}
	for _, module := range modules {
		u := p.updates[module]
		p.running.Go(func() {
			u.run(ctx)
			if !p.partial {
				u.recordEarlierRollback()
				u.reportEarly()
			}
		})
		<-u.yielded.done
	}
}

// orderedModules returns all modules that the host knows of. Those with desired resources come first, in
// dependency order. The rest, such as modules being removed, come last.
func (p *reconcilePass) orderedModules() []string {
	var names, modules []string
	for _, w := range sortResourcesByDependency(p.wanted) {
		names = append(names, w.ID)
	}
	names = slices.AppendSeq(names, maps.Keys(p.snapshot.observed.Items))
	names = slices.AppendSeq(names, maps.Keys(p.declaration.Modules))
	names = slices.AppendSeq(names, maps.Keys(p.releases.releasesByModule()))
	names = slices.AppendSeq(names, maps.Keys(p.changedIn)) // a removal needs an outcome even if nothing is left
	for _, name := range names {
		if module := schema.ModuleOf(name); !slices.Contains(modules, module) {
			modules = append(modules, module)
		}
	}
	return modules
}

// updateSelectedModules updates the given modules and waits for them. It discards the planned steps of all
// other modules.
func (p *reconcilePass) updateSelectedModules(ctx, untilSuperseded context.Context, modules ...string) {
	p.partial = true
	excluded := func(id string) bool { return !slices.Contains(modules, schema.ModuleOf(id)) }
	p.steps = slices.DeleteFunc(p.steps, func(step Step) bool { return excluded(step.ID) })
	p.snapshot.leftovers = slices.DeleteFunc(p.snapshot.leftovers, func(c engine.Container) bool { return excluded(c.Resource()) })
	p.startModuleUpdates(ctx, untilSuperseded, modules)
	p.running.Wait()
}

// planReconcilePass observes the machine and computes the steps of a reconcile pass. It changes nothing.
func (h *Host) planReconcilePass(ctx context.Context, d schema.Declaration) (*reconcilePass, error) {
	return h.planPassWithRollbacks(ctx, d, h.rolledBackModules(d))
}

// planPassWithRollbacks is like planReconcilePass. For each module in the rollbacks map, it uses the last
// working version instead of the declared one.
func (h *Host) planPassWithRollbacks(ctx context.Context, d schema.Declaration, rollbacks map[string]rollbackReason) (*reconcilePass, error) {
	p := &reconcilePass{Host: h, declaration: d, rollbacks: rollbacks, failures: map[string]resourceFailure{}}
	h.mu.Lock()
	p.changedIn = maps.Clone(h.recentChanges)
	h.mu.Unlock()
	p.wanted, p.paths = h.desiredResources(d, rollbacks)
	var err error
	if p.snapshot, err = h.observeMachine(ctx, p.wanted); err != nil {
		return p, err
	}
	// Do not remove a rolled-back module's secret files: its old version may need secrets that the failed
	// version no longer declares.
	p.steps = slices.DeleteFunc(Plan(p.wanted, p.snapshot.observed, h.planRules(d)), func(step Step) bool {
		_, rolledBack := rollbacks[schema.ModuleOf(step.ID)]
		return rolledBack && step.Action == Remove && (strings.Contains(step.ID, secretInfix) || strings.Contains(step.ID, credentialInfix))
	})
	return p, nil
}

// planRules returns the options for [Plan]. It enables Repair, which reverts manual changes to the machine,
// if d has not been applied yet or sets "repair": true.
func (h *Host) planRules(d schema.Declaration) Rules {
	s, held := h.snapshotState(), map[string]string{}
	for id, entry := range s.Held {
		held[id] = entry.Spec
	}
	fresh := s.Applied != d.Generation || s.Epoch != d.Epoch
	return Rules{Repair: fresh || string(d.Host.Config["repair"]) == "true", Held: held}
}

// downloadArtifacts fetches all images and archives that this reconcile pass needs, before any resource is
// updated. It first removes leftover containers.
func (p *reconcilePass) downloadArtifacts(ctx context.Context) {
	for _, c := range p.snapshot.leftovers {
		if err := p.engine.Remove(ctx, c.ID); err != nil {
			p.log.Warn("failed to remove leftover container", "resource", c.Resource(), "error", err)
		}
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(3)
	for _, step := range p.steps {
		u := p.updates[schema.ModuleOf(step.ID)]
		if step.Action == Refuse {
			u.failResource(step.ID, errors.New(step.Reason))
		}
		w, _ := findResourceByID(u.resources, step.ID)
		setAside := p.snapshot.previous[w.ID].Labels[engine.LabelSpec] == w.Spec
		if setAside || !slices.Contains([]Action{Create, Update, Replace}, step.Action) {
			continue
		}
		group.Go(func() error {
			var err error
			switch w.Type {
			case schema.TypeArchive:
				err = p.stageArchive(ctx, w)
			case schema.TypeContainer:
				err = p.pullImageIfMissing(ctx, w)
			}
			if err != nil {
				u.failResource(w.ID, err)
			}
			return nil
		})
	}
	_ = group.Wait()
}

// adoptUnrecordedResources finds volumes, paths and services that this host created but has no record of, for
// example after a crash. It records them as owned by the host.
func (p *reconcilePass) adoptUnrecordedResources() {
	p.logResourceSaveError(p.adopted.adoptAnonymousVolumes(p.snapshot))
	for _, w := range p.wanted {
		item := p.snapshot.observed.Items[w.ID]
		if item.Made && item.Spec == w.Spec && p.owned.get(w.ID).Spec != w.Spec && w.Path != "" {
			p.logResourceSaveError(p.recordOwnedPath(w, p.owned.get(w.ID).Readers...))
		}
		if item.Spec == w.Spec && w.Type == schema.TypeService {
			p.logResourceSaveError(p.supervisor.Describe(w.ID, w.Trigger, p.serviceProgram(w.Resource)))
		}
	}
}

func (p *reconcilePass) logResourceSaveError(err error) {
	if err != nil {
		p.log.Error("failed to save resource record", "error", err)
	}
}

func (p *reconcilePass) pullImageIfMissing(ctx context.Context, w DesiredResource) error {
	if w.Image == "" { // a definition that was reconstructed from an existing container has no image reference
		return errors.New("cannot recreate the missing container, because its image is unknown; push a working version of the module")
	}
	reference, missing := p.lookupImage(ctx, w.Image)
	if !missing {
		return nil
	}
	p.prefetcher.stopStalePrefetch(nil) // stop background pulls: the engine limits concurrent downloads, and this pull has priority
	return p.engine.Pull(ctx, reference)
}

func (p *reconcilePass) recordFailure(id string, f resourceFailure) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, already := p.failures[id]; !already {
		p.failures[id] = f
		p.log.Warn("resource failed", "node", p.cfg.Node, "resource", id, "generation", p.declaration.Generation, "error", f.cause)
	}
}

func (p *reconcilePass) lookupFailure(id string) (resourceFailure, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f, ok := p.failures[id]
	return f, ok
}

// hasWorkingVersion reports whether a working version of a resource existed when the reconcile pass started.
func (p *reconcilePass) hasWorkingVersion(id string) bool {
	item := p.snapshot.observed.Items[id]
	return item.Spec != "" && !item.Unproven && (item.Running || !isContainerOrService(item.Type))
}

// markHealthPending records that a resource about to be started still has to pass its health check. The
// record survives a host restart. Every later reconcile pass repeats the check, until it succeeds or the
// resource's definition changes.
func (h *Host) markHealthPending(w DesiredResource, step Step) {
	if step.Action != Start {
		h.waitingSince.Delete(w.ID)
		h.healthProgress.Delete(w.ID)
	}
	h.updateState(func(s *state) {
		s.Unproven[w.ID] = w.Spec
		delete(h.health, w.ID)
	})
}

// markResourceRolledBack records that this version of resource w failed and was rolled back. The host will
// not retry it until a push changes its attemptID.
func (p *reconcilePass) markResourceRolledBack(w DesiredResource, f resourceFailure) {
	attempt := attemptID(p.declaration, schema.ModuleOf(w.ID))
	f.rolledBack = true
	p.recordFailure(w.ID, f)
	p.updateState(func(s *state) {
		s.Held[w.ID] = blockedDefinition{Spec: w.Spec, Cause: f.cause, Notice: f.secondary, Attempt: attempt}
		delete(s.Unproven, w.ID)
	})
}

// allFailures returns the failures of this pass, and those of earlier passes that must not be retried.
func (p *reconcilePass) allFailures() map[string]resourceFailure {
	held := p.snapshotState().Held
	p.mu.Lock()
	defer p.mu.Unlock()
	failures := maps.Clone(p.failures)
	for _, w := range p.wanted {
		if entry, isHeld := held[w.ID]; isHeld && entry.Spec == w.Spec && failures[w.ID].cause == "" {
			failures[w.ID] = resourceFailure{cause: entry.Cause, rolledBack: true, secondary: entry.Notice}
		}
	}
	return failures
}

// passResult is the outcome of a reconcile pass, for the node or for one module.
type passResult struct {
	outcome, cause string
	resource       string // ID of the resource that cause is about, if any
}

// summarizeFailures returns the outcome "applied" if no resource failed, "rolled-back" if every failed resource was
// rolled back, and "failed" otherwise. The cause is the first failure in declaration order, preferably a primary one.
func (p *reconcilePass) summarizeFailures(failures map[string]resourceFailure) passResult {
	var first, firstPrimary string
	var ids []string
	for _, r := range p.declaration.Resources {
		ids = append(ids, r.ID)
	}
	outcome := OutcomeApplied
	for _, id := range append(ids, slices.Sorted(maps.Keys(failures))...) { // include undeclared resources, whose removal may have failed
		f, failed := failures[id]
		if !failed {
			continue
		}
		first = cmp.Or(first, id)
		if !f.secondary {
			firstPrimary = cmp.Or(firstPrimary, id)
		}
		if !f.rolledBack {
			outcome = OutcomeFailed
		} else if outcome == OutcomeApplied {
			outcome = OutcomeRolledBack
		}
	}
	if outcome == OutcomeApplied {
		return passResult{outcome: outcome}
	}
	id := cmp.Or(firstPrimary, first)
	return passResult{outcome: outcome, cause: id + ": " + failures[id].cause, resource: id} // older controllers read the ID from the cause
}
