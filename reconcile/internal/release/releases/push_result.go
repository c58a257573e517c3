package releases

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
)

// namedInProgress limits how many releases or nodes the message of a push names.
const namedInProgress = 3

func summarise(r api.Release) api.PushPart {
	part := api.PushPart{ID: r.ID, Module: r.Module, Version: r.Version, State: r.State, Message: r.Message, Successor: r.Successor}
	if len(r.URLs) > 0 {
		part.URL = r.URLs[0]
	}
	return part
}

// readEndedParts notes which releases have failed. It also completes the summaries of those that a migration has ended.
func (p *pushRunner) readEndedParts(ctx context.Context) error {
	for i := range p.own.Parts {
		summary := &p.own.Parts[i]
		if !summary.Release().Done() && p.order.active[summary.Module] == nil {
			status, err := loadStatus(ctx, p.own.tx, summary.ID)
			if err != nil {
				return err
			}
			*summary = summarise(status)
		}
		if summary.Release().Failed() {
			p.order.failed[summary.Module] = true
		}
	}
	return nil
}

// noteProgress updates a release's summary. When the release ends, the push also takes over its warnings, jobs, restore points and
// last output, because that is where clients look for them.
func (p *pushRunner) noteProgress(r *runner) {
	own := p.own
	i, _ := slices.BinarySearchFunc(own.Parts, r.ID, func(summary api.PushPart, id int64) int { return cmp.Compare(summary.ID, id) })
	ends := r.Done() && !own.Parts[i].Release().Done()
	own.Parts[i] = summarise(r.Release)
	if !ends {
		return
	}
	own.Warnings = distinct(append(own.Warnings, r.Warnings...))
	for _, s := range r.Plan {
		if s.Run != "" || s.Undo != "" || s.Fault.Output != "" {
			own.Plan = append(own.Plan, step{ReleaseStep: s.ReleaseStep})
		}
	}
	if r.Failure == "" {
		return
	}
	p.order.failed[r.Module] = true
	for node, t := range r.Targets {
		if failure, found := r.failureOn(node); found && t.Changes(r.Module) {
			p.noteFailure(failure)
		}
	}
}

// failureOn returns a node's result after the release has failed. There is none if the node's own report gives it.
func (r *release) failureOn(node string) (failure api.NodePush, found bool) {
	failure = api.NodePush{Node: node, State: api.PushLeft, Message: r.Name() + ": " + r.Failure}
	failedOnHost := slices.ContainsFunc(r.Plan, func(s step) bool { return s.Whole && s.State == api.StepFailed })
	for _, s := range r.Plan {
		switch {
		case s.Node != node || s.Module != r.Module || s.Generation == 0:
		case s.Whole && r.Part.Whole && failedOnHost:
			return failure, false
		case s.Kind == api.StepRestore && s.State != api.StepFailed:
			failure.State = api.NodeRolledBack
		default:
			failure.State = api.NodeFailed
			failure.Fault = s.Fault
		}
	}
	return failure, true
}

// noteFailure retains a node's most serious result.
func (p *pushRunner) noteFailure(failure api.NodePush) {
	severity := []string{"", api.NodeSuspended, api.PushLeft, api.NodeRolledBack, api.NodeFailed}
	if slices.Index(severity, failure.State) > slices.Index(severity, p.Failures[failure.Node].State) {
		p.Failures[failure.Node] = failure
	}
}

func (p *pushRunner) noteSent(node string, changes []change) {
	n := p.Nodes[node]
	if n == nil { // it only hosts a provider
		return
	}
	entry := &p.own.Plan[n.Step]
	for _, c := range changes {
		entry.Generation = max(entry.Generation, c.step.Generation)
		last := p.own.cache.nodes[node]
		if c.owner != p.own || c.step.refused == "" || !last.Exists() { // a node that has left the mesh is skipped
			continue
		}
		entry.Message = c.step.refused
		failure := api.NodePush{Node: node, State: api.PushLeft, Message: c.step.refused}
		if last.Suspended != "" {
			failure.State = api.NodeSuspended
		}
		p.noteFailure(failure)
	}
}

func (p *pushRunner) describeProgress() string {
	var modules []string
	for _, r := range p.parts {
		if !r.Done() {
			modules = append(modules, r.Module)
		}
	}
	message := "waiting for the nodes to apply the push"
	if len(modules) > 0 {
		message = "releasing " + shortlist.Join(modules, ", ", namedInProgress)
	}
	if len(modules) > 0 && !slices.ContainsFunc(p.parts, func(r *runner) bool { return !r.Done() && !r.isSoaking() }) {
		message = "watching " + shortlist.Join(modules, ", ", namedInProgress) + " for crashes and failed requests"
	}
	for _, n := range p.Nodes {
		if !p.own.Plan[n.Step].Applied.IsZero() {
			message = "soaking for " + p.WaveSoak.String()
		}
	}
	if waves := p.Wave + len(p.Later); waves > 1 {
		return fmt.Sprintf("wave %d of %d (%s): %s", p.Wave, waves, shortlist.Join(sortedKeys(p.Nodes), ", ", namedInProgress), message)
	}
	return message
}

// stop ends the push before its later waves.
func (p *pushRunner) stop(ctx context.Context, cause string) error {
	p.own.Failure = cause
	for _, plans := range p.Later {
		for node := range plans {
			p.noteFailure(api.NodePush{Node: node, State: api.PushLeft, Message: cause})
		}
	}
	return p.finish(ctx)
}

// finish publishes no event, because each release has published its own.
func (p *pushRunner) finish(ctx context.Context) error {
	own := p.own
	var causes []string
	if own.CancelledBy != "" {
		causes = append(causes, describeCancellation(own.CancelledBy))
	}
	for _, summary := range own.Parts {
		if r := summary.Release(); r.Failed() {
			causes = append(causes, r.Name()+": "+r.Message)
		}
	}
	for _, node := range sortedKeys(p.Nodes) {
		entry := &own.Plan[p.Nodes[node].Step]
		if entry.State != api.StepDone {
			entry.State = api.StepSkipped
			p.noteFailure(api.NodePush{Node: node, State: api.PushLeft, Message: describeCancellation(own.CancelledBy)})
		}
		if entry.Message != "" {
			causes = append(causes, describeFailure(entry.ReleaseStep))
		}
	}
	for _, node := range sortedKeys(p.Failures) {
		if failure := p.Failures[node]; failure.State == api.PushConflict || (failure.State == api.NodeSuspended && p.Nodes[node] == nil) {
			causes = append(causes, node+": "+failure.Message)
		}
	}
	if own.Failure != "" {
		causes = append(causes, own.Failure)
	}
	own.Finished = own.now
	own.Message = strings.Join(causes, "\n")
	own.State = api.ReleaseSucceeded
	if len(causes) > 0 {
		own.State = api.ReleaseFailed
	}
	if p.Detached {
		if err := wakeRollouts(ctx, own.ext, own.tx); err != nil {
			return err
		}
	}
	return delivery.RecordPushFailures(ctx, own.tx, own.ID, p.Failures)
}
