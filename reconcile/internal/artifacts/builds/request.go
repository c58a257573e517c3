package builds

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/build/recipe"
	"github.com/mesh-control/mesh/internal/git/giturl"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// Kinds of work queue item that this extension processes.
const (
	workPublish = "build.publish"
	workCancel  = "build.cancel"
	workSweep   = "build.sweep"
	// workRecipients names the reconciler that registers builders' public keys with the catalogue, so that
	// the catalogue can encrypt repository credentials for each builder.
	workRecipients = "build.recipients"
)

// requestBuilds records the requested builds. Their jobs are published after the transaction commits.
func (b *Builds) requestBuilds(ctx context.Context, c *extension.Context, tx pgx.Tx, caller string, in api.BuildRequestIn) (api.BuildRequestOut, error) {
	hasSource := in.Repository != "" || in.Path != "" || in.Ref != ""
	deploy := c.Parent.Build
	wholeCommit := deploy != nil && deploy.WholeCommit
	switch {
	case in.Behind && hasSource:
		return api.BuildRequestOut{}, &api.Error{
			Code: api.CodeInvalidInput, Message: "--behind cannot be combined with a repository",
			Remedy: "mesh build --behind, or mesh build URL [PATH]",
		}
	case in.Commit != "" && ((len(in.Modules) != 1 && !wholeCommit) || !api.IsCommitHash(in.Commit)):
		return api.BuildRequestOut{}, invalidInputError("a commit needs its full hash, and exactly one module")
	case in.UpdateImages && (in.Verify || in.Behind):
		return api.BuildRequestOut{}, invalidInputError("--update-images cannot be combined with --verify or --behind")
	case hasSource && in.Repository == "":
		return api.BuildRequestOut{}, &api.Error{Code: api.CodeInvalidInput, Message: "PATH and --ref need a repository URL", Remedy: "mesh build URL [PATH]"}
	case in.Behind && len(in.Modules) > 0, hasSource && len(in.Modules) > 0, !in.Behind && !hasSource && len(in.Modules) == 0:
		return api.BuildRequestOut{}, &api.Error{
			Code: api.CodeInvalidInput, Message: "specify exactly one of --behind, module names or a repository", Remedy: "mesh build --behind",
		}
	}
	if err := LockRequestsShared(ctx, tx); err != nil {
		return api.BuildRequestOut{}, err
	}
	facts, err := b.loadModules(ctx, tx)
	if err != nil {
		return api.BuildRequestOut{}, err
	}
	jobs, err := b.plannedJobs(ctx, tx, facts, in, deploy)
	if err != nil {
		return api.BuildRequestOut{}, err
	}
	out := api.BuildRequestOut{Builds: []api.Build{}}
	for _, job := range jobs {
		job.Verify, job.NoCache, job.UpdateImages = in.Verify, in.NoCache, in.UpdateImages
		if in.NoCache {
			job.Current = nil
		}
		if deploy != nil {
			job.purpose = purposeDeploy
			err = offerCandidate(ctx, tx, &job)
		} else {
			job.purpose, err = choosePurpose(ctx, tx, job.Job, facts.modules[job.Module])
		}
		if err != nil {
			return out, err
		}
		job.Candidate = job.purpose == purposeCandidate
		if job.Promote == nil {
			job.bases = facts.bases[job.Module]
		}
		job.behind = in.Behind || wholeCommit
		build, err := b.queueOrReusePendingBuild(ctx, c, tx, caller, job)
		if err != nil {
			return out, err
		}
		out.Builds = append(out.Builds, build)
	}
	out.Consumers = b.Consumers(ctx)
	return out, nil
}

// plannedJob is a build job that is about to be queued, with the recipe hash and source revision that it is
// expected to use.
type plannedJob struct {
	schema.Job
	recipe  string
	purpose purpose
	bases   []string // the modules whose builds must end first
	behind  bool     // requested with --behind
	// The module's latest Git commit and tree according to the catalogue, and when the catalogue saw them.
	// All three are zero if the catalogue does not know the module.
	commit, tree string
	seen         time.Time
}

func (b *Builds) jobsForBuildRequest(facts *moduleIndex, in api.BuildRequestIn) ([]plannedJob, error) {
	if in.Verify && !in.Behind {
		for _, module := range facts.modules {
			if module.manifest != nil {
				module.manifest.Moved = nil // the builder verifies the current manifest with the images that it was built with
			}
		}
	}
	if in.Repository != "" {
		in.Repository, in.Path = matchWatchedURL(slices.Collect(maps.Keys(facts.refs)), in.Repository), cleanSourcePath(in.Path)
		job := b.jobForRepository(facts, in)
		return []plannedJob{job}, checkJob(job.Job)
	}
	var jobs []plannedJob
	if in.Behind {
		behind := slices.DeleteFunc(facts.assignedFirst(), func(name string) bool {
			return !catalogue.Buildable(b.reasonsModuleNeedsBuild(facts.modules[name]), in.Retry)
		})
		for _, name := range facts.withUsers(behind) {
			jobs = append(jobs, b.jobForModule(facts.modules[name], facts.platforms))
		}
		return jobs, nil
	}
	for _, name := range in.Modules {
		module, ok := facts.modules[name]
		if !ok || module.repository == "" {
			return nil, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no module %s", name), Remedy: "mesh status"}
		}
		otherCommit := in.Commit != "" && in.Commit != module.source.Commit
		if state := module.source.State; state != catalogue.StateOK && (state != catalogue.StateInvalid || !otherCommit) {
			return nil, &api.Error{
				Code: api.CodeConflict, Message: fmt.Sprintf("the source of %s is %s: %s", name, module.source.State, module.problem), Remedy: "mesh why " + name,
			}
		}
		job := b.jobForModule(module, facts.platforms)
		job.Ref = cmp.Or(in.Commit, job.Ref)
		if otherCommit { // these describe the watched ref
			job.commit, job.tree, job.seen = "", "", time.Time{}
		}
		jobs = append(jobs, job)
	}
	return jobs, nil
}

