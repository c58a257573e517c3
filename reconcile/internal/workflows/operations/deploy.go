package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
	"github.com/mesh-control/mesh/reconcile/internal/workflows/state"
)

// reviewTimeout ends a deploy whose client was lost before it confirmed the plan.
const reviewTimeout = time.Hour

// deploy polls a module's source, builds it with its missing dependencies, plans its release, and runs that.
type deploy struct {
	Request api.DeployIn   `json:"request"`
	Before  baseline       `json:"before"`
	Change  *carriedChange `json:"change,omitempty"`

	Poll     poll     `json:"poll,omitzero"`
	Commit   string   `json:"commit,omitempty"`   // to build; empty for the newest
	Unbuilt  []string `json:"unbuilt,omitempty"`  // the modules whose builds have yet to be requested
	Manifest string   `json:"manifest,omitempty"` // the build to release, so that a later one cannot take its place
	Rebuilds string   `json:"rebuilds,omitempty"` // the deployed manifest, if its commit is built again with other variables
	NoCache  bool     `json:"noCache,omitempty"`  // build the module even if its files are unchanged

	StepBack stepBackGuard            `json:"stepBack,omitzero"`
	Returned *releases.ReturnedConfig `json:"returned,omitempty"` // see [deploy.rebuildWithReturnedConfig]

	Draft *promotionDraft `json:"draft,omitempty"`

	Release api.ReleaseIn `json:"release,omitzero"` // as planned
	Planned time.Time     `json:"planned,omitzero"`
	Delayed *api.Error    `json:"delayed,omitempty"` // see [api.ReleasePlan.CheckStartable]
}

func (s *service) deployMethod() extension.Method {
	options := extension.Options{Validate: extension.Valid(validateDeploy), Resources: extension.On("module", func(in api.DeployIn) string { return in.Module })}
	return extension.Handle(api.OperationDeploy, options, func(ctx context.Context, c *extension.MethodContext, in api.DeployIn) (api.Operation, error) {
		before, err := admitDeploy(ctx, c.Tx, in.Module, in.Place != nil && in.Place.Tenant != "")
		if err != nil {
			return api.Operation{}, err
		}
		status := api.Operation{Kind: api.KindDeploy, Module: in.Module, Step: api.DeployPoll}
		if in.Build != api.NewestBuild || pinsBuild(in) {
			status.Step = api.DeployPlan
		}
		if in.From != "" {
			status.Step = api.DeployPromote
		}
		task := &deploy{Request: in, Before: before}
		task.Request.Change = nil // it may be secret
		if task.Change, err = admitChange(ctx, c.Tx, in); err != nil {
			return api.Operation{}, err
		}
		draft := &operation{Operation: status}
		if err := task.rebuildForVariables(ctx, c.Tx, draft); err != nil {
			return api.Operation{}, err
		}
		op, err := s.start(ctx, c, draft.Operation, task)
		if err != nil {
			return api.Operation{}, err
		}
		return op.Operation, storeChange(ctx, c, op, in.Change)
	})
}

func pinsBuild(in api.DeployIn) bool { return in.Place != nil && in.Place.At != "" }

func validateDeploy(in api.DeployIn) error {
	builds := in.Commit != "" || in.Snapshot != "" || in.UpdateImages
	switch {
	case in.Module == "":
		return errors.New("a deploy needs a module")
	case !slices.Contains([]api.BuildChoice{api.NewestBuild, api.LastBuild, api.DeployedBuild}, in.Build):
		return fmt.Errorf(`unknown build %.40q: use "last" or "deployed", or omit it`, in.Build)
	case in.Commit != "" && in.Snapshot != "":
		return errors.New("a deploy takes a commit or a snapshot, not both")
	case in.From != "" && (in.Commit != "" || in.Snapshot != "" || in.Build != api.NewestBuild || pinsBuild(in)):
		return errors.New("a promotion cannot be combined with a commit, a snapshot or an existing build")
	case builds && (in.Build != api.NewestBuild || pinsBuild(in)):
		return errors.New("a commit, a snapshot or an update of images cannot be combined with an existing build")
	case in.Build == api.DeployedBuild && pinsBuild(in):
		return errors.New("a deploy cannot both keep the deployed build and pin another")
	case in.Commit != "" && !api.IsCommitHash(in.Commit):
		return fmt.Errorf("invalid commit %.60q: expected its full hash of 40 hex digits", in.Commit)
	case in.Place != nil && in.Place.Module != in.Module:
		return fmt.Errorf("a deploy of %s cannot place the module %q", in.Module, in.Place.Module)
	}
	_, err := api.ReleaseIn{Batch: in.Batch}.BatchSize(1)
	return cmp.Or(err, validateChange(in), inventory.CheckReason(in.Reason))
}

