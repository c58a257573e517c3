package appbackup

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
)

var (
	moduleName    = regexp.MustCompile(`^[a-z][a-z0-9-]{0,62}$`)
	modulePattern = regexp.MustCompile(`^[a-z0-9*-]{1,63}$`)
)

func (s *service) apiMethods(*extension.Context) []extension.Method {
	onModule := extension.Options{
		Resources: extension.On("module", func(in api.BackupModuleIn) string { return in.Module }),
		Validate:  extension.Valid(func(in api.BackupModuleIn) error { return validateSubject(in.Module) }),
	}
	// A move can assign any node, so it needs the permission for the whole mesh. For a restore, see [run.authorize].
	return append(deletionMethods(),
		extension.Handle(api.BackupTargetSet, extension.Options{Validate: extension.Valid(validateTarget)}, setTarget),
		extension.Handle(api.BackupTargetRemove, extension.Options{}, removeTarget),
		extension.Handle(api.BackupPolicySet, extension.Options{Validate: extension.Valid(validatePolicy)}, setPolicy),
		extension.Handle(api.BackupStatusShow, extension.Options{}, showStatus),
		extension.Handle(api.BackupStart, extension.Options{Resources: onModule.Resources}, startBackups),
		extension.Handle(api.BackupScan, onModule, startScan),
		extension.Handle(api.BackupTrial, extension.Options{
			Resources: extension.On("module", func(in api.ModuleRef) string { return in.Module }), Validate: extension.Valid(validateTrial),
		}, requestTrial),
		extension.Handle(api.BackupFind, extension.Options{
			Resources: extension.On("module", func(in api.BackupFindIn) string { return in.Module }), Validate: extension.Valid(validateFind),
		}, findBackup),
		extension.Handle(api.BackupList, onModule, listWithVersions),
		extension.Handle(api.BackupRestore, extension.Options{
			Filtered: true, Resources: extension.OnEach("module", restoreModules), Validate: extension.Valid(validateRestore),
		}, s.startRestore),
		s.importMethod(),
		extension.Handle(api.BackupSizes, extension.Options{LongPoll: true, Resources: onModule.Resources, Validate: onModule.Validate}, showSizes),
		extension.Handle(api.BackupMove, extension.Options{Validate: extension.Valid(validateMove)}, s.startMove),
		extension.Handle(api.BackupAdopt, extension.Options{}, s.adopt),
		extension.Handle(api.BackupRunShow, extension.Options{Resources: extension.On("module", func(in api.BackupRunRef) string { return in.Module })}, showRun),
		extension.Handle(api.BackupCancel, extension.Options{Filtered: true, Resources: onModule.Resources, Validate: onModule.Validate}, cancelRun),
		extension.Handle(api.BackupDownload, extension.Options{Open: true, LongPoll: true}, s.download),
	)
}

func validateSubject(module string) error {
	if module != api.MeshBackups && !moduleName.MatchString(module) {
		return fmt.Errorf("%.70q is neither a module's name nor %s", module, api.MeshBackups)
	}
	return nil
}

func validateDestination(in api.MoveIn) error {
	provider, node, _ := strings.Cut(in.Provider, "@")
	switch {
	case in.Module == api.MeshBackups:
		return errors.New("to recover the mesh itself, use mesh setup USER@HOST --recover TARGET")
	case dbcluster.Argument(in.Provider) == dbcluster.Module:
	case in.Provider != "" && (!moduleName.MatchString(provider) || !moduleName.MatchString(node)):
		return fmt.Errorf("provider %.130q: expected MODULE@NODE, such as postgres@n2, or postgres-cluster", in.Provider)
	}
	return validateSubject(in.Module)
}

func validateMove(in api.MoveIn) error {
	if in.To == "" && (in.Provider == "" || in.From != "") {
		return errors.New("choose a node for the module with --to, or for its database with --provider")
	}
	return validateDestination(in)
}

func validateRestore(in api.RestoreIn) error {
	if isRecovery(in) {
		return validateRecovery(in)
	}
	if in.Only != "" && in.Only != api.OnlyFiles && in.Only != api.OnlyDatabase {
		return fmt.Errorf("only %.20q: expected %s or %s", in.Only, api.OnlyFiles, api.OnlyDatabase)
	}
	if in.WithVersion && in.FromModule != "" {
		return errors.New("--from-module copies only data, so it cannot be combined with --with-version")
	}
	if in.Only == api.OnlyDatabase && in.To != "" {
		return errors.New("--to would move the module without its files; choose the database's server with --provider")
	}
	if err := validateFromModule(in); err != nil {
		return err
	}
	return validateDestination(in.MoveIn)
}

