package jobs

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// reportGrace is how long after a job's timeout its node may take to report the outcome.
const reportGrace = 2 * time.Minute

// Request describes a run to [Start].
type Request struct {
	Job  string // <module>/<job>
	Node string
	// Resources holds the module's resources as composed for Node, including the job. They need not have been
	// pushed. Resources of other modules are ignored.
	Resources []schema.Resource
	Trigger   string // such as [api.TriggerRelease]
	By        string
	// WakeKind and WakeKey name work to enqueue in the transaction that ends the run. They are optional.
	WakeKind, WakeKey string
}

// Start creates a run. It waits for earlier runs of the same job, starts at most once, and always ends, if
// necessary as [api.JobUnknown].
func Start(ctx context.Context, c *extension.Context, tx pgx.Tx, r Request) (api.JobRun, error) {
	if err := lockJob(ctx, tx, r.Job); err != nil {
		return api.JobRun{}, err
	}
	in, err := r.payload()
	if err != nil {
		return api.JobRun{}, err
	}
	module, job, _ := strings.Cut(r.Job, "/")
	maxDuration := in.Job.JobTimeout() + time.Duration(in.Job.StopTimeout)*time.Second + reportGrace
	run, err := scanRun(tx.QueryRow(ctx, `
INSERT INTO mesh.job_runs (id, module, job, node, trigger, requested_by, wake_kind, wake_key, payload, max_duration)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10) RETURNING `+runColumns,
		in.Run, module, job, r.Node, r.Trigger, r.By, r.WakeKind, r.WakeKey, in, maxDuration))
	if err != nil {
		return run, fmt.Errorf("create a run of job %s: %w", r.Job, err)
	}
	return run, c.Work.Enqueue(ctx, tx, workAdvance, r.Job, time.Time{})
}

func (r Request) payload() (command.StartJobIn, error) {
	in := command.StartJobIn{Run: strings.ToLower(rand.Text()[:12])}
	at := slices.IndexFunc(r.Resources, func(job schema.Resource) bool { return job.ID == r.Job && job.Type == schema.TypeJob })
	if at < 0 {
		return in, fmt.Errorf("start job %s: it is not among the resources composed for node %s", r.Job, r.Node)
	}
	in.Job = withKeptPaths(r.Resources[at], r.Resources)
	for _, resource := range r.Resources {
		if resource.Path != "" && schema.ModuleOf(resource.ID) == schema.ModuleOf(r.Job) {
			in.Paths = append(in.Paths, resource)
		}
	}
	return in, nil
}

// withKeptPaths gives a job the rules of its container, whose volumes do not exist before the first deploy.
func withKeptPaths(job schema.Resource, resources []schema.Resource) schema.Resource {
	rules := schema.PathRulesOf(job.Labels)
	for _, r := range resources {
		if r.ID == schema.ModuleOf(job.ID)+"/"+rules.Container {
			rules.Keep = schema.PathRulesOf(r.Labels).Keep
			job.Labels = maps.Clone(job.Labels)
			job.Labels[schema.LabelPaths] = rules.String()
		}
	}
	return job
}
