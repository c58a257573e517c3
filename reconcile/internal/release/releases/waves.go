package releases

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/errorrate"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
	"github.com/mesh-control/mesh/schema"
)

// splitWaves returns the plans of each wave.
func splitWaves(in api.PushIn) (waves []map[string]string, _ error) {
	size, err := api.WaveSize(in.Wave, len(in.Plans))
	if err != nil {
		return nil, err
	}
	var first, others []string
	for _, node := range sortedKeys(in.Plans) {
		if slices.Contains(in.First, node) {
			first = append(first, node)
		} else {
			others = append(others, node)
		}
	}
	for names := range slices.Chunk(slices.Concat(first, others), size) {
		wave := map[string]string{}
		for _, node := range names {
			wave[node] = in.Plans[node]
		}
		waves = append(waves, wave)
	}
	return waves, nil
}

// reviewWaves checks the plans of all waves now. It returns the nodes of the first, and the waves as [arrangeWaves] does.
func reviewWaves(
	ctx context.Context, tx pgx.Tx, selection plan.Selection, waves []map[string]string, exact bool,
) (review, []map[string]string, error) {
	if err := delivery.CatchUp(ctx, tx); err != nil {
		return review{}, nil, err
	}
	plans := map[string]string{}
	for _, wave := range waves {
		maps.Copy(plans, wave)
	}
	all, err := reviewPlans(ctx, tx, selection, plans)
	if err != nil {
		return review{}, nil, err
	}
	if exact {
		if err := all.requireAdmitted(); err != nil {
			return review{}, nil, err
		}
	}
	if len(waves) == 1 {
		return all, waves, nil
	}
	waves = arrangeWaves(all, waves, plans)
	first, err := reviewPlans(ctx, tx, selection, waves[0])
	return first, waves, err
}

// arrangeWaves replaces the hashes by ones that the earlier waves cannot change. A provider whose address changes joins the first wave
// with its consumers. plans has the hashes of all waves, and is emptied.
func arrangeWaves(all review, waves []map[string]string, plans map[string]string) (arranged []map[string]string) {
	first := maps.Clone(waves[0])
	for _, n := range all.nodes {
		if n.Result.State == api.NodePushed {
			plans[n.Result.Node] = n.ModulesHash()
		}
		for _, move := range all.Moves {
			if slices.Contains(n.Changed, move.Provider) {
				for _, node := range move.InvolvedNodes() {
					first[node] = ""
				}
			}
		}
	}
	for _, wave := range append([]map[string]string{first}, waves[1:]...) {
		remaining := map[string]string{}
		for node := range wave {
			if hash, isLeft := plans[node]; isLeft {
				remaining[node] = hash
				delete(plans, node)
			}
		}
		if len(remaining) > 0 {
			arranged = append(arranged, remaining)
		}
	}
	return arranged
}

// endWave starts the next wave once this one has been applied and has soaked, or else ends the push. It reports whether it started one.
func (p *pushRunner) endWave(ctx context.Context) (bool, error) {
	own := p.own
	isLast := len(p.Later) == 0
	stopped := fmt.Sprintf("stopped after wave %d", p.Wave)
	switch failed := p.waveHasFailed(); {
	case isLast && (failed || !p.Detached):
		return false, p.finish(ctx)
	case failed:
		return false, p.stop(ctx, stopped)
	}
	waiting, cause, err := p.checkWave(ctx)
	switch {
	case err != nil:
		return false, err
	case cause != "":
		return false, p.stop(ctx, stopped+cause)
	case waiting:
		return false, nil
	case isLast:
		return false, p.finish(ctx)
	}
	// The next wave's releases must find these ones finished.
	if err := own.store(ctx, p.parts...); err != nil {
		return false, err
	}
	p.parts = nil
	next, err := p.prepareNextWave(ctx)
	if refused := refusal(err); refused != "" {
		return false, p.stop(ctx, stopped+": "+refused)
	}
	if err != nil {
		return false, err
	}
	p.Later = p.Later[1:]
	return true, p.startWave(ctx, next)
}

func (p *pushRunner) waveHasFailed() bool {
	for _, failure := range p.Failures {
		if failure.State != api.NodeSuspended {
			return true
		}
	}
	return p.own.CancelledBy != "" || len(p.order.failed) > 0
}

