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

// Outcomes of a pass, as they appear in a report.
const (
	OutcomeApplied    = "applied"
	OutcomeRolledBack = "rolled-back"
	OutcomeFailed     = "failed"
	OutcomeRefused    = "refused"
)

// pass is one attempt to apply a declaration: plan, stage, switch, check health, then commit or roll back.
type pass struct {
	*Host
	declaration schema.Declaration
	rollbacks   map[string]rollback // by module; for these modules, wanted holds the previous release
	wanted      []Wanted
	paths       pathResolver
	snapshot    machineSnapshot
	steps       []Step

	// current ends when a newer declaration arrives. It interrupts waits, but never a change to the machine.
	current context.Context
	updates map[string]*moduleUpdate
	running sync.WaitGroup // the updates

	mu       sync.Mutex
	failures map[string]failure
}

// failure records why a resource is not in its declared state.
type failure struct {
	cause      string
	rolledBack bool // the previous version is running
	secondary  bool // caused by the failure of another resource
}

// runPass applies as much of a declaration as possible. The returned pass holds the failures.
func (h *Host) runPass(ctx, current context.Context, d schema.Declaration) (*pass, error) {
	if err := h.store.configure(d); err != nil {
		h.log.Warn("failed to configure the artifact-store client", "error", err)
	}
	p, err := h.planPass(ctx, d)
	if err != nil {
		return p, err
	}
	if len(p.steps) > 0 {
		h.log.Info("applying declaration", "node", d.Node, "generation", d.Generation, "steps", len(p.steps))
	}
	p.adoptUnrecorded()
	p.startUpdates(ctx, current, p.orderedModules())
	if p.hasRunOnceStep() {
		p.repairWhileWaiting(ctx)
	}
	p.running.Wait()
	if err := current.Err(); err != nil {
		return p, err
	}
	for module, reason := range p.rollbacks {
		p.updates[module].reportRollback(reason, maps.Clone(p.failures))
	}
	h.callFaultHook(PointSettled)
	return p, nil
}

// startUpdates starts each module's update once the previous module has taken its steps, so their health
// checks and rollbacks overlap. The caller must wait for p.running.
func (p *pass) startUpdates(ctx, current context.Context, modules []string) {
	p.current, p.updates = current, map[string]*moduleUpdate{}
	for i, module := range modules {
		p.updates[module] = p.newUpdate(module, i)
	}
	p.stageArtifacts(ctx)
	p.callFaultHook(PointStaged)
	for _, module := range modules {
		p.updates[module].removeOutgoingResources(ctx)
	}
	for _, module := range modules {
		u := p.updates[module]
		p.running.Go(func() { u.run(ctx) })
		<-u.yielded.done
	}
}

// orderedModules returns the wanted modules in dependency order, then all others that the host knows of.
func (p *pass) orderedModules() []string {
	var names, modules []string
	for _, w := range inDependencyOrder(p.wanted) {
		names = append(names, w.ID)
	}
	names = slices.AppendSeq(names, maps.Keys(p.snapshot.observed.Items))
	names = slices.AppendSeq(names, maps.Keys(p.declaration.Modules))
	names = slices.AppendSeq(names, maps.Keys(p.releases.all()))
	for _, name := range names {
		if module := schema.ModuleOf(name); !slices.Contains(modules, module) {
			modules = append(modules, module)
		}
	}
	return modules
}

// updateOnly runs the updates of the given modules, and drops the work of all others.
func (p *pass) updateOnly(ctx, current context.Context, modules ...string) {
	excluded := func(id string) bool { return !slices.Contains(modules, schema.ModuleOf(id)) }
	p.steps = slices.DeleteFunc(p.steps, func(step Step) bool { return excluded(step.ID) })
	p.snapshot.leftovers = slices.DeleteFunc(p.snapshot.leftovers, func(c engine.Container) bool { return excluded(c.Resource()) })
	p.startUpdates(ctx, current, modules)
	p.running.Wait()
}

// planPass observes the machine and computes the steps of a pass. It changes nothing.
func (h *Host) planPass(ctx context.Context, d schema.Declaration) (*pass, error) {
	return h.planPassWithRollbacks(ctx, d, h.rollbacksOf(d))
}

func (h *Host) planPassWithRollbacks(ctx context.Context, d schema.Declaration, rollbacks map[string]rollback) (*pass, error) {
	p := &pass{Host: h, declaration: d, rollbacks: rollbacks, failures: map[string]failure{}}
	p.wanted, p.paths = h.desiredResources(d, rollbacks)
	var err error
	if p.snapshot, err = h.observeMachine(ctx, p.wanted); err != nil {
		return p, err
	}
	// A restored release may need secrets that the failed version no longer declares.
	p.steps = slices.DeleteFunc(Plan(p.wanted, p.snapshot.observed, h.planRules(d)), func(step Step) bool {
		_, rolledBack := rollbacks[schema.ModuleOf(step.ID)]
		return rolledBack && step.Action == Remove && (strings.Contains(step.ID, secretInfix) || strings.Contains(step.ID, credentialInfix))
	})
	return p, nil
}