func (d *deploy) advance(ctx context.Context, r *runner) error {
	first := stage{api.DeployPoll, d.pollSource}
	if d.Request.From != "" {
		first = stage{api.DeployPromote, d.preparePromotion}
	}
	err := d.runStages(ctx, r, []stage{first, {api.DeployBuild, d.build}, {api.DeployPlan, d.plan}, {api.DeployRelease, d.release}})
	if errors.Is(err, errNewerServes) {
		d.Manifest = "" // it overrules no other deploy
		return nil
	}
	if failure, failed := errors.AsType[*api.Error](err); failed && d.Change != nil {
		if err := d.Change.keepIfHeldBack(ctx, r, failure); err != nil {
			return err
		}
	}
	return err
}

func (d *deploy) cleanUp(ctx context.Context, c *extension.Context, tx pgx.Tx, op *operation) error {
	if d.Change != nil {
		if err := d.Change.conclude(ctx, c, tx, op); err != nil {
			return err
		}
	}
	if d.Returned != nil && op.State != api.OperationSucceeded && op.State != api.OperationOverruled {
		if err := d.Returned.Undo(ctx, c, tx, op.Module); err != nil {
			return err
		}
	}
	return d.concludeBuilds(ctx, c, tx, op)
}

// runStages resumes the deploy, unless a later request has overruled it.
func (d *deploy) runStages(ctx context.Context, r *runner, stages []stage) error {
	if !r.Applying {
		err := d.checkNotOverruled(ctx, r.Store, r.operation)
		if api.HasCode(err, api.CodeConflict) && r.Step == api.DeployBuild {
			return cmp.Or(cancelBuilds(ctx, r), err)
		}
		if err != nil {
			return err
		}
	}
	return r.resume(ctx, stages, func() {})
}

// plan waits for the module's earlier changes, so that it starts from their result.
func (d *deploy) plan(ctx context.Context, r *runner) error {
	if err := r.waitInQueue(ctx); err != nil {
		return err
	}
	stepBack, err := d.StepBack.check(ctx, r, d.Request)
	if err != nil {
		return err
	}
	in, err := d.releaseRequest(ctx, r)
	if err != nil {
		return err
	}
	if err := d.checkImages(ctx, r, in.Manifest); err != nil {
		return err
	}
	if err := checkEntriesApplied(ctx, r); err != nil {
		return err
	}
	if err := checkPromotedGuards(ctx, r); err != nil {
		return err
	}
	plan, err := d.Change.preview(ctx, r, in)
	if err != nil {
		return err
	}
	if err := d.checkNotOverruled(ctx, r.Store, r.operation); err != nil {
		return err
	}
	if err := d.rebuildWithReturnedConfig(ctx, r, plan); err != nil {
		return err
	}
	if err := d.checkVariables(ctx, r, in, plan); err != nil {
		return err
	}
	plan.Warnings = append(plan.Warnings, stepBack...)
	r.Plan = &plan
	if d.Delayed, err = plan.CheckStartable(ctx, r.asRequester(), in); err != nil {
		return err
	}
	if commit := d.Request.Commit; commit != "" && plan.Source.Hash != "" && commit != plan.Source.Hash {
		r.note("%s has the same files in commit %s as in %s, whose build is used", r.Module, api.Commit{Hash: commit}.Label(), plan.Source.Label())
	}
	if d.rebuildsAfterReview(plan) {
		r.note(rebuildNote, strings.Join(plan.ChangedVariables, ", "))
	}
	d.Release, d.Planned = in, r.Clock.Now()
	if d.Request.Review && d.changesAnything(plan) { // without a review, concurrent deploys queue instead of conflicting
		r.State, d.Release.Hash = api.OperationConfirming, plan.Hash
	}
	return nil
}