// lockAndPlan returns a planner whose runs may be inserted in the call's transaction.
func lockAndPlan(ctx context.Context, c *extension.MethodContext) (*planner, error) {
	p, err := lockAndPlanLocally(ctx, c)
	if err == nil && !p.settings.hasTarget() {
		return nil, errNoTarget
	}
	return p, err
}

// lockAndPlanLocally is like lockAndPlan, for runs that need no target.
func lockAndPlanLocally(ctx context.Context, c *extension.MethodContext) (*planner, error) {
	if err := lockSettings(ctx, c.Tx); err != nil {
		return nil, err
	}
	current, err := readOptionalSettings(ctx, c.Tx)
	if err != nil {
		return nil, err
	}
	return newPlanner(ctx, c.Tx, current)
}

func startBackups(ctx context.Context, c *extension.MethodContext, in api.BackupModuleIn) (out api.BackupRuns, err error) {
	if err := lockSettings(ctx, c.Tx); err != nil {
		return out, err
	}
	p, err := newBackupPlanner(ctx, c.Tx)
	if err != nil {
		return out, err
	}
	if in.Module == "" && in.AllowEmpty {
		return out, invalid("name the module whose data may be empty")
	}
	if in.Module == "" {
		out.Runs, err = startAll(ctx, c.Context, c.Tx, p, c.Caller.Name)
		return out, err
	}
	r := newRun(c.Context, in.Module, api.RunBackup, c.Caller.Name)
	r.AllowEmpty = in.AllowEmpty
	r.NeedsData = p.needsSearch(in.Module)
	if err := p.planBackup(r); err != nil && !r.NeedsData {
		return out, err
	}
	for _, s := range r.Plan {
		if err := p.CheckNodes(s.Node); err != nil {
			return out, err
		}
	}
	return api.BackupRuns{Runs: []api.BackupRun{r.status()}}, r.insertWithScan(ctx, c.Context, c.Tx, p)
}

func startScan(ctx context.Context, c *extension.MethodContext, in api.BackupModuleIn) (api.BackupRun, error) {
	p, err := lockAndPlan(ctx, c)
	if err != nil {
		return api.BackupRun{}, err
	}
	node, err := p.anyNode(in.Module)
	if err != nil {
		return api.BackupRun{}, err
	}
	known, err := readBackups(ctx, c.Tx, in.Module)
	if err != nil {
		return api.BackupRun{}, err
	}
	r := newRun(c.Context, in.Module, api.RunScan, c.Caller.Name)
	r.Plan = []step{{Action: command.BackupScan.Name, Node: node}}
	if areAllRetired(known) { // the module has no repository for the new key yet, and a scan would fail without one
		r.Plan = scanSteps(node, p.settings.Rehearsal)
	}
	return r.status(), r.insert(ctx, c.Context, c.Tx)
}

func listBackups(ctx context.Context, c *extension.MethodContext, in api.BackupModuleIn) (out api.DataBackups, err error) {
	points, err := readPoints(ctx, c.Tx, in.Module)
	if err == nil && len(points) == 0 {
		_, err = readSettings(ctx, c.Tx)
	}
	if err != nil {
		return out, err
	}
	for _, point := range points {
		out.Points = append(out.Points, point.RestorePoint)
	}
	out.Backups, err = readBackups(ctx, c.Tx, in.Module)
	return out, err
}

func (s *service) startRestore(ctx context.Context, c *extension.MethodContext, in api.RestoreIn) (api.BackupRun, error) {
	if isRecovery(in) {
		return startRecovery(ctx, c, in)
	}
	r := newRun(c.Context, in.Module, api.RunRestore, c.Caller.Name)
	points, err := readPoints(ctx, c.Tx, backupOwner(in))
	if err != nil {
		return api.BackupRun{}, err
	}
	if i := slices.IndexFunc(points, func(point storedPoint) bool { return point.ID == in.Backup }); i >= 0 {
		r.Backup, r.Request = in.Backup, &request{RestoreIn: in, Source: &points[i].DataBackup, Point: &points[i]}
		return s.startChange(ctx, c, r)
	}
	_, err = readSettings(ctx, c.Tx)
	if errors.Is(err, errNoTarget) && len(points) > 0 {
		return api.BackupRun{}, offerPoint(*errNoTarget, in, points[0])
	}
	if err != nil {
		return api.BackupRun{}, err
	}
	backups, err := readRestorable(ctx, c.Tx, in)
	if err != nil {
		return api.BackupRun{}, err
	}
	i := slices.IndexFunc(backups, func(b api.DataBackup) bool { return in.Backup == "" || b.ID == in.Backup })
	if i < 0 {
		refusal := api.Error{
			Code: api.CodeNotFound, Message: strings.TrimSpace(fmt.Sprintf("%s has no backup %.70s", backupOwner(in), in.Backup)),
			Remedy: "mesh backup ls " + backupOwner(in) + " --refresh",
		}
		if in.Backup == "" && len(points) > 0 {
			return api.BackupRun{}, offerPoint(refusal, in, points[0])
		}
		return api.BackupRun{}, &refusal
	}
	r.Backup, r.Request = backups[i].ID, &request{RestoreIn: in, Source: &backups[i]}
	return s.startChange(ctx, c, r)
}

