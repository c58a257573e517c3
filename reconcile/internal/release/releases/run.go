package releases

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/network/routing"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
)

// After a pass, a large push waits for its nodes for at most pauseFactor times as long as the pass took.
const (
	pauseFactor = 4
	maxPause    = 10 * time.Second
)

// runner advances one release within one pass.
type runner struct {
	*pass
	*release
	stored   api.Release                  // the status at the start of the pass
	sections map[string]extension.Section // for drafting
	push     *pushRunner                  // set for a push and its releases
	siblings *siblings                    // set for the releases of a push
}

// reconcile advances a release as far as it can go. Reports and finished jobs wake it; it also runs every second,
// to notice timeouts and lost nodes.
func (s *service) reconcile(ctx context.Context, run *extension.Run, key string) (string, error) {
	id, err := strconv.ParseInt(key, 10, 64)
	if err != nil {
		return "", fmt.Errorf("parse the release ID: %w", err)
	}
	var module string
	var undrafted bool
	err = run.Store.QueryRow(ctx, `SELECT module, (progress->'targets' = 'null') IS TRUE FROM mesh.releases WHERE id = $1`, id).Scan(&module, &undrafted)
	if errors.Is(err, pgx.ErrNoRows) { // its module has been removed
		return extension.Done, nil
	}
	var sections map[string]extension.Section
	if undrafted {
		sections, err = s.awaitSections(ctx, module)
	}
	if err != nil {
		return "", fmt.Errorf("prepare release %d: %w", id, err)
	}
	var status api.Release
	var advanced *runner
	start := time.Now()
	err = run.Tx(ctx, func(tx pgx.Tx) (err error) {
		status, err = s.update(ctx, tx, id, func(r *runner) error {
			r.sections = sections
			advanced = r
			return nil
		})
		return err
	})
	if err != nil {
		return "", err
	}
	if status.Done() || advanced.siblings != nil { // a push advances its releases
		return extension.Done, nil
	}
	advanced.pause(ctx, status.PushedGenerations(), min(pauseFactor*time.Since(start), maxPause))
	return extension.SyncAgain, nil
}

// pause delays the next pass of a large release until its scans have ended and its nodes have applied their generations, or for limit.
// A pass for each report or scan would starve the others.
func (p *pass) pause(ctx context.Context, generations map[string]int64, limit time.Duration) {
	end := time.Now().Add(limit)
	if len(p.scanner.awaited) > plan.ManyNodes {
		p.scanner.pause(ctx, limit)
	}
	if len(generations) > plan.ManyNodes {
		delivery.PauseUntilApplied(ctx, p.ext.Store, generations, time.Until(end))
	}
}

// awaitsFirstReports reports whether a node of the release may look unreachable only because the controller was down.
func (r *runner) awaitsFirstReports() bool {
	if r.CancelledBy != "" || r.Created.After(r.started) || time.Since(r.started) > api.UnreachableAfter {
		return false
	}
	return slices.ContainsFunc(r.unreachable, func(node string) bool {
		_, involved := r.Targets[node]
		return (involved || r.Targets == nil) && !slices.Contains(r.lost, node)
	})
}

// advance starts and checks steps until one must wait. The caller sends the steps that it has started, and then calls it again.
func (r *runner) advance(ctx context.Context) error {
	if r.Done() {
		return nil
	}
	if r.awaitsFirstReports() {
		r.Message = "waiting for the nodes to report after the controller's restart"
		return nil
	}
	if err := r.stopIfOverruled(ctx); err != nil {
		return err
	}
	if cause := r.siblings.failure(r); cause != "" {
		if err := r.failForSibling(ctx, cause); err != nil {
			return err
		}
	}
	if r.State == api.ReleaseQueued {
		if err := r.begin(ctx); err != nil {
			return err
		}
		if r.State == api.ReleaseQueued || r.siblings != nil { // a push plans all its releases before any takes a step
			return nil
		}
	}
	if waiting, err := r.awaitScans(ctx); err != nil {
		return err
	} else if waiting {
		return nil
	}
	for {
		if waiting, err := r.advanceOnce(ctx); err != nil {
			return err
		} else if waiting || r.Done() {
			return nil
		}
	}
}

