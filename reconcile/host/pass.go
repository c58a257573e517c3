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

// The outcomes of a pass, as a report gives them.
const (
	OutcomeApplied    = "applied"
	OutcomeRolledBack = "rolled-back"
	OutcomeFailed     = "failed"
	OutcomeRefused    = "refused"
)

// pass is one run of plan, stage, switch, observe, settle.
type pass struct {
	*Host
	declaration schema.Declaration
	rollbacks   map[string]rollback // by module; wanted has the releases of these
	wanted      []Wanted
	paths       paths
	sight       sight
	steps       []Step

	// current ends when a newer declaration arrives. It interrupts waits, but never a change to the machine.
	current context.Context
	updates map[string]*moduleUpdate

	mu       sync.Mutex
	failures map[string]failure
}

// failure is why a resource is not what was declared.
type failure struct {
	cause  string
	back   bool // its previous version runs
	notice bool // it is so because another failed
}

// apply brings the machine to the declaration as far as it will go, and says what came of it.
func (h *Host) apply(ctx, current context.Context, d schema.Declaration) (*pass, error) {
	if err := h.store.follow(d); err != nil {
		h.log.Warn("the artifact-store cannot be used", "error", err)
	}
	p, err := h.prepare(ctx, d)
	if err != nil {
		return p, err
	}
	if len(p.steps) > 0 {
		h.log.Info("apply", "node", d.Node, "generation", d.Generation, "steps", len(p.steps))
	}
	p.adopt()
	p.execute(ctx, current, p.modules())
	if err := current.Err(); err != nil {
		return p, err
	}
	for module, reason := range p.rollbacks {
		p.updates[module].reportRollback(reason, maps.Clone(p.failures))
	}
	h.at(PointSettled)
	return p, nil
}

// execute updates the modules. Each starts once the one before has taken its steps, so their health
// checks and rollbacks overlap.
func (p *pass) execute(ctx, current context.Context, modules []string) {
	p.current, p.updates = current, map[string]*moduleUpdate{}
	for i, module := range modules {
		p.updates[module] = p.newUpdate(module, i)
	}
	p.stage(ctx)
	p.at(PointStaged)
	for _, module := range modules {
		p.updates[module].vacate(ctx)
	}
	var running sync.WaitGroup
	for _, module := range modules {
		u := p.updates[module]
		running.Go(func() { u.run(ctx) })
		<-u.yielded.done
	}
	running.Wait()
}

// modules returns the wanted modules in dependency order, then all others that the host knows of.
func (p *pass) modules() []string {
	var names, modules []string
	for _, w := range inOrder(p.wanted) {
		names = append(names, w.ID)
	}
	names = slices.AppendSeq(names, maps.Keys(p.sight.observed.Items))
	names = slices.AppendSeq(names, maps.Keys(p.declaration.Modules))
	names = slices.AppendSeq(names, maps.Keys(p.releases.all()))
	for _, name := range names {
		if module := moduleOf(name); !slices.Contains(modules, module) {
			modules = append(modules, module)
		}
	}
	return modules
}

// restrictTo drops the work of all other modules.
func (p *pass) restrictTo(module string) {
	p.steps = slices.DeleteFunc(p.steps, func(step Step) bool { return moduleOf(step.ID) != module })
	p.sight.leftovers = slices.DeleteFunc(p.sight.leftovers, func(c engine.Container) bool { return moduleOf(c.Resource()) != module })
}

// prepare observes and plans, and changes nothing.
func (h *Host) prepare(ctx context.Context, d schema.Declaration) (*pass, error) {
	return h.prepareWith(ctx, d, h.rollbacksOf(d))
}

func (h *Host) prepareWith(ctx context.Context, d schema.Declaration, rollbacks map[string]rollback) (*pass, error) {
	p := &pass{Host: h, declaration: d, rollbacks: rollbacks, failures: map[string]failure{}}
	p.wanted, p.paths = h.effective(d, rollbacks)
	var err error
	if p.sight, err = h.look(ctx, p.wanted); err != nil {
		return p, err
	}
	// A restored release may need secrets that the failed version no longer declares.
	p.steps = slices.DeleteFunc(Plan(p.wanted, p.sight.observed, h.rules(d)), func(step Step) bool {
		_, back := rollbacks[moduleOf(step.ID)]
		return back && step.Action == Remove && (strings.Contains(step.ID, secretInfix) || strings.Contains(step.ID, credentialInfix))
	})
	return p, nil
}