// cleanSourcePath normalises a path within a repository. A path that escapes the repository keeps its leading
// "..", so that checkJob can reject it.
func cleanSourcePath(dir string) string {
	if clean := path.Clean(dir); clean != "." {
		return clean
	}
	return ""
}

// checkJob validates a job with the same rules as the builder.
func checkJob(job schema.Job) error {
	_, err := giturl.Parse(job.Repository)
	if err == nil {
		var body []byte
		if body, err = json.Marshal(job); err == nil {
			_, err = schema.ParseJob("job", body)
		}
	}
	if err != nil {
		return &api.Error{Code: api.CodeInvalidInput, Message: err.Error(), Remedy: "mesh build URL [PATH], with the path of a folder inside the repository"}
	}
	return nil
}

// jobForModule returns a job that builds a module from the git branch or tag that Mesh watches. The builder
// resolves that ref to a commit when the build starts. A promoted commit takes the place of the ref.
func (b *Builds) jobForModule(m *moduleBuildState, platforms []string) plannedJob {
	job := plannedJob{
		Job: schema.Job{
			Schema: schema.Version, ID: newBuildID(), Repository: m.repository, Path: m.path, Ref: m.currentRef,
			Module: m.name, Recipe: recipe.Version, Environment: m.environment, Targets: m.targets,
		},
		recipe: m.recipe, commit: m.source.Commit, tree: m.source.Tree, seen: m.seen,
	}
	if m.promotedFrom != "" {
		job.Ref = m.manifest.Commit
		job.commit, job.tree, job.seen = "", "", time.Time{}
	}
	var rebuild bool
	job.Platforms, rebuild = m.defaultUpstreamPlatforms(platforms)
	// Let the builder reuse the current module manifest only if the mesh's copies of its upstream images are
	// up to date. A copy is out of date if the upstream tag has moved, or if the copy lacks a node's
	// platform.
	if m.manifest != nil && len(m.manifest.Moved) == 0 && !rebuild {
		job.Current = &schema.CurrentManifest{Digest: m.manifest.Digest, Tree: m.manifest.Tree, Recipe: m.manifest.Recipe}
	}
	return job
}

// jobForRepository returns the build job for a request that names a repository and path instead of a module.
// The Git ref defaults to the one that the catalogue watches.
func (b *Builds) jobForRepository(facts *moduleIndex, in api.BuildRequestIn) plannedJob {
	for _, module := range facts.modules {
		if module.repository != in.Repository || module.path != in.Path || module.environment != "" {
			continue
		}
		job := b.jobForModule(module, facts.platforms)
		isWatched := in.Ref == module.ref || in.Ref == module.currentRef
		if in.Ref != "" && (!isWatched || module.promotedFrom != "") {
			// The caller wants a different ref from the one that the catalogue watches. Clear the commit and
			// tree, which describe the watched ref. Keep job.Current, the module's current manifest: the
			// builder can reuse it if both refs have the same files.
			job.Ref, job.commit, job.tree, job.seen = in.Ref, "", "", time.Time{}
		}
		return job
	}
	ref := in.Ref
	if ref == "" {
		ref = facts.refs[in.Repository]
	}
	var unknown moduleBuildState
	unknown.setTargets(facts.platforms, nil)
	return plannedJob{Job: schema.Job{
		Schema: schema.Version, ID: newBuildID(), Repository: in.Repository, Path: in.Path, Ref: ref, Recipe: recipe.Version,
		Targets: unknown.targets,
	}}
}

func (b *Builds) queueBuild(ctx context.Context, c *extension.Context, tx pgx.Tx, caller string, job plannedJob) (api.Build, error) {
	requested := time.Time{}
	err := tx.QueryRow(ctx, `
INSERT INTO mesh.builds (id, repository, path, ref, module, job, recipe, noticed_commit, noticed_tree, requested_by, purpose, bases, behind)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, coalesce($12::text[], '{}'), $13) RETURNING requested_at`,
		job.ID, job.Repository, job.Path, job.Ref, job.Module, job.Job, job.recipe, job.commit, job.tree, caller,
		job.purpose, job.bases, job.behind).Scan(&requested)
	if err != nil {
		return api.Build{}, fmt.Errorf("queue a build for repository %s, path %q: %w", job.Repository, job.Path, err)
	}
	if err := c.Work.Enqueue(ctx, tx, workPublish, job.ID, time.Time{}); err != nil {
		return api.Build{}, err
	}
	build := api.Build{
		ID: job.ID, Repository: job.Repository, Path: job.Path, Ref: job.Ref, Module: job.Module,
		State: stateQueued, Noticed: job.commit, Requested: requested, Candidate: job.Candidate,
	}
	if job.Promote != nil {
		build.PromotedFrom = job.Promote.Environment
		build.Noticed = ""
	}
	return build, nil
}

// newBuildID returns a correlation ID: 16 random bytes in hex.
func newBuildID() string {
	var id [16]byte
	_, _ = rand.Read(id[:]) // never fails
	return hex.EncodeToString(id[:])
}
