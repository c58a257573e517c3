package releases

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/desired"
)

const (
	watchTimeout      = 10 * time.Second
	watchPollInterval = 250 * time.Millisecond // to notice changes that another controller made
	draftAttempts     = 3
	maxBackupSeconds  = 24 * 60 * 60
)

func (s *service) apiMethods(ext *extension.Context) []extension.Method {
	s.ext = ext
	request := extension.Options{
		LongPoll: true, Filtered: true, Validate: extension.Valid(validateRequest),
		Resources: extension.On("module", func(in api.ReleaseIn) string { return in.Module }),
	}
	byID := extension.Options{LongPoll: true, Own: true} // the handler checks the permission on the release's module
	planned := extension.Options{LongPoll: true, Resources: extension.OnEach("node", func(in api.PlanIn) []string { return in.Nodes })}
	pushed := extension.Options{Resources: extension.OnEach("node", func(in api.PushIn) []string { return sortedKeys(in.Plans) })}
	// The rollback of a node can change any module's assignments, so it requires permission on the whole mesh.
	rollback := extension.Options{LongPoll: true}
	return []extension.Method{
		extension.Handle(api.DeliveryPlan, planned, s.planPush),
		extension.Handle(api.DeliveryPush, pushed, s.pushPlans),
		extension.Handle(api.DeliveryRollbackPlan, rollback, s.planNodeRollback),
		extension.Handle(api.DeliveryRollback, rollback, s.rollBackNode),
		extension.Handle(api.ReleasePreview, request, s.preview),
		extension.Handle(api.ReleaseStart, request, s.start),
		extension.Handle(api.ReleaseWatch, byID, s.watch),
		extension.Handle(api.ReleaseCancel, byID, s.cancelByOperator),
		extension.Handle(api.ReleaseList, extension.Options{
			Filtered: true, Resources: extension.On("module", func(in api.ReleaseListIn) string { return in.Module }),
		}, list),
	}
}

func validateRequest(in api.ReleaseIn) error {
	switch {
	case in.Module == "":
		return errors.New("a release needs a module")
	case !slices.Contains([]string{"", api.ReleaseDeploy, api.ReleaseScale, api.ReleaseRollback}, in.Kind):
		return fmt.Errorf("unknown kind of release %q: use deploy, scale or rollback", in.Kind)
	case in.Place != nil && in.Place.Module != in.Module:
		return fmt.Errorf("a release of %s cannot place the module %q", in.Module, in.Place.Module)
	case in.To != 0 && in.Kind != api.ReleaseRollback:
		return errors.New(`"to" requires the kind rollback`)
	case in.ToVersion != 0 && (in.Kind != api.ReleaseRollback || in.To != 0):
		return errors.New(`"toVersion" requires the kind rollback, and cannot be combined with "to"`)
	case in.KeepConfig && in.Kind != api.ReleaseRollback:
		return errors.New(`"keepConfig" requires the kind rollback`)
	case in.ToVersion < 0:
		return errors.New(`"toVersion" must be at least 1`)
	case (in.Manifest != "" || in.KeepBuild) && cmp.Or(in.Kind, api.ReleaseDeploy) != api.ReleaseDeploy, in.Manifest != "" && in.KeepBuild:
		return errors.New(`"manifest" and "keepBuild" require the kind deploy, and cannot be combined`)
	case in.BackupSeconds < 0, in.BackupSeconds > maxBackupSeconds, in.BackupSeconds > 0 && in.NoBackup:
		return errors.New(`"backupSeconds" must be between a second and a day, and cannot be combined with "noBackup"`)
	case len(in.Nodes) > 0 && in.Kind != api.ReleaseScale:
		return errors.New(`"nodes" requires the kind scale`)
	}
	_, err := in.BatchSize(1)
	return cmp.Or(err, validateCounts(in), validateSoak(in.SoakSeconds), inventory.CheckReason(in.Reason))
}

func (s *service) preview(ctx context.Context, c *extension.MethodContext, in api.ReleaseIn) (plan api.ReleasePlan, err error) {
	if err := authorizePlacement(ctx, c, api.PlacementExplain.Action, in.Place); err != nil {
		return plan, err
	}
	err = s.withDryRun(ctx, c, in, func(tx pgx.Tx, d drafted) (err error) {
		if len(d.blocked) == 0 {
			if err := d.planPoints(ctx, tx, s.points); err != nil {
				return err
			}
		}
		plan, err = d.describe(ctx, tx)
		plan.Placed, plan.Warnings = d.placed, append(plan.Warnings, d.warnOfMissingLimits(in.Place)...)
		for _, warning := range describeStranded(c.Scope, in.Module, d.Consumers) {
			plan.Warnings = append(plan.Warnings, api.PlanWarning{Module: in.Module, Message: warning})
		}
		limitPlan(c.Scope, &plan)
		return err
	})
	return plan, err
}

