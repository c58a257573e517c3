package jobs

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/schema"
)

// Numbers of runs in a response.
const (
	defaultRuns = 20
	maxRuns     = 1000
)

func apiMethods(*extension.Context) []extension.Method {
	log := onModule(func(in api.JobLogIn) string { return in.Module })
	log.LongPoll = true
	return []extension.Method{
		extension.Handle(api.JobList, filtered(func(in api.JobListIn) string { return in.Module }), listJobs),
		extension.Handle(api.JobRuns, filtered(func(in api.JobRunsIn) string { return in.Module }), listRuns),
		extension.Handle(api.JobStart, onModule(func(in api.JobStartIn) string { return in.Module }), startManualRun),
		extension.Handle(api.JobCancel, onModule(func(in api.JobRunRef) string { return in.Module }), cancelRun),
		extension.Handle(api.JobLog, log, watchLog),
	}
}

func onModule[In any](module func(In) string) extension.Options {
	return extension.Options{Resources: extension.On("module", module)}
}

func filtered[In any](module func(In) string) extension.Options {
	return extension.Options{Filtered: true, Resources: extension.On("module", module)}
}

func listJobs(ctx context.Context, c *extension.MethodContext, in api.JobListIn) (api.JobListOut, error) {
	deployed, err := listDeployed(ctx, c.Tx, in.Module, "")
	if err != nil {
		return api.JobListOut{}, err
	}
	deployed = extension.KeepModules(c.Scope, deployed, func(job deployedJob) string { return schema.ModuleOf(job.ID) })
	last, err := lookupLastRuns(ctx, c.Tx, deployed)
	if err != nil {
		return api.JobListOut{}, err
	}
	due, err := readDueTimes(ctx, c.Tx, deployed...)
	if err != nil {
		return api.JobListOut{}, err
	}
	out := api.JobListOut{Jobs: make([]api.Job, len(deployed))}
	for i, job := range deployed {
		if out.Jobs[i], err = describeJob(job, last[job.ID], due[i]); err != nil {
			return out, err
		}
	}
	return out, nil
}

func describeJob(deployed deployedJob, last *api.JobRun, due dueTime) (api.Job, error) {
	job := api.Job{Trigger: cmp.Or(deployed.When, api.TriggerManual), Schedule: deployed.Schedule, TimeZone: deployed.TimeZone, Last: last}
	job.Module, job.Name, _ = strings.Cut(deployed.ID, "/")
	if job.Schedule == "" {
		return job, nil
	}
	schedule, err := schema.ParseSchedule(job.Schedule, job.TimeZone)
	if err != nil {
		return job, err
	}
	job.Trigger, job.Next = api.TriggerSchedule, due.next(schedule)
	return job, nil
}

func listRuns(ctx context.Context, c *extension.MethodContext, in api.JobRunsIn) (api.JobRunsOut, error) {
	if in.Limit < 0 || in.Limit > maxRuns {
		return api.JobRunsOut{}, &api.Error{Code: api.CodeInvalidInput, Message: fmt.Sprintf("the limit must be between 1 and %d", maxRuns)}
	}
	runs, err := queryRuns(ctx, c.Tx, `
WHERE $1::text IN ('', module) AND $2::text IN ('', job) AND ($4::text[] IS NULL OR module = ANY($4)) ORDER BY position DESC LIMIT $3`,
		in.Module, in.Job, cmp.Or(in.Limit, defaultRuns), c.Scope.IDs("module"))
	if err == nil && len(runs) == 0 && in.Job != "" && c.Scope.Module(in.Module) {
		_, err = findDeployed(ctx, c.Tx, api.JobStartIn{Module: in.Module, Job: in.Job})
	}
	return api.JobRunsOut{Runs: runs}, err
}

func startManualRun(ctx context.Context, c *extension.MethodContext, in api.JobStartIn) (api.JobRun, error) {
	if err := checkDataUsable(ctx, c.Tx, in.Module); err != nil {
		return api.JobRun{}, err
	}
	job, err := findDeployed(ctx, c.Tx, in)
	if err != nil {
		return api.JobRun{}, err
	}
	if !job.Online {
		return api.JobRun{}, &api.Error{
			Code: api.CodeBlocked, Message: fmt.Sprintf("cannot run %s: node %s is silent", job.ID, job.Node), Remedy: "mesh node ls",
		}
	}
	active, err := lockActiveRuns(ctx, c.Tx, job.ID)
	if err != nil {
		return api.JobRun{}, err
	}
	if len(active) > 0 {
		return api.JobRun{}, &api.Error{
			Code: api.CodeConflict, Message: fmt.Sprintf("%s is already %s on %s", job.ID, active[0].State, active[0].Node),
			Remedy: fmt.Sprintf("follow it with mesh job logs -f %s, or stop it with mesh job cancel %[1]s", job.ID),
		}
	}
	return job.start(ctx, c.Context, c.Tx, api.TriggerManual, c.Caller.Name)
}

