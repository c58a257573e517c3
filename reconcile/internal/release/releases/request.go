package releases

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/desired"
)

const maxBackupSeconds = 24 * 60 * 60

func (s *service) preparePreview(
	ctx context.Context, c *extension.MethodContext, in api.ReleaseIn,
) (func(pgx.Tx) (api.ReleasePlan, error), error) {
	if err := authorizePlacement(ctx, c, api.PlacementExplain.Action, in.Place); err != nil {
		return nil, err
	}
	sections, err := s.awaitSections(ctx, in.Module)
	if err != nil {
		return nil, err
	}
	return func(tx pgx.Tx) (api.ReleasePlan, error) { return s.preview(ctx, withTx(c, tx), in, sections) }, nil
}

func (s *service) prepareStart(
	ctx context.Context, c *extension.MethodContext, in api.ReleaseIn,
) (func(pgx.Tx) (api.Release, error), error) {
	if err := authorizePlacement(ctx, c, api.PlacementPut.Action, in.Place); err != nil {
		return nil, err
	}
	sections, err := s.awaitSections(ctx, in.Module)
	if err != nil {
		return nil, err
	}
	return func(tx pgx.Tx) (api.Release, error) { return s.start(ctx, withTx(c, tx), in, sections) }, nil
}

func withTx(c *extension.MethodContext, tx pgx.Tx) *extension.MethodContext {
	within := *c
	within.Tx = tx
	return &within
}

func (s *service) preview(
	ctx context.Context, c *extension.MethodContext, in api.ReleaseIn, sections map[string]extension.Section,
) (plan api.ReleasePlan, _ error) {
	d, err := s.draftRequest(ctx, c, in, sections)
	if err != nil {
		return plan, err
	}
	if len(d.blocked) == 0 {
		if err := d.planPoints(ctx, c.Tx, s.points); err != nil {
			return plan, err
		}
	}
	if plan, err = d.describe(ctx, c.Tx); err != nil {
		return plan, err
	}
	plan.Placed = d.placed
	plan.Warnings = append(plan.Warnings, d.warnOfMissingLimits(in.Place)...)
	for _, warning := range describeStranded(c.Scope, in.Module, d.Consumers) {
		plan.Warnings = append(plan.Warnings, api.PlanWarning{Module: in.Module, Message: warning})
	}
	limitPlan(c.Scope, &plan)
	return plan, nil
}

func (s *service) start(
	ctx context.Context, c *extension.MethodContext, in api.ReleaseIn, sections map[string]extension.Section,
) (status api.Release, _ error) {
	d, err := s.draftRequest(ctx, c, in, sections)
	if err != nil {
		return status, err
	}
	if err := d.checkMayStart(ctx, c, in); err != nil {
		return status, err
	}
	if err := prepareToWait(ctx, c.Tx, d.release, in.To != 0 || in.ToVersion != 0); err != nil {
		return status, err
	}
	if d.Targets == nil { // the operations ahead must not see the new counts
		if err := d.restoreCounts(ctx, s.ext, c.Tx); err != nil {
			return status, err
		}
	}
	if err := s.insert(ctx, c.Tx, d.release); err != nil {
		return status, err
	}
	if err := s.overrule(ctx, c.Tx, d.release); err != nil {
		return status, err
	}
	status = d.status()
	limitRelease(c.Scope, &status)
	return status, nil
}

func (d drafted) checkMayStart(ctx context.Context, c *extension.MethodContext, in api.ReleaseIn) error {
	if err := d.authorizeNodes(ctx, c); err != nil {
		return err
	}
	plan := api.ReleasePlan{Module: in.Module, Blocked: d.blocked}
	limitPlan(c.Scope, &plan)
	if err := blockedError(plan.Blocked); err != nil {
		return err
	}
	if err := d.checkNotEmpty(); err != nil {
		return err
	}
	if in.Hash != "" && in.Hash != d.hash() {
		return &api.Error{
			Code: api.CodeConflict, Message: in.Module + " changed after the plan was shown; nothing was deployed",
			Remedy: "run the command again to see the current plan",
		}
	}
	return nil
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

// awaitSections waits for pending placements and compositions, then collects the sections that drafting needs.
func (s *service) awaitSections(ctx context.Context, module string) (map[string]extension.Section, error) {
	if err := s.delivery.Await(ctx, s.ext, nil); err != nil {
		return nil, err
	}
	return desired.SectionsOf(ctx, s.ext, module)
}

// draftRequest applies a request to the module's assignments, and plans the release.
func (s *service) draftRequest(
	ctx context.Context, c *extension.MethodContext, in api.ReleaseIn, sections map[string]extension.Section,
) (d drafted, err error) {
	if err := inventory.LockAssignments(ctx, c.Tx); err != nil {
		return d, err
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
	r.carriesChange = c.Parent.Release.CarriesChange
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
	digest, err := inventory.CurrentDigest(ctx, q, module)
	if err != nil {
		return err
	}
	if digest != "" {
		return nil
	}
	return &api.Error{Code: api.CodeNotFound, Message: "module " + module + " is unknown or has not been built", Remedy: "mesh why " + module}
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