func (s *service) start(ctx context.Context, c *extension.MethodContext, in api.ReleaseIn) (status api.Release, err error) {
	if err := authorizePlacement(ctx, c, api.PlacementPut.Action, in.Place); err != nil {
		return status, err
	}
	authorized, err := s.authorizeNodes(ctx, c, in)
	if err != nil {
		return status, err
	}
	err = s.withDraft(ctx, c, in, func(tx pgx.Tx, d drafted) error {
		plan := api.ReleasePlan{Module: in.Module, Blocked: d.blocked}
		limitPlan(c.Scope, &plan)
		if err := blockedError(plan.Blocked); err != nil {
			return err
		}
		if err := d.checkNotEmpty(); err != nil {
			return err
		}
		hash := d.hash()
		changedSinceReview := in.Hash != "" && in.Hash != hash
		changedSinceAuthorization := authorized != "" && authorized != hash
		if changedSinceReview || changedSinceAuthorization {
			return &api.Error{
				Code: api.CodeConflict, Message: in.Module + " changed after the plan was shown; nothing was deployed",
				Remedy: "run the command again to see the current plan",
			}
		}
		if err := prepareToWait(ctx, tx, d.release, in.To != 0 || in.ToVersion != 0); err != nil {
			return err
		}
		if d.Targets == nil { // the operations ahead must not see the new counts
			if err := d.restoreCounts(ctx, s.ext, tx); err != nil {
				return err
			}
		}
		if err := s.insert(ctx, tx, d.release); err != nil {
			return err
		}
		if err := s.overrule(ctx, tx, d.release); err != nil {
			return err
		}
		status = d.status()
		limitRelease(c.Scope, &status)
		if onStart := c.Parent.Release.OnStart; onStart != nil {
			return onStart(tx, status.ID)
		}
		return nil
	})
	return status, err
}

// prepareToWait discards a draft that the operations ahead of the release would outdate. namesTarget is set if a
// rollback was requested to a particular release.
func prepareToWait(ctx context.Context, q extension.Queryer, r *release, namesTarget bool) error {
	hold, ahead, err := r.readQueue(ctx, q)
	if err != nil {
		return err
	}
	waits := r.noteWait(hold, ahead) || (r.Rollback != nil && !r.Rollback.Applied) // a hold can end after the draft
	switch {
	case !waits:
	case r.Kind == api.ReleaseScale || r.KeepBuild:
		r.Targets = nil // the deployed version is not known yet
	case r.Kind == api.ReleaseRollback:
		return r.prepareRollbackToWait(ahead, namesTarget)
	case hold != nil:
		r.Targets, r.Requested = nil, r.Manifest // the nodes and the database are not known yet
	default:
		scaling, err := hasUnfinishedCounts(ctx, q, r.Module)
		if scaling {
			r.Targets, r.Requested = nil, r.Manifest // the counts are not known yet
		}
		return err
	}
	return nil
}

// drafted is a requested release that has been planned but not stored.
type drafted struct {
	*planned
	placed *api.PlaceOut
}

// withDraft applies a request to the module's assignments, plans the release, and calls fn, all in one transaction.
func (s *service) withDraft(ctx context.Context, c *extension.MethodContext, in api.ReleaseIn, fn func(pgx.Tx, drafted) error) error {
	// Drafting locks several nodes, so it can deadlock with the composition of one.
	return store.RetryTx(draftAttempts, func() error {
		sections, err := s.awaitSections(ctx, in.Module)
		if err != nil {
			return err
		}
		return c.Transact(ctx, func(tx pgx.Tx) error {
			d, err := s.draftRequest(ctx, &extension.MethodContext{Context: c.Context, Caller: c.Caller, Tx: tx}, in, sections)
			if err != nil {
				return err
			}
			return fn(tx, d)
		})
	})
}

// withDryRun is like withDraft, but rolls the transaction back.
func (s *service) withDryRun(ctx context.Context, c *extension.MethodContext, in api.ReleaseIn, fn func(pgx.Tx, drafted) error) error {
	rollBack := errors.New("dry run")
	err := s.withDraft(ctx, c, in, func(tx pgx.Tx, d drafted) error { return cmp.Or(fn(tx, d), rollBack) })
	if errors.Is(err, rollBack) {
		return nil
	}
	return err
}

