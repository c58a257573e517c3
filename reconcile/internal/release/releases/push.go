package releases

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/access/requesters"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
)

// pushProgress is the state of an unfinished push. Its plan only records results.
type pushProgress struct {
	Whole bool `json:"whole,omitempty"` // see [api.PushIn.Whole]
	// Requester must still have access when a later wave starts.
	Requester requesters.Requester `json:"requester"`
	// Wave counts from 1. Later holds the reviewed plans of the waves that have not started.
	Wave        int                 `json:"wave"`
	Later       []map[string]string `json:"later,omitempty"`
	SoakSeconds *int                `json:"soakSeconds,omitempty"` // see [api.PushIn.SoakSeconds]
	// Detached is set for the push of a rollout, which waits for its last wave too. Paused ends it after the current one.
	Detached bool          `json:"detached,omitempty"`
	WaveSoak time.Duration `json:"waveSoak,omitempty"`
	Paused   bool          `json:"paused,omitempty"`
	// Nodes holds the current wave.
	Nodes map[string]*pushedNode `json:"nodes"`
	// Failures holds the nodes that have not received all their changes.
	Failures map[string]api.NodePush `json:"failures"`
}

// pushedNode holds the changes to a node that belong to no release.
type pushedNode struct {
	Hash  string `json:"hash"` // the [parts.Set.Digest] of the reviewed parts, without those that are held back
	Whole bool   `json:"whole,omitempty"`
	// Sections is sent first, and is nil afterwards. Rest is sent last.
	Sections *parts.Set `json:"sections,omitempty"`
	Rest     rest       `json:"rest,omitzero"`
	Retry    []string   `json:"retry,omitempty"`
	// Step is the index of the node's entry in the plan, which has the last generation that the push has sent.
	Step      int       `json:"step"`
	Completed time.Time `json:"completed,omitzero"` // when Rest was sent
}

// pushRunner advances a push and its releases within one transaction.
type pushRunner struct {
	*pushProgress
	own   *runner
	parts []*runner // those that were unfinished at some time in this pass
	order *siblings
}

func newPushRunner(own *runner) *pushRunner {
	own.push = &pushRunner{pushProgress: own.Pushing, own: own, order: &siblings{active: map[string]*runner{}, failed: map[string]bool{}}}
	return own.push
}

// loadPush sets r.push if r is a push or one of its releases.
func loadPush(ctx context.Context, r *runner) error {
	own := r
	if r.isPart() {
		stored, err := load(ctx, r.tx, r.Push)
		if err != nil {
			return err
		}
		own = r.newRunner(stored)
	}
	if own.Pushing == nil {
		return nil
	}
	p := newPushRunner(own)
	unfinished, err := loadUnfinished(ctx, r.tx, `push = $1`, own.ID)
	if err != nil {
		return err
	}
	for _, stored := range unfinished {
		if stored.ID == r.ID {
			p.addPart(r)
		} else {
			p.addPart(r.newRunner(stored))
		}
	}
	return p.readEndedParts(ctx)
}

func (p *pushRunner) addPart(r *runner) {
	r.Push = p.own.ID
	r.push = p
	r.siblings = p.order
	p.parts = append(p.parts, r)
	p.order.active[r.Module] = r
}

// startWave queues the wave's releases.
func (p *pushRunner) startWave(ctx context.Context, w *wave) error {
	own := p.own
	p.Wave++
	p.Nodes = w.nodes
	own.cache = w.cache
	var retried []string
	for _, result := range w.results {
		n := w.nodes[result.Node]
		if n == nil {
			p.Failures[result.Node] = result
			continue
		}
		n.Step = len(own.Plan)
		own.Plan = append(own.Plan, step{Kind: api.StepPush, Node: result.Node, State: api.StepDeferred})
		retried = append(retried, n.Retry...)
	}
	if err := delivery.ForgetRejections(ctx, own.tx, retried...); err != nil {
		return err
	}
	var started []*release
	for _, module := range sortedKeys(w.parts) {
		w.parts[module].Push = own.ID
		w.parts[module].Part.Soaked = slices.ContainsFunc(own.Parts, func(earlier api.PushPart) bool {
			return earlier.Module == module && earlier.State == api.ReleaseSucceeded
		})
		w.parts[module].inline = own.inline
		started = append(started, w.parts[module])
	}
	if err := insertRows(ctx, own.tx, started...); err != nil {
		return err
	}
	for _, r := range started {
		p.addPart(own.newRunner(r))
		own.Parts = append(own.Parts, summarise(r.Release))
	}
	return nil
}

// run advances the push as far as it can go, and stores it.
func (p *pushRunner) run(ctx context.Context) error {
	for moved := true; moved; {
		advanced, err := p.advanceParts(ctx)
		if err != nil {
			return err
		}
		if advanced { // more steps may become ready, and share the declarations
			continue
		}
		if moved, err = p.send(ctx); err != nil {
			return err
		}
		if !moved && p.all((*release).Done) {
			if moved, err = p.endWave(ctx); err != nil {
				return err
			}
		}
	}
	if !p.own.Done() {
		p.own.Message = p.describeProgress()
	}
	return p.own.store(ctx, append(p.parts, p.own)...)
}