// rules of a pass: what was changed by hand is put back when a new generation comes, and
// otherwise only when the declaration's host.config says "repair": true.
func (h *Host) rules(d schema.Declaration) Rules {
	s, held := h.remembered(), map[string]string{}
	for id, one := range s.Held {
		held[id] = one.Spec
	}
	fresh := s.Applied != d.Generation || s.Epoch != d.Epoch
	return Rules{Repair: fresh || string(d.Host.Config["repair"]) == "true", Held: held}
}

// stage fetches everything that a step will need, before the first one is taken.
func (p *pass) stage(ctx context.Context) {
	for _, c := range p.sight.leftovers {
		if err := p.engine.Remove(ctx, c.ID); err != nil {
			p.log.Warn("remove an unfinished container", "resource", c.Resource(), "error", err)
		}
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(3)
	for _, step := range p.steps {
		u := p.updates[moduleOf(step.ID)]
		if step.Action == Refuse {
			u.failWith(step.ID, errors.New(step.Reason))
		}
		w, _ := findWanted(u.resources, step.ID)
		setAside := p.sight.previous[w.ID].Labels[engine.LabelSpec] == w.Spec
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
				u.failWith(w.ID, err)
			}
			return nil
		})
	}
	_ = group.Wait()
}

// adopt records what is ours by its looks and missing from the record.
func (p *pass) adopt() {
	p.note(p.adopted.adopt(p.sight))
	for _, w := range p.wanted {
		item := p.sight.observed.Items[w.ID]
		if item.Made && item.Spec == w.Spec && p.owned.get(w.ID).Spec != w.Spec && w.Path != "" {
			p.note(p.place(w, p.owned.get(w.ID).Readers...))
		}
		if item.Spec == w.Spec && w.Type == schema.TypeService {
			p.note(p.supervisor.Describe(w.ID, w.Trigger, p.program(w.Resource)))
		}
	}
}

func (p *pass) note(err error) {
	if err != nil {
		p.log.Error("record what this host made", "error", err)
	}
}

func (p *pass) stageImage(ctx context.Context, w Wanted) error {
	if w.Image == "" { // of an inferred release
		return errors.New("the container is gone and its definition is unknown; push a working version")
	}
	reference, missing := p.lacks(ctx, w.Image)
	if !missing {
		return nil
	}
	p.prefetching.stop(nil) // an engine downloads few layers at a time, and these are waited for
	return p.engine.Pull(ctx, reference)
}

func (p *pass) fail(id string, f failure) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, already := p.failures[id]; !already {
		p.failures[id] = f
		p.log.Warn("resource failed", "node", p.cfg.Node, "resource", id, "generation", p.declaration.Generation, "error", f.cause)
	}
}

func (p *pass) failed(id string) (failure, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f, ok := p.failures[id]
	return f, ok
}

// inPlace says that an earlier version of a failed resource, which worked, is still there.
func (p *pass) inPlace(id string) bool {
	item := p.sight.observed.Items[id]
	return item.Spec != "" && !item.Unproven && (item.Running || !isProgram(item.Type))
}

// doubt remembers, before something is started, that it has yet to be seen working. What
// fails is watched again by every pass, also of the next process, until it works or another
// definition takes its place.
func (h *Host) doubt(w Wanted, step Step) {
	if step.Action != Start {
		h.waitingSince.Delete(w.ID)
	}
	h.remember(func(s *state) {
		s.Unproven[w.ID] = w.Spec
		delete(h.health, w.ID)
	})
}

// hold remembers that a definition was tried and put back.
func (p *pass) hold(w Wanted, f failure) {
	f.back = true
	p.fail(w.ID, f)
	p.remember(func(s *state) {
		s.Held[w.ID] = held{Spec: w.Spec, Cause: f.cause, Notice: f.notice}
		delete(s.Unproven, w.ID)
	})
}

// outcome returns the worst result of the pass, and the first cause in the order of the declaration.
func (p *pass) outcome() (outcome, cause string) {
	failures, held := maps.Clone(p.failures), p.remembered().Held
	for _, w := range p.wanted {
		if one, isHeld := held[w.ID]; isHeld && one.Spec == w.Spec && failures[w.ID].cause == "" {
			failures[w.ID] = failure{cause: one.Cause, back: true, notice: one.Notice}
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
		if !f.notice {
			cause = cmp.Or(cause, id+": "+f.cause)
		}
		if !f.back {
			outcome = OutcomeFailed
		} else if outcome == OutcomeApplied {
			outcome = OutcomeRolledBack
		}
	}
	return outcome, cause
}