// offerPoint gives the refusal of a restore without a backup the command that restores a point instead.
func offerPoint(refusal api.Error, in api.RestoreIn, newest storedPoint) error {
	restore := newest.Undo
	if in.FromModule != "" {
		restore = fmt.Sprintf("mesh backup restore %s %s --from-module %s", in.Module, newest.ID, in.FromModule)
	}
	refusal.Message += fmt.Sprintf(", but mesh backup ls %s lists restore points", backupOwner(in))
	refusal.Remedy = fmt.Sprintf("to restore the newest, of %s: %s", newest.Time.UTC().Format(time.RFC3339), restore)
	return &refusal
}

func (s *service) startMove(ctx context.Context, c *extension.MethodContext, in api.MoveIn) (api.BackupRun, error) {
	r := newRun(c.Context, in.Module, api.RunMove, c.Caller.Name)
	r.Request = &request{MoveIn: in}
	return s.startChange(ctx, c, r)
}

// startChange plans a restore or move. Unless that is a dry run, it stores the run and holds its modules.
func (s *service) startChange(ctx context.Context, c *extension.MethodContext, r *run) (api.BackupRun, error) {
	if err := inventory.LockAssignments(ctx, c.Tx); err != nil {
		return api.BackupRun{}, err
	}
	plan := lockAndPlan
	if r.Request.Point != nil || r.Upload != nil {
		plan = lockAndPlanLocally
	}
	p, err := plan(ctx, c)
	if err == nil {
		err = moduledata.CheckNotHeld(ctx, c.Tx, r.Module)
	}
	if err == nil {
		err = s.planWithVersion(ctx, c.Tx, p, r)
	}
	if err == nil {
		err = r.authorize(c)
	}
	if err == nil {
		err = r.authorizeVersion(ctx, c)
	}
	if err == nil {
		err = s.rehearseRelocation(ctx, c.Context, c.Tx, r.Plan)
	}
	if err != nil {
		return api.BackupRun{}, err
	}
	if r.Request.DryRun {
		r.Message = strings.Join(r.Notes, "; ")
		return r.status(), nil
	}
	r.Request.Nodes = r.nodesToCheck(p)
	if err := r.insert(ctx, c.Context, c.Tx); err != nil {
		return api.BackupRun{}, err
	}
	return r.status(), r.takeHold(ctx, c.Tx, p)
}

func showRun(ctx context.Context, c *extension.MethodContext, in api.BackupRunRef) (api.BackupRun, error) {
	if in.Module == api.MeshBackups && in.ID == recovery.Run {
		return showRecovery(ctx, c.Tx)
	}
	runs, err := queryRuns(ctx, c.Tx, `WHERE module = $1 AND id = $2`, in.Module, in.ID)
	if err != nil {
		return api.BackupRun{}, err
	}
	if len(runs) == 0 {
		return api.BackupRun{}, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no backup run %.70s", in.ID), Remedy: "mesh backup status"}
	}
	return runs[0].status(), nil
}

func cancelRun(ctx context.Context, c *extension.MethodContext, in api.BackupModuleIn) (api.BackupRun, error) {
	r, err := activeRun(ctx, c.Tx, in.Module, "FOR UPDATE")
	if err != nil {
		return api.BackupRun{}, err
	}
	if r == nil {
		return api.BackupRun{}, &api.Error{
			Code: api.CodeNotFound, Message: displayName(in.Module) + " has no backup, restore or move in progress", Remedy: "mesh backup status",
		}
	}
	if err := r.authorize(c); err != nil {
		return api.BackupRun{}, err
	}
	if r.Failure == "" { // a run that is cleaning up after a failure must still report that
		r.CancelledBy = c.Caller.Name
	}
	if r.Kind == api.RunBackup {
		if err := r.stopBackup(ctx, c.Context, c.Tx, "cancelled by "+c.Caller.Name); err != nil {
			return api.BackupRun{}, err
		}
	}
	return r.status(), errors.Join(r.save(ctx, c.Tx), c.Work.Enqueue(ctx, c.Tx, workAdvance, r.Module, time.Time{}))
}