// checkEntriesApplied refuses an automatic deploy whose build may be of a later commit that also changes the module in mesh.json.
func checkEntriesApplied(ctx context.Context, r *runner) error {
	if r.requester.Caller.Extension == "" || len(r.Builds) == 0 {
		return nil
	}
	unapplied, err := state.Unapplied(ctx, r.Context, nil)
	if err != nil {
		return err
	}
	if unapplied[r.Module] {
		return state.ErrUnapplied
	}
	return nil
}

func (d *deploy) changesAnything(plan api.ReleasePlan) bool {
	return len(plan.Steps) > 0 || d.Release.Place != nil || d.rebuildsAfterReview(plan)
}

func (d *deploy) releaseRequest(ctx context.Context, r *runner) (api.ReleaseIn, error) {
	in := api.ReleaseIn{
		Module: r.Module, Manifest: d.Manifest, KeepBuild: d.Request.Build == api.DeployedBuild && d.Rebuilds == "",
		Batch: d.Request.Batch, Retry: d.Request.Retry, Reason: d.Request.Reason,
		NoBackup: d.Request.NoBackup, BackupSeconds: d.Request.BackupSeconds, SoakSeconds: d.Request.SoakSeconds,
	}
	assignments, err := inventory.AssignmentsTo(ctx, r.Store, r.Module)
	if err != nil {
		return in, err
	}
	namesBuild := d.Request.Commit != "" || d.Request.Snapshot != "" || d.Request.UpdateImages || d.Rebuilds != "" || d.Request.From != ""
	if !namesBuild && slices.ContainsFunc(assignments, func(a api.Assignment) bool { return a.At != "" }) {
		in.Manifest = "" // the pins decide
	}
	if d.Request.Place != nil || len(assignments) == 0 {
		in.Place, err = api.CompletePlacement(ctx, r.API, r.Module, d.Request.Place)
	}
	return in, err
}

// awaitConfirmation returns nil unless the deploy is under review.
func (d *deploy) awaitConfirmation(r *runner) error {
	if r.State != api.OperationConfirming {
		return nil
	}
	if r.Clock.Now().Sub(d.Planned) < reviewTimeout {
		return errWaiting
	}
	return &api.Error{Code: api.CodeConflict, Message: "the plan was not confirmed within an hour; nothing was deployed"}
}

func (d *deploy) release(ctx context.Context, r *runner) error {
	if err := d.awaitConfirmation(r); err != nil {
		return err
	}
	if len(r.Releases) == 0 {
		if err := d.startPlan(ctx, r); err != nil {
			return err
		}
	}
	if err := r.awaitRelease(ctx); err != nil {
		return err
	}
	if d.Delayed != nil {
		return d.Delayed
	}
	if !d.changesAnything(*r.Plan) {
		return checkUnchangedReplicasRun(ctx, r)
	}
	return checkReplicasReleased(ctx, r)
}

// startPlan starts to carry out the accepted plan.
func (d *deploy) startPlan(ctx context.Context, r *runner) error {
	if d.Change.isUnapplied() { // requests that started during the review must not get the change
		if err := r.waitInQueue(ctx); err != nil {
			return err
		}
	}
	switch {
	case d.rebuildsAfterReview(*r.Plan):
		return d.rebuildWithChange(ctx, r)
	case !d.changesAnything(*r.Plan):
		return d.Change.apply(ctx, r, nil)
	}
	return r.startRelease(ctx, d.Release, d.Change)
}