// checkDataUsable refuses a job whose writes could be lost: during a restore or move, on incomplete data, or while the
// controller may have the login of an older copy than the module runs with.
func checkDataUsable(ctx context.Context, tx pgx.Tx, module string) error {
	if err := moduledata.CheckNotHeld(ctx, tx, module); err != nil {
		return err
	}
	if err := inventory.CheckDataComplete(ctx, tx, module); err != nil {
		return err
	}
	conflicts, err := moduledata.ReadConflicts(ctx, tx)
	if err != nil {
		return err
	}
	if len(conflicts) == 0 {
		return nil
	}
	shares, err := inventory.Shares(ctx, tx)
	if err != nil {
		return err
	}
	for _, owner := range append(slices.Collect(maps.Values(shares[module])), module) {
		if conflict := conflicts.Of(owner); conflict != nil {
			return conflict.Refusal()
		}
	}
	return nil
}

func findDeployed(ctx context.Context, q extension.Queryer, in api.JobStartIn) (deployedJob, error) {
	deployed, err := listDeployed(ctx, q, in.Module, in.Node)
	if err != nil {
		return deployedJob{}, err
	}
	var others []string
	for _, job := range deployed {
		if job.ID == in.Module+"/"+in.Job {
			return job, nil
		}
		others = append(others, job.ID)
	}
	if err := inventory.CheckNotStopped(ctx, q, in.Module); err != nil {
		return deployedJob{}, err
	}
	problem := &api.Error{
		Code: api.CodeNotFound, Message: fmt.Sprintf("module %s has no deployed job %q", in.Module, in.Job),
		Remedy: "mesh job ls lists the deployed jobs; a new one needs mesh deploy " + in.Module,
	}
	if in.Node != "" {
		known, err := inventory.NodeNames(ctx, q)
		if err != nil {
			return deployedJob{}, err
		}
		if !slices.Contains(known, in.Node) {
			return deployedJob{}, api.NoNode(in.Node)
		}
		problem.Message += " on node " + in.Node
		problem.Remedy = "omit --node, or choose a node from mesh status " + in.Module
	}
	if len(others) > 0 {
		problem.Remedy = "deployed jobs: " + strings.Join(others, ", ")
	}
	return deployedJob{}, problem
}

// latestRunSQL picks a job's run in progress, or else its newest.
const latestRunSQL = ` ORDER BY ended_at IS NULL AND command IS NOT NULL DESC, position DESC LIMIT 1`

// lookupLastRuns returns the latest run of each job that was not skipped, keyed by the job's ID.
func lookupLastRuns(ctx context.Context, q extension.Queryer, jobs []deployedJob) (map[string]*api.JobRun, error) {
	ids := make([]string, len(jobs))
	for i, job := range jobs {
		ids[i] = job.ID
	}
	runs, err := queryRuns(ctx, q, `
WHERE id = ANY(ARRAY(SELECT (SELECT id FROM mesh.job_runs
  WHERE module = split_part(name, '/', 1) AND job = split_part(name, '/', 2) AND state <> 'skipped'`+latestRunSQL+`) FROM unnest($1::text[]) name))`, ids)
	if err != nil {
		return nil, err
	}
	last := map[string]*api.JobRun{}
	for i := range runs {
		last[jobOf(runs[i])] = &runs[i]
	}
	return last, nil
}

// lookupRun returns the run that ref names, or nil.
func lookupRun(ctx context.Context, q extension.Queryer, ref api.JobRunRef) (*api.JobRun, error) {
	runs, err := queryRuns(ctx, q, `
WHERE module = $1 AND $2::text IN ('', job) AND (id = $3 OR $3 = '' AND state <> 'skipped')`+latestRunSQL, ref.Module, ref.Job, ref.ID)
	if err != nil || len(runs) == 0 {
		return nil, err
	}
	return &runs[0], nil
}

func findRun(ctx context.Context, q extension.Queryer, ref api.JobRunRef) (*api.JobRun, error) {
	run, err := lookupRun(ctx, q, ref)
	if err == nil && run == nil && ref.Job != "" && ref.ID == "" {
		_, err = findDeployed(ctx, q, api.JobStartIn{Module: ref.Module, Job: ref.Job})
	}
	if err == nil && run == nil {
		message := strings.TrimSpace(path.Join(ref.Module, ref.Job) + " has no run " + ref.ID)
		err = &api.Error{Code: api.CodeNotFound, Message: message, Remedy: "mesh job history " + ref.Module}
	}
	return run, err
}

func cancelRun(ctx context.Context, c *extension.MethodContext, in api.JobRunRef) (api.JobRun, error) {
	run, err := findRun(ctx, c.Tx, in)
	if err != nil {
		return api.JobRun{}, err
	}
	if run.Done() {
		return *run, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("run %s of %s has already ended: %s", run.ID, jobOf(*run), run.State)}
	}
	if err := Cancel(ctx, c.Context, c.Tx, run.ID, c.Caller.Name); err != nil {
		return *run, err
	}
	return Get(ctx, c.Tx, run.ID)
}