// advanceOnce starts or checks the next steps, or ends the release. It reports whether the release must wait.
func (r *runner) advanceOnce(ctx context.Context) (waiting bool, _ error) {
	if err := r.stopIfOverruled(ctx); err != nil {
		return false, err
	}
	if r.Failure == "" && r.reachedNoReplica() {
		r.skipRemaining("no replica got the version: " + r.findStep(api.StepReplica, api.StepSkipped).Message)
	}
	failure := r.Failure
	current, admitted, err := r.admitSteps(ctx, r.currentSteps())
	if err != nil {
		return false, err
	}
	if !admitted {
		return r.Failure == failure, nil
	}
	if r.siblings.awaitsPartner(r) && r.delivered() {
		r.Message = "waiting for " + anotherModule
		return true, nil
	}
	removalIsNext := len(current) > 0 && current[0].Kind == api.StepRemove && current[0].State == api.StepPending && !current[0].Joint
	if removalIsNext && r.isLastReachable(current[0].Node) {
		r.skipRemaining("it stays on " + current[0].Node + ", because none of its other nodes is reachable")
	}
	if len(current) == 0 || removalIsNext {
		if waiting, err := r.awaitRouting(ctx); err != nil {
			return false, err
		} else if waiting || r.Failure != failure { // a failure replaces the remaining steps
			return waiting, nil
		}
	}
	if len(current) > 0 {
		return r.advanceSteps(ctx, current)
	}
	if r.restoreInherited() {
		return false, nil
	}
	r.Failure = cmp.Or(r.Failure, r.BothFail)
	return false, r.finish(ctx)
}

// begin plans a queued release once the earlier releases, restores and moves of its modules have ended.
func (r *runner) begin(ctx context.Context) error {
	if r.siblings.awaitsProvider(r) {
		r.Message = "waiting for a provider in the same push"
		return nil
	}
	waits, err := r.checkQueue(ctx, r.tx)
	if err != nil {
		return err
	}
	if waits {
		if ended, err := r.endPredecessor(ctx); err != nil {
			return err
		} else if !ended {
			return nil
		}
		return r.begin(ctx)
	}
	r.State = api.ReleaseRunning
	r.Message = ""
	if r.Failure, err = r.attempt(ctx, func(tx pgx.Tx) error { return r.plan(ctx, tx) }); err != nil {
		return err
	}
	return r.publishEvent(ctx, "release.started")
}

func (r *runner) plan(ctx context.Context, tx pgx.Tx) error {
	if r.Targets == nil {
		if err := r.newDrafter(tx, r.release, r.sections).draftModule(ctx); err != nil {
			return err
		}
	}
	p, err := planRelease(ctx, tx, r.release, r.cache, r.facts)
	if err != nil {
		return err
	}
	if len(p.blocked) > 0 {
		return blockedError(p.blocked)
	}
	if r.Requested != "" && r.Requested != r.Manifest {
		return &api.Error{Code: api.CodeConflict, Message: r.Module + " changed while the release was waiting", Remedy: "mesh deploy " + r.Module}
	}
	if err := p.planPoints(ctx, tx, r.points); err != nil {
		return err
	}
	r.Plan = p.steps
	r.SentUnconfirmed = p.hasUnconfirmedReplica()
	if r.Soak, err = r.chooseSoak(ctx, tx); err != nil {
		return err
	}
	return r.requestScans(ctx, tx, p)
}

// refusal returns the message and remedy of an [api.Error], or "" for any other error.
func refusal(err error) string {
	var refused *api.Error
	if !errors.As(err, &refused) {
		return ""
	}
	return strings.TrimSuffix(refused.Message+"; "+refused.Remedy, "; ")
}

// advanceSteps starts and checks steps that run together, and reports whether one of them is still running.
func (r *runner) advanceSteps(ctx context.Context, steps []step) (waiting bool, err error) {
	var names []string
	for _, s := range steps {
		names = append(names, s.Node)
	}
	if err := r.cache.load(ctx, r.tx, names); err != nil {
		return false, err
	}
	for i := range steps {
		if err := r.advanceStep(ctx, &steps[i]); err != nil {
			return false, fmt.Errorf("release %d: %s: %w", r.ID, steps[i], err)
		}
	}
	tolerateMinority(r.memberSteps(steps), r.now)
	if i := slices.IndexFunc(steps, func(s step) bool { return s.State == api.StepFailed }); i >= 0 && r.Failure == "" {
		return false, r.fail(ctx, describeFailure(steps[i].ReleaseStep))
	}
	i := slices.IndexFunc(steps, step.Open)
	if i >= 0 {
		r.Message = cmp.Or(r.Failure, describeProgress(steps[i].ReleaseStep))
		if steps[i].State == api.StepPending {
			r.Message = cmp.Or(r.Failure, steps[i].Message)
		}
	}
	return i >= 0, nil
}