// awaitSections waits for pending placements and compositions, then collects the sections that drafting needs.
func (s *service) awaitSections(ctx context.Context, module string) (map[string]extension.Section, error) {
	if err := s.delivery.Await(ctx, s.ext, nil); err != nil {
		return nil, err
	}
	return desired.SectionsOf(ctx, s.ext, module)
}

func (s *service) draftRequest(
	ctx context.Context, c *extension.MethodContext, in api.ReleaseIn, sections map[string]extension.Section,
) (d drafted, err error) {
	if err := inventory.LockAssignments(ctx, c.Tx); err != nil {
		return d, err
	}
	beforeDraft := c.Parent.Release.BeforeDraft
	if beforeDraft != nil {
		if err := beforeDraft(c.Tx); err != nil {
			return d, err
		}
	}
	placed, unplaced, err := placeReplicas(ctx, c, in)
	if err != nil {
		return d, err
	}
	d.placed = placed
	if in.Stopped != nil {
		if err := inventory.SetStopped(ctx, c.Context, c.Tx, in.Module, *in.Stopped); err != nil {
			return d, err
		}
	}
	r := newRelease(in, c.Caller.Name)
	r.KeepsProtection = c.Parent.Release.KeepsProtection
	r.carriesChange = beforeDraft != nil
	if in.Kind == api.ReleaseRollback {
		if r.Rollback, err = newRollbackRequest(ctx, c.Tx, in); err != nil {
			return d, err
		}
	}
	if err := s.newDrafter(c.Tx, r, sections).draftModule(ctx); err != nil {
		return d, err
	}
	if d.planned, err = planRelease(ctx, c.Tx, r, newNodeCache(), nil); err != nil {
		return d, err
	}
	d.blocked = append(unplaced, d.blocked...)
	if len(r.Targets) > 0 {
		return d, nil
	}
	return d, requireBuilt(ctx, c.Tx, in.Module)
}

func requireBuilt(ctx context.Context, q extension.Queryer, module string) error {
	manifests, err := inventory.Manifests(ctx, q)
	if _, built := manifests[module]; err != nil || built {
		return err
	}
	return &api.Error{Code: api.CodeNotFound, Message: "module " + module + " is unknown or has not been built", Remedy: "mesh why " + module}
}

func (s *service) cancelByOperator(ctx context.Context, c *extension.MethodContext, in api.ReleaseRef) (status api.Release, err error) {
	scope, err := authorizeRelease(ctx, c, api.ReleaseCancel.Action, in.ID)
	if err != nil {
		return status, err
	}
	err = c.Transact(ctx, func(tx pgx.Tx) (err error) {
		if err := checkCancellable(ctx, tx, in.ID); err != nil {
			return err
		}
		status, err = s.cancel(ctx, tx, in.ID, c.Caller.Name)
		return err
	})
	limitRelease(scope, &status)
	return status, err
}

func (s *service) watch(ctx context.Context, c *extension.MethodContext, in api.ReleaseWatchIn) (api.Release, error) {
	scope, err := authorizeRelease(ctx, c, api.ReleaseWatch.Action, in.ID)
	if err != nil {
		return api.Release{}, err
	}
	waiting, cancel := c.Linger(ctx, watchTimeout)
	defer cancel()
	for {
		changed := s.changed.Next()
		status, err := loadStatus(ctx, c.Store, in.ID)
		if err != nil || status.Done() || status.Revision > in.After || waiting.Err() != nil {
			limitRelease(scope, &status)
			return status, err
		}
		select {
		case <-waiting.Done():
		case <-changed:
		case <-time.After(watchPollInterval):
		}
	}
}

// checkNotEmpty refuses a deploy that would leave its module on no node, although it has booked a replica without a start time.
func (d drafted) checkNotEmpty() error {
	if d.Kind != api.ReleaseDeploy || d.placed == nil || d.Manifest != "" {
		return nil
	}
	due := func(r api.Reservation) bool { return r.State == api.ReservationBooked && r.Wanted.From.IsZero() }
	if !slices.ContainsFunc(d.placed.Reservations, due) {
		return nil
	}
	return &api.Error{
		Code: api.CodeConflict, Message: "no replica of " + d.Module + " is assigned to a node yet; nothing was deployed", Remedy: "run the command again",
	}
}
