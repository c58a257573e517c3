package appbackup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduleversion"
	"github.com/mesh-control/mesh/reconcile/internal/model/nodehealth"
	"github.com/mesh-control/mesh/reconcile/internal/model/queue"
	"github.com/mesh-control/mesh/reconcile/internal/release/jobs"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
)

// request is a restore or move as the operator asked for it.
type request struct {
	api.RestoreIn
	Source *api.DataBackup `json:"source,omitempty"` // nil for a move
	Point  *storedPoint    `json:"point,omitempty"`  // set if Source is a restore point
	// Nodes must report, or turn out to be unreachable, before the run begins.
	Nodes []string `json:"nodes,omitempty"`
	// NewServers is set if the nodes of the databases have new machines, on which the restore must first create them.
	NewServers bool `json:"newServers,omitempty"`

	version *moduleversion.Record // to restore with the data; set only while the run is planned
}

func (p *planner) planRequest(ctx context.Context, r *run, in request) (err error) {
	if conflict := p.Conflicts.Of(r.Module); conflict != nil {
		return conflict.Refusal()
	}
	if r.Saving = nil; p.restoresUnusedVolume(in) {
		return p.planUnusedVolume(ctx, r, in)
	}
	var omitted []string
	if in.Source == nil {
		r.Plan, err = p.planMove(ctx, in.MoveIn)
	} else if in.FromModule != "" {
		r.Plan, omitted, err = p.planFromModule(ctx, in.RestoreIn, *in.Source)
	} else {
		r.Plan, err = p.planRestoreOfVersion(ctx, r, in)
	}
	if err != nil {
		return err
	}
	if r.Notes = slices.Concat(omitted, p.warnAboutLostNodes(r.Plan)); in.Source == nil {
		return nil
	}
	if warning := in.Source.Inconsistency(); warning != "" && in.Only != api.OnlyDatabase {
		r.Notes = append(r.Notes, warning)
	}
	if in.Source.Stale {
		r.Notes = append(r.Notes, "backup "+in.Source.ID+" is stale: its mesh wrote it after another had replaced it")
	}
	if in.Partial {
		if err := p.allowPartialLoads(r.Plan); err != nil {
			return err
		}
	}
	if !in.NoBackup {
		p.addRestorePoint(r)
	}
	if r.Upload != nil {
		return p.stageUpload(r)
	}
	if in.Point != nil {
		return r.stageFrom(*in.Point)
	}
	return nil
}

// modules returns the modules that the run stops, or whose data it replaces.
func (r *run) modules() []string {
	modules := []string{r.Module}
	for _, s := range r.Plan {
		modules = append(modules, s.Modules...)
	}
	slices.Sort(modules)
	return slices.Compact(modules)
}

// takeHold reserves the run's modules, and those that could start to use its database. The caller has locked the
// assignments, so no release is being requested.
func (r *run) takeHold(ctx context.Context, tx pgx.Tx, p *planner) error {
	modules := r.modules()
	if slices.Contains(r.replacedKinds(), api.OnlyDatabase) {
		modules = append(modules, p.Sharers(r.Module)...)
	}
	hold := moduledata.Hold{Run: r.ID, Kind: r.Kind, Owner: r.Module}
	if err := tx.QueryRow(ctx, `SELECT coalesce(max(id), 0) FROM mesh.releases`).Scan(&hold.AfterRelease); err != nil {
		return fmt.Errorf("read the number of the last release: %w", err)
	}
	return hold.Take(ctx, tx, modules)
}

// releaseAbandonedHolds ends the holds whose run has ended. A controller that was rolled back leaves them behind.
func releaseAbandonedHolds(ctx context.Context, tx pgx.Tx) error {
	ended, err := store.Value[[]string](ctx, tx, "list the holds of runs that have ended", `SELECT ARRAY(`+abandonedHoldsSQL+`)`)
	if err != nil {
		return err
	}
	return moduledata.Release(ctx, tx, ended...)
}

const abandonedHoldsSQL = `
SELECT run FROM mesh.module_holds WHERE kind IN ('restore', 'move', 'deletion') EXCEPT SELECT id FROM mesh.backup_runs WHERE ended_at IS NULL`