// awaitRouting reports whether an ingress still lacks the module's current replicas or certificates. If that takes
// too long, it fails the release.
func (r *runner) awaitRouting(ctx context.Context) (waiting bool, err error) {
	if r.Failure != "" || r.Part.Whole || r.awaitsConfirmation() {
		return false, nil
	}
	readiness, err := r.routes.Progress(ctx, r.tx, r.Module)
	since := cmp.Or(r.RoutingSince, r.now)
	r.RoutingSince = time.Time{}
	switch {
	case err != nil:
		return false, err
	case readiness.Waiting == "":
		r.Warnings = distinct(slices.Concat(r.Warnings, readiness.Warnings))
		return false, r.noteURLs(ctx, readiness.URLs)
	case r.now.Sub(since) > routing.ReadyTimeout:
		return false, r.failRouting(ctx, "timed out "+readiness.Waiting)
	}
	r.Message, r.RoutingSince = readiness.Waiting, since
	return true, nil
}

// noteURLs records where the module is served. A module that is stopped or being removed still has routes, but no replica.
func (r *runner) noteURLs(ctx context.Context, urls []string) error {
	r.URLs = nil
	if len(urls) == 0 || len(r.versions.After) == 0 {
		return nil
	}
	stopped, err := inventory.Stopped(ctx, r.tx)
	if !slices.Contains(stopped, r.Module) {
		r.URLs = urls
	}
	return err
}

func (r *runner) finish(ctx context.Context) error {
	r.Finished, r.Message = r.now, r.Failure
	event := "release.failed"
	switch unrestored := r.findStep(api.StepRestore, api.StepFailed); {
	case r.Failure == "" && r.awaitsConfirmation():
		r.State = api.ReleaseUnconfirmed
		r.Message = r.findStep(api.StepReplica, api.StepDeferred).Message
	case r.Failure == "":
		r.State, event = api.ReleaseSucceeded, "release.succeeded"
		r.Message = r.describeSuccess()
	case unrestored != nil:
		r.State, r.Message = api.ReleaseFailed, r.Failure+"\n"+describeFailure(unrestored.ReleaseStep)
	case r.State == api.ReleaseRollingBack:
		r.State, event = api.ReleaseRolledBack, "release.rolled-back"
	default:
		r.State = api.ReleaseFailed
	}
	if job := r.findStep(api.StepJob, api.StepDone); job != nil && r.Failure != "" {
		r.Warnings = append(r.Warnings, describeKeptJob(job.ReleaseStep))
	}
	if job := r.findStep(api.StepJob, api.StepSkipped); job != nil && r.committed() { // see lacksLoginUntilPushed
		r.Message += "\nthe release job " + job.Job + " has not run; run it with mesh run " + job.Job
	}
	if err := r.revokeNoPoint(ctx); err != nil {
		return err
	}
	saved, err := DescribeWrittenPoints(ctx, r.tx, r.status())
	if err != nil {
		return err
	}
	r.Warnings = append(r.Warnings, saved...)
	if r.Failure != "" {
		r.URLs = nil
	}
	if r.Failure != r.BothFail && r.Failure != "" && r.Successor == 0 { // otherwise the version, or a successor with its settings, stays
		if err := r.undoRequest(ctx); err != nil {
			return err
		}
	}
	if r.State == api.ReleaseSucceeded && r.Kind == api.ReleaseDeploy && r.findStep(api.StepReplica, api.StepDone) != nil {
		if err := delivery.ForgetRejections(ctx, r.tx, r.Module); err != nil {
			return err
		}
	}
	if r.State == api.ReleaseSucceeded && r.Kind == api.ReleaseDeploy && !r.isPart() {
		if err := delivery.ForgetKeptVersions(ctx, r.tx, r.Module); err != nil {
			return err
		}
	}
	if r.Kind == api.ReleaseScale {
		if err := capacity.EndReplacement(ctx, r.tx, r.Module, r.key(), r.Failure != "" && r.CancelledBy == ""); err != nil {
			return err
		}
	}
	if r.isPart() {
		r.outdated = slices.AppendSeq(r.outdated, maps.Keys(r.Targets))
	} else if err := r.ext.Work.EnqueueMany(ctx, r.tx, extension.ComposeKind, sortedKeys(r.Targets)); err != nil {
		return err
	}
	r.unlocked = append(r.unlocked, r.locks...)
	if r.State == api.ReleaseUnconfirmed {
		return nil
	}
	return r.publishEvent(ctx, event)
}

func (r *release) findStep(kind, state string) *step {
	for i, s := range r.Plan {
		if s.Kind == kind && s.State == state {
			return &r.Plan[i]
		}
	}
	return nil
}
