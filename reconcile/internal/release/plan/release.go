package plan

import (
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/schema"
)

// Request describes the release of one module.
type Request struct {
	Module string
	Kind   string // see [api.ReleaseIn.Kind]
	Batch  string // see [api.ReleaseIn.Batch]
	Retry  bool

	StopsOrStarts bool
	ChangesCounts bool
	WithData      bool // see [api.ReleaseWorkflow.WithData]
	WaitsForHold  bool // a restore or move precedes it, after which it is planned again

	InPush    bool
	Previewed bool // its push has not started, so neither have the releases that it awaits
	Part      Part

	Targets map[string]Target
	// Before and After are the module's versions on all its nodes. Previous and Manifest are the builds that stand for them.
	Before, After      parts.Versions
	Previous, Manifest string
}

// ProvesVersion reports whether a failing replica stops the release. A rollback, scale or restore returns to a version that has worked.
func (r *Request) ProvesVersion() bool {
	return r.Kind == api.ReleaseDeploy && !r.WithData && !r.Part.Whole
}

// TargetVersions returns the versions of the replicas that the release adds or updates.
func (r *Request) TargetVersions() parts.Versions {
	all := parts.Versions{}
	for node, t := range r.Targets {
		if t.Changes(r.Module) && t.State.Has(r.Module) {
			all[node] = t.State.Version(r.Module)
		}
	}
	return all
}

// Facts has what the planner must know about one module, besides its parts.
type Facts struct {
	Manifests map[string]schema.Manifest   // by digest: those that the targets have, and those that they replace
	Images    map[string]schema.ImageFacts // of [Request.Manifest]; needed only if the module has Counts
	Counts    api.ContainerCounts
	Paths     inventory.Paths // needed only if the request changes counts, or the module has volumes
	IsPreview bool            // needed only if the request changes counts

	// Sent has, by module, the versions of the release's own module, of its Consumers, and of the providers that have release jobs.
	Sent map[string]parts.Versions
	// Consumers lists the modules that would keep the module's old address.
	Consumers []string
	CutOff    []CutOff

	Switching        map[Replica]bool        // running replicas that get another database
	Databases        map[string]string       // by node: identifies the replica's databases; empty if all use the same ones
	PendingDatabases map[string]string       // by node: the database of an added replica, if the running ones do not use it yet
	Volumes          map[string]VolumeChange // by node
}

// CutOff is a node that fell silent when an earlier release sent it a version.
type CutOff struct {
	Node       string
	Generation int64
	Version    parts.Version
}

// Result is the plan of a release. It cannot start if it is Blocked.
type Result struct {
	Steps    []Step
	Replicas []string // the nodes to which it deploys the module, in their order
	Blocked  []api.Blocked
	Warnings []string
}

// planner lists the steps that take the nodes from their last declarations to a release's targets.
type planner struct {
	Request
	Facts
	*Mesh

	steps    []Step
	warnings []string
	lateJobs []Step           // release jobs that follow the whole nodes; see lacksLoginUntilPushed
	prepared map[Replica]bool // replicas whose providers have been planned
	migrated map[string]bool  // modules whose release jobs have been planned
}

// Release plans a deploy, a rollback, a scale, or one module of a push. An error is an [api.Error] that refuses the request.
func Release(r Request, facts Facts, mesh *Mesh) (Result, error) {
	p := &planner{Request: r, Facts: facts, Mesh: mesh, prepared: map[Replica]bool{}, migrated: map[string]bool{}}
	for _, module := range r.Part.Providers { // their own releases run their jobs
		p.migrated[module] = true
	}
	replicas := p.replicas(r.Module)
	p.prepare(r.Module, replicas)
	p.planReplicas(replicas)
	p.steps = append(p.steps, p.lateJobs...)
	p.planRevocations()
	p.requireMajority()
	if !r.InPush || len(replicas) > 0 { // a push may complete a removal
		if err := p.checkNotRemoved(); err != nil {
			return Result{}, err
		}
	}
	if err := p.formBatches(replicas); err != nil {
		return Result{}, err
	}
	p.skipSilentNodes()
	if err := p.checkJobsHaveData(); err != nil {
		return Result{}, err
	}
	blocked := p.check(replicas)
	return Result{Steps: p.steps, Replicas: replicas, Blocked: blocked, Warnings: p.warnings}, nil
}