func (p *pushRunner) all(test func(*release) bool) bool {
	return !slices.ContainsFunc(p.parts, func(r *runner) bool { return !test(r.release) })
}

// advanceParts reports whether a release has reached a point for which others may wait.
func (p *pushRunner) advanceParts(ctx context.Context) (advanced bool, _ error) {
	if err := p.preload(ctx); err != nil {
		return false, err
	}
	for _, r := range p.parts {
		before := r.milestone()
		if err := r.advance(ctx); err != nil {
			return false, err
		}
		advanced = advanced || r.milestone() != before
		p.noteProgress(r)
	}
	return advanced, nil
}

// milestone changes whenever a release may have unblocked another.
type milestone struct {
	state, failure string
	openStep       int
	delivered      bool
	soaking        bool
}

func (r *release) milestone() milestone {
	return milestone{r.State, r.Failure, slices.IndexFunc(r.Plan, step.Open), r.delivered(), r.isSoaking()}
}

// preload reads in a few queries what the releases would each read for themselves.
func (p *pushRunner) preload(ctx context.Context) (err error) {
	own := p.own
	var unplanned, awaited []string
	var late bool
	for _, r := range p.parts {
		if r.State == api.ReleaseQueued {
			unplanned = slices.AppendSeq(unplanned, maps.Keys(r.Targets))
		}
		for _, s := range r.currentSteps() {
			awaited = append(awaited, s.Node)
			late = late || s.Late
		}
	}
	if len(unplanned) > 0 {
		if own.facts, err = readMesh(ctx, own.tx); err != nil {
			return err
		}
	}
	if err := own.cache.load(ctx, own.tx, append(awaited, unplanned...)); err != nil {
		return err
	}
	if !late {
		return nil
	}
	waiting, _, err := p.checkNodes(ctx, func(n *pushedNode) bool { return n.Whole })
	p.order.wholeApplied = len(waiting) == 0
	return err
}

// send sends the steps that have started, with the push's own changes that are due. It reports whether there were any.
func (p *pushRunner) send(ctx context.Context) (bool, error) {
	delivered, done := p.all((*release).delivered), p.all((*release).Done)
	out := newSendQueue(p.own)
	for _, r := range p.parts {
		for i := range r.Plan {
			if s := &r.Plan[i]; delivered && s.Whole && s.State == api.StepPending {
				s.start()
			}
		}
		out.addStarted(r)
	}
	if done {
		if err := p.own.cache.load(ctx, p.own.tx, sortedKeys(p.Nodes)); err != nil {
			return false, err
		}
	}
	for _, n := range p.Nodes {
		p.addOwnChanges(out, n, done || (delivered && n.Whole))
	}
	if err := out.send(ctx); err != nil {
		return false, err
	}
	for node, changes := range out.byNode {
		p.noteSent(node, changes)
	}
	return !out.empty(), nil
}

// addOwnChanges adds a node's sections at the start, and the rest if the push completes the node now.
func (p *pushRunner) addOwnChanges(out *sendQueue, n *pushedNode, complete bool) {
	if !n.Completed.IsZero() || p.own.CancelledBy != "" {
		return
	}
	entry := &p.own.Plan[n.Step]
	s := newStep(api.StepPush, entry.Node, "")
	s.Whole = n.Whole
	if sections := n.Sections; sections != nil && (complete || !n.Whole) {
		n.Sections = nil
		out.add(change{owner: p.own, step: &s, edit: func(state parts.Set) parts.Set { return state.WithSections(*sections) }})
	}
	if !complete {
		return
	}
	n.Completed = p.own.now
	entry.State = api.StepDone
	last := p.own.cache.nodes[entry.Node]
	if !n.Whole && entry.Generation > 0 && len(n.Retry) == 0 && last.Digest() == n.Hash {
		return
	}
	out.add(change{
		owner: p.own, step: &s, retry: slices.DeleteFunc(n.Retry, p.order.hasFailed),
		edit: func(state parts.Set) parts.Set { return n.Rest.apply(state, p.order.hasFailed) },
	})
	n.Retry = nil
}

// cancel rolls back the unfinished releases. Those that have succeeded stay.
func (p *pushRunner) cancel(ctx context.Context, by string) error {
	p.own.CancelledBy = by
	for _, r := range p.parts {
		if err := r.abort(ctx, by); err != nil {
			return err
		}
	}
	return nil
}

// stopObserving ends the wait of some modules' releases for the whole nodes that have not reported yet.
func (p *pushRunner) stopObserving(ctx context.Context, modules []string) error {
	for _, module := range modules {
		r := p.order.active[module]
		if err := r.advance(ctx); err != nil {
			return err
		}
		r.deferOpenSteps()
	}
	return nil
}