// planRules returns the rules for a pass. Manual changes are reverted when a new generation is applied, or in
// every pass if host.config sets "repair": true.
func (h *Host) planRules(d schema.Declaration) Rules {
	s, held := h.snapshotState(), map[string]string{}
	for id, entry := range s.Held {
		held[id] = entry.Spec
	}
	fresh := s.Applied != d.Generation || s.Epoch != d.Epoch
	return Rules{Repair: fresh || string(d.Host.Config["repair"]) == "true", Held: held}
}

// stageArtifacts downloads all images and archives that the steps need, before any step runs.
func (p *pass) stageArtifacts(ctx context.Context) {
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
		w, _ := findWanted(u.resources, step.ID)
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
				err = p.stageImage(ctx, w)
			}
			if err != nil {
				u.failResource(w.ID, err)
			}
			return nil
		})
	}
	_ = group.Wait()
}

// adoptUnrecorded restores missing ownership records for resources that this host evidently created.
func (p *pass) adoptUnrecorded() {
	p.logRecordError(p.adopted.adoptAnonymous(p.snapshot))
	for _, w := range p.wanted {
		item := p.snapshot.observed.Items[w.ID]
		if item.Made && item.Spec == w.Spec && p.owned.get(w.ID).Spec != w.Spec && w.Path != "" {
			p.logRecordError(p.recordOwnedPath(w, p.owned.get(w.ID).Readers...))
		}
		if item.Spec == w.Spec && w.Type == schema.TypeService {
			p.logRecordError(p.supervisor.Describe(w.ID, w.Trigger, p.serviceProgram(w.Resource)))
		}
	}
}

func (p *pass) logRecordError(err error) {
	if err != nil {
		p.log.Error("failed to save resource record", "error", err)
	}
}

func (p *pass) stageImage(ctx context.Context, w Wanted) error {
	if w.Image == "" { // an inferred release may lack the image
		return errors.New("the container is gone and its definition is unknown; push a working version")
	}
	reference, missing := p.lookupImage(ctx, w.Image)
	if !missing {
		return nil
	}
	p.prefetcher.stopUnlessFor(nil) // the engine limits concurrent downloads, and this pull has priority
	return p.engine.Pull(ctx, reference)
}

func (p *pass) recordFailure(id string, f failure) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, already := p.failures[id]; !already {
		p.failures[id] = f
		p.log.Warn("resource failed", "node", p.cfg.Node, "resource", id, "generation", p.declaration.Generation, "error", f.cause)
	}
}

func (p *pass) lookupFailure(id string) (failure, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f, ok := p.failures[id]
	return f, ok
}

// hasWorkingVersion reports whether a working version of a resource existed when the pass started.
func (p *pass) hasWorkingVersion(id string) bool {
	item := p.snapshot.observed.Items[id]
	return item.Spec != "" && !item.Unproven && (item.Running || !isProgram(item.Type))
}

// markHealthPending records, before a resource is started, that it has not passed its health check. Every
// pass, even after a host restart, checks it again until it passes or its definition is replaced.
func (h *Host) markHealthPending(w Wanted, step Step) {
	if step.Action != Start {
		h.waitingSince.Delete(w.ID)
	}
	h.updateState(func(s *state) {
		s.Unproven[w.ID] = w.Spec
		delete(h.health, w.ID)
	})
}

// blockDefinition records that a definition failed and was rolled back, so that it is not retried in this
// generation.
func (p *pass) blockDefinition(w Wanted, f failure) {
	f.rolledBack = true
	p.recordFailure(w.ID, f)
	p.updateState(func(s *state) {
		s.Held[w.ID] = blockedDefinition{Spec: w.Spec, Cause: f.cause, Notice: f.secondary}
		delete(s.Unproven, w.ID)
	})
}

// outcome returns the worst result of the pass, and the first cause in the order of the declaration.
func (p *pass) outcome() (outcome, cause string) {
	failures, held := maps.Clone(p.failures), p.snapshotState().Held
	for _, w := range p.wanted {
		if entry, isHeld := held[w.ID]; isHeld && entry.Spec == w.Spec && failures[w.ID].cause == "" {
			failures[w.ID] = failure{cause: entry.Cause, rolledBack: true, secondary: entry.Notice}
		}
	}
	var ids []string
	for _, r := range p.declaration.Resources {
		ids = append(ids, r.ID)
	}
	outcome = OutcomeApplied
	for _, id := range append(ids, slices.Sorted(maps.Keys(failures))...) { // a removal can fail too
		f, failed := failures[id]
		if !failed {
			continue
		}
		if !f.secondary {
			cause = cmp.Or(cause, id+": "+f.cause)
		}
		if !f.rolledBack {
			outcome = OutcomeFailed
		} else if outcome == OutcomeApplied {
			outcome = OutcomeRolledBack
		}
	}
	return outcome, cause
}