// planWhenReady reports whether a restore or move must still wait before it changes anything. Once it need not, it is planned
// again, because a deploy may have changed the module's data, or a node may have turned out to be lost.
func (r runner) planWhenReady(ctx context.Context, tx pgx.Tx) (waiting bool, err error) {
	if r.CancelledBy != "" {
		r.abandon("cancelled by " + r.CancelledBy)
		return false, nil
	}
	obstacle, err := r.obstacle(ctx, tx)
	if err != nil || obstacle != "" {
		r.Message = "waiting for " + obstacle
		return true, err
	}
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return false, err
	}
	current, err := readOptionalSettings(ctx, tx)
	if err != nil {
		return false, err
	}
	p, err := newPlanner(ctx, tx, current)
	if err != nil {
		return false, err
	}
	waiting, err = r.planAgain(ctx, tx, p)
	if refusal := (*api.Error)(nil); errors.As(err, &refusal) {
		r.abandon(describeRefusal(refusal))
		return false, nil
	}
	if waiting {
		r.Message = "waiting for the check for new data outside volumes"
		return true, err
	}
	r.Request, r.Message = nil, ""
	return false, err
}

func (r runner) planAgain(ctx context.Context, tx pgx.Tx, p *planner) (waiting bool, _ error) {
	if r.Kind == api.RunMove {
		if waiting, err := r.scanBeforeMove(ctx, tx, p); err != nil || waiting {
			return waiting, err
		}
	}
	if err := r.planWithVersion(ctx, tx, p, r.run); err != nil {
		return false, err
	}
	return false, r.rehearseRelocation(ctx, r.c, tx, r.Plan)
}

// abandon fails a run that has not changed anything.
func (r *run) abandon(cause string) {
	r.Request, r.Notes, r.Failure = nil, nil, cause
	for i := range r.Plan {
		r.Plan[i].State = api.StepSkipped
	}
}

// obstacle names what the run is waiting for, or returns "".
func (r *run) obstacle(ctx context.Context, q extension.Queryer) (string, error) {
	unreachable, err := nodehealth.Unreachable(ctx, q)
	if err != nil {
		return "", err
	}
	decision, err := r.checkQueue(ctx, q)
	if err != nil {
		return "", err
	}
	if decision.Action == queue.Wait { // the release may be of a module that the operator cannot read
		return fmt.Sprintf("release %d", decision.Cause.Number.Release), nil
	}
	node, err := store.Value[*string](ctx, q, "check for silent nodes", `SELECT min(node) FROM mesh.node_health WHERE node = ANY($1) AND heard < $2`,
		without(r.Request.Nodes, unreachable), r.Started)
	if err != nil {
		return "", err
	}
	if node != nil {
		return "a report from " + *node, nil
	}
	return r.runningJob(ctx, q, unreachable)
}

// checkQueue returns whether it is the run's turn in the queues of all the modules that it holds.
func (r *run) checkQueue(ctx context.Context, q extension.Queryer) (queue.Decision, error) {
	holds, err := moduledata.Holds(ctx, q)
	if err != nil {
		return queue.Decision{}, err
	}
	maps.DeleteFunc(holds, func(_ string, hold moduledata.Hold) bool { return hold.Run != r.ID })
	own := holds[r.Module].Entry()
	others, err := releases.Entries(ctx, q, own.Number, slices.Collect(maps.Keys(holds))...)
	if err != nil {
		return queue.Decision{}, err
	}
	return queue.Decide(own, others), nil
}

// nodesToCheck returns the nodes that must report before a restore to another place begins. Such a restore usually follows
// the loss of a node, which still counts as reachable for a while.
func (r *run) nodesToCheck(p *planner) []string {
	if r.Kind != api.RunRestore || r.Request.To+r.Request.Provider == "" {
		return nil
	}
	involved := slices.Clone(p.Assigned[r.Module])
	for _, database := range p.Databases(r.Module) {
		involved = append(involved, database.Node)
	}
	for _, s := range r.Plan {
		involved = append(involved, s.Node)
	}
	return slices.DeleteFunc(involved, p.IsLost)
}

// runningJob names a job that may still write to the data, or returns "". A restore does not wait for those on unreachable
// nodes, because it is meant to replace their writes.
func (r *run) runningJob(ctx context.Context, q extension.Queryer, unreachable []string) (string, error) {
	active, err := jobs.Active(ctx, q, r.modules())
	if err != nil {
		return "", err
	}
	for _, job := range slices.Sorted(maps.Keys(active)) {
		if r.Kind == api.RunMove || !slices.Contains(unreachable, active[job]) {
			return fmt.Sprintf("the job %s on %s; mesh job cancel %[1]s stops it", job, active[job]), nil
		}
	}
	return "", nil
}