// checkWave reports whether the push still waits for its current wave. cause completes the message of a push that must stop.
func (p *pushRunner) checkWave(ctx context.Context) (waiting bool, cause string, _ error) {
	own := p.own
	pending, failed, err := p.checkNodes(ctx, func(*pushedNode) bool { return true })
	switch {
	case err != nil:
		return false, "", err
	case len(pending) > 0:
		return true, "", nil
	case len(failed) > 0:
		return false, ", which " + failed[0] + " has not applied", nil
	}
	var applied time.Time
	for node, n := range p.Nodes {
		if entry := &own.Plan[n.Step]; p.Failures[node].State == "" {
			entry.Applied = cmp.Or(entry.Applied, own.now)
			applied = entry.Applied
		}
	}
	if p.WaveSoak > 0 {
		if cause, err = p.findFailingReplica(ctx); err != nil {
			return false, "", err
		}
		waiting = own.now.Sub(applied) < p.WaveSoak
	}
	if cause == "" && !waiting && p.Paused && len(p.Later) > 0 {
		cause = ", because it was paused"
	}
	return waiting, cause, nil
}

// findFailingReplica describes a failure of a module that the push has changed, on a node of any wave so far, or returns "".
func (p *pushRunner) findFailingReplica(ctx context.Context) (string, error) {
	own := p.own
	var names []string
	for _, entry := range own.Plan {
		if !entry.Applied.IsZero() {
			names = append(names, entry.Node)
		}
	}
	if err := own.cache.loadTrouble(ctx, own.tx, names); err != nil {
		return "", err
	}
	for _, node := range names {
		if slices.Contains(own.lost, node) {
			return ": " + node + " has stopped reporting", nil
		}
		report := own.cache.trouble[node]
		for _, status := range report.Resources {
			if status.Failing() && p.hasChanged(schema.ModuleOf(status.ID)) {
				return ": " + status.ID + " is failing on " + node + ": " + status.Message, nil
			}
		}
		for module, rate := range errorrate.ReportOf(report) {
			if rate.Outage.MostFail() && p.hasChanged(module) {
				return ": " + module + " fails most of its requests on " + node, nil
			}
		}
	}
	return "", nil
}

func (p *pushRunner) hasChanged(module string) bool {
	return slices.ContainsFunc(p.own.Parts, func(part api.PushPart) bool { return part.Module == module })
}

func (p *pushRunner) prepareNextWave(ctx context.Context) (*wave, error) {
	own := p.own
	if _, err := p.Requester.Current(ctx, own.tx); err != nil {
		return nil, err
	}
	known, err := inventory.NodeNames(ctx, own.tx)
	if err != nil {
		return nil, err
	}
	in := api.PushIn{Plans: maps.Clone(p.Later[0]), Retry: own.Retry, Whole: p.Whole, NoBackup: own.NoBackup, SoakSeconds: p.SoakSeconds}
	maps.DeleteFunc(in.Plans, func(node, _ string) bool { return !slices.Contains(known, node) })
	reviewed, err := reviewPlans(ctx, own.tx, plan.Selection{Retry: own.Retry, IsRollout: p.Detached}, in.Plans)
	if err != nil {
		return nil, err
	}
	return own.prepareWave(ctx, own.tx, in, reviewed, own.By)
}

// checkNodes returns the selected nodes that have yet to apply their complete declarations, and those that will not. It skips the nodes that
// have been forgotten or suspended, and ignores the failure of a module that the push has not changed.
func (p *pushRunner) checkNodes(ctx context.Context, selected func(*pushedNode) bool) (waiting, failed []string, _ error) {
	own := p.own
	if err := own.cache.load(ctx, own.tx, sortedKeys(p.Nodes)); err != nil {
		return nil, nil, err
	}
	for _, node := range sortedKeys(p.Nodes) {
		n, last := p.Nodes[node], own.cache.nodes[node]
		if !selected(n) || !last.Exists() || p.Failures[node].State == api.NodeSuspended {
			continue
		}
		report, generation := last.Report, own.Plan[n.Step].Generation
		timeout := stepTimeout
		if slices.Contains(own.unreachable, node) {
			timeout = outageGrace
		}
		hasFailed := report.Seen >= generation && api.ApplyFailed(report.Outcome)
		switch {
		case n.Completed.IsZero():
			waiting = append(waiting, node)
		case report.Applied >= generation, hasFailed && p.failsElsewhere(last):
		case report.Refused >= generation, hasFailed,
			report.Node == "", slices.Contains(own.lost, node), own.now.Sub(n.Completed) > timeout:
			failed = append(failed, node)
		default:
			waiting = append(waiting, node)
		}
	}
	return waiting, failed, nil
}

// failsElsewhere reports whether a node's failure is that of a module which the push has not changed.
func (p *pushRunner) failsElsewhere(last parts.Node) bool {
	culprit := last.Report.Failures().Module()
	return last.Report.Refused == 0 && last.Has(culprit) && !p.hasChanged(culprit)
}
