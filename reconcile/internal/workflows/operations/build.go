package operations

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/contract/parent"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

func listModules(ctx context.Context, r *runner) (map[string]api.ModuleStatus, error) {
	list, err := api.ModuleList.Do(ctx, r.API, api.None{})
	if err != nil {
		return nil, err
	}
	modules := map[string]api.ModuleStatus{}
	for _, module := range list.Modules {
		modules[module.Module] = module
	}
	return modules, nil
}

// pollSource has the catalogue poll the module's repository, and then decides what to build.
func (d *deploy) pollSource(ctx context.Context, r *runner) error {
	automatic := r.requester.Caller.Extension != "" // it follows a poll
	if d.Poll.Requested.IsZero() && !automatic {
		if err := d.requestPoll(ctx, r); err != nil {
			return err
		}
	}
	stale, err := d.Poll.await(ctx, r, pollTimeout)
	if err != nil {
		return err
	}
	return d.chooseBuilds(ctx, r, stale)
}

// requestPoll polls every repository for an unknown module, whose commit or repository may have just been added.
func (d *deploy) requestPoll(ctx context.Context, r *runner) error {
	if d.Request.Place != nil { // refuse it before a long build
		if _, err := api.CompletePlacement(ctx, r.API, r.Module, d.Request.Place); err != nil {
			return err
		}
	}
	modules, err := listModules(ctx, r)
	if err != nil {
		return err
	}
	if module, known := modules[r.Module]; known {
		d.Poll.Environment = module.Environment
		return d.Poll.request(ctx, r, r.API, module.Repository)
	}
	repositories, err := builds.Repositories(ctx, r.Store)
	if err != nil {
		return err
	}
	var urls []string
	for _, repository := range repositories {
		urls = append(urls, repository.URL)
	}
	return d.Poll.request(ctx, r, r.asRequester(), urls...)
}

// chooseBuilds builds the module regardless if the catalogue is stale. A builder fetches the newest commit itself, or fails, so an
// old commit is never deployed silently.
func (d *deploy) chooseBuilds(ctx context.Context, r *runner, stale bool) error {
	modules, err := listModules(ctx, r)
	if err != nil {
		return err
	}
	module, known := modules[r.Module]
	if !known {
		return &api.Error{
			Code: api.CodeNotFound, Message: "there is no module " + r.Module,
			Remedy: "mesh status lists the modules; mesh launch creates one from a directory or a git URL",
		}
	}
	if d.Commit, err = d.resolveCommit(ctx, r, module); err != nil {
		return err
	}
	if err := d.StepBack.admit(ctx, r, d.Request, module); err != nil {
		return err
	}
	if err := noteUnorderedTags(ctx, r, module); err != nil {
		return err
	}
	otherImages, err := d.movesKeptImage(ctx, r, module.Digest)
	if err != nil {
		return err
	}
	switch unwatched := module.State == catalogue.StateSuspended || module.State == catalogue.StateRemoved; {
	case d.Commit != "" && (d.Commit != module.Commit || unwatched || module.PromotedFrom != ""):
		d.Unbuilt = []string{r.Module}
	case module.State == catalogue.StateInvalid || module.State == catalogue.StateConflict:
		return &api.Error{
			Code: api.CodeConflict, Message: r.Module + " cannot be built: " + module.Error,
			Remedy: "commit a fix, or release the last build with mesh deploy " + r.Module + " --no-build",
		}
	case unwatched && !d.Request.UpdateImages:
		r.note("warning: the source of %s is %s, so its last build is used", r.Module, module.State)
	case stale && module.PromotedFrom != "": // a builder would fetch the promoted commit, and not the newest
		return &api.Error{
			Code: api.CodeConflict, Message: "cannot tell whether a commit has ended the promotion of " + r.Module + ", because its repository was not read",
			Remedy: "mesh repo ls shows the cause; to keep the promoted version: mesh deploy " + r.Module + " --no-build",
		}
	case stale, otherImages, d.Request.UpdateImages, len(module.Reasons) > 0, module.Digest == "": // an optional provider is not behind before its first build
		d.Unbuilt = []string{r.Module}
	default:
		d.Manifest = module.Digest
	}
	if err := d.notePromotion(ctx, r, module); err != nil {
		return err
	}
	graph, err := api.ModuleGraph.Do(ctx, r.API, api.GraphIn{})
	if err != nil {
		return err
	}
	d.Unbuilt = append(d.Unbuilt, unbuiltDependencies(r.Module, graph.Edges, modules)...)
	return nil
}

// notePromotion explains why a deploy does not build the ref's newest commit.
func (d *deploy) notePromotion(ctx context.Context, r *runner, module api.ModuleStatus) error {
	if module.PromotedFrom == "" || d.Commit != "" || module.BuiltFrom == module.Commit {
		return nil
	}
	assignments, err := inventory.Assignments(ctx, r.Store)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(assignments, func(a api.Assignment) bool { return a.Module == r.Module && a.RolledBack != "" }) {
		r.note("the promotion of %s from %s was rolled back; to deploy the newest commit: mesh deploy %[1]s --commit %[3]s", r.Module, module.PromotedFrom, module.Commit)
		return nil
	}
	r.note("%s keeps the commit that was promoted from %s; to end that: mesh deploy %[1]s --commit %[3]s", r.Module, module.PromotedFrom, module.Commit)
	return nil
}

// resolveCommit returns the commit that the request names, or "" for the newest.
func (d *deploy) resolveCommit(ctx context.Context, r *runner, module api.ModuleStatus) (string, error) {
	isSnapshot := upload.ModuleOf(module.Repository) == r.Module
	switch commit := d.Request.Commit; {
	case d.Request.Snapshot != "" && !isSnapshot:
		return "", &api.Error{Code: api.CodeConflict, Message: r.Module + " does not come from a snapshot", Remedy: "mesh launch changes its source"}
	case d.Request.Snapshot != "":
		return findSnapshotCommit(ctx, r, d.Request.Snapshot)
	case commit == "" || commit == module.Commit:
		return commit, nil
	case isSnapshot:
		return "", &api.Error{
			Code: api.CodeConflict, Message: r.Module + " comes from snapshots, so the mesh cannot fetch commit " + api.Short(commit),
			Remedy: "check the commit out, and run mesh deploy in that directory; add --replace if it is older than the deployed commit",
		}
	default:
		return commit, authorizeCommit(ctx, r, module, commit)
	}
}

// findSnapshotCommit returns "" for the newest snapshot if an earlier release has stored it without a commit.
func findSnapshotCommit(ctx context.Context, r *runner, digest string) (string, error) {
	commit, err := builds.SnapshotCommit(ctx, r.Store, r.Module, digest)
	if err != nil {
		return "", err
	}
	if commit != "" {
		return commit, nil
	}
	newest, err := findSnapshot(ctx, r)
	if err == nil && newest.Digest != digest {
		return "", &api.Error{Code: api.CodeConflict, Message: "the snapshot of " + r.Module + " has been replaced", Remedy: "run the command again"}
	}
	return "", err
}

func findSnapshot(ctx context.Context, r *runner) (api.Snapshot, error) {
	list, err := api.SnapshotList.Do(ctx, r.API, api.None{})
	if err != nil {
		return api.Snapshot{}, err
	}
	if i := slices.IndexFunc(list.Snapshots, func(s api.Snapshot) bool { return s.Module == r.Module }); i >= 0 {
		return list.Snapshots[i], nil
	}
	return api.Snapshot{}, &api.Error{Code: api.CodeNotFound, Message: r.Module + " has no snapshot", Remedy: "mesh launch uploads one"}
}

// authorizeCommit guards a commit that the catalogue has not seen on the watched ref. It may be on a branch that nobody has
// reviewed, and its build would get the build secrets, so the requester must be allowed to build any ref.
func authorizeCommit(ctx context.Context, r *runner, module api.ModuleStatus, commit string) error {
	seen, err := store.Value[bool](ctx, r.Store, "look up commit "+commit, `
SELECT EXISTS (SELECT FROM catalogue.repositories WHERE url = $1 AND commit = $2)
  OR EXISTS (SELECT FROM catalogue.changes WHERE kind = 'sources' AND subject = $1 AND $2 IN (data->>'commit', data->>'from'))`,
		catalogue.SourceKey(module.Repository, module.Environment), commit)
	if err != nil {
		return err
	}
	if seen {
		return nil
	}
	caller, err := r.requester.Current(ctx, r.Store)
	if err != nil {
		return err
	}
	if err := r.IAM.Decide(ctx, caller, api.BuildRequest.Action); !api.HasCode(err, api.CodeForbidden) {
		return err
	}
	return &api.Error{
		Code: api.CodeForbidden,
		Message: fmt.Sprintf("the mesh has not seen commit %s at the head of the watched branch, and %s lacks permission %s on the whole mesh",
			api.Short(commit), r.By, api.BuildRequest.Action),
		Remedy: "deploy the branch's newest commit, or ask an administrator",
	}
}

// cancelBuilds stops the builds of an overruled deploy, unless a later operation waits for them. A new manifest would end the
// rollback's pin, and the next push would release it.
func cancelBuilds(ctx context.Context, r *runner) error {
	for _, id := range r.Builds {
		waiting, err := query(ctx, r.Store, `finished_at IS NULL AND (id > $1 OR module <> $2) AND status->'builds' ? $3`, r.ID, r.Module, id)
		if err != nil {
			return err
		}
		if len(waiting) > 0 {
			continue
		}
		_, err = api.BuildCancel.Do(ctx, r.API, api.BuildCancelIn{ID: id})
		if ended := api.HasCode(err, api.CodeConflict) || api.HasCode(err, api.CodeNotFound); err != nil && !ended {
			return err
		}
	}
	return nil
}

func (d *deploy) build(ctx context.Context, r *runner) error {
	for ; len(d.Unbuilt) > 0; d.Unbuilt = d.Unbuilt[1:] {
		requested, err := d.requestBuild(ctx, r, d.Unbuilt[0])
		if d.Unbuilt[0] != r.Module && api.HasCode(err, api.CodeForbidden) {
			r.note("warning: a dependency needs a build, which only an administrator can request")
		} else if err != nil {
			return err
		}
		for _, build := range requested.Builds {
			r.Builds = append(r.Builds, build.ID)
		}
	}
	if len(r.Builds) == 0 {
		return nil
	}
	results, err := r.awaitBuilds(ctx, r.Builds)
	if err != nil {
		return err
	}
	return d.takeResults(r, results)
}

// awaitBuilds returns some builds once all have ended.
func (r *runner) awaitBuilds(ctx context.Context, ids []string) ([]api.Build, error) {
	watch := api.BuildWatchIn{IDs: ids, Cursor: -1}
	state, err := api.BuildWatch.Do(ctx, r.API, watch)
	if err != nil {
		return nil, err
	}
	unfinished := func(b api.Build) bool { return b.Ended.IsZero() }
	if slices.ContainsFunc(state.Builds, unfinished) {
		r.wakeAfter(ctx, "builds "+ids[0], func(ctx context.Context, client api.Caller) (err error) {
			for err == nil && ctx.Err() == nil && slices.ContainsFunc(state.Builds, unfinished) {
				watch.Cursor = state.Cursor
				state, err = api.BuildWatch.Do(ctx, client, watch)
			}
			return err
		})
		return nil, errWaiting
	}
	return state.Builds, nil
}

func (d *deploy) requestBuild(ctx context.Context, r *runner, module string) (api.BuildRequestOut, error) {
	step := "build"
	if d.Returned != nil {
		step = "rebuild"
	}
	in := api.BuildRequestIn{Modules: []string{module}}
	client := r.once(step + " " + module)
	in.UpdateImages = module == r.Module && d.Request.UpdateImages && r.Promotion == nil
	in.NoCache = module == r.Module && d.NoCache
	if module == r.Module && d.Commit != "" {
		if err := r.authorize(ctx, api.BuildRequest.Action); err != nil {
			return api.BuildRequestOut{}, err
		}
		// The method requires its permission for the whole mesh, for a choice that resolveCommit has authorised.
		in.Commit = d.Commit
		client = r.API.(delegator).As(extension.Caller{Name: r.By, Actions: []string{api.BuildRequest.Action}}, r.idempotencyKey(step))
	}
	if module != r.Module {
		return api.BuildRequest.Do(ctx, client, in)
	}
	own := parent.Operation{Build: &parent.Build{Promotion: r.Promotion}}
	return r.requestOwnBuilds(ctx, own.Client(client), in)
}

// requestOwnBuilds requests builds, unless the operation has ended meanwhile.
func (r *runner) requestOwnBuilds(ctx context.Context, client api.Caller, in api.BuildRequestIn) (api.BuildRequestOut, error) {
	return parent.Transact(ctx, client, api.BuildRequest, in, func(tx pgx.Tx, request func() (api.BuildRequestOut, error)) error {
		if _, err := request(); err != nil {
			return err
		}
		unfinished, err := query(ctx, tx, `id = $1 AND finished_at IS NULL FOR SHARE`, r.ID)
		if err != nil {
			return err
		}
		if len(unfinished) == 0 {
			return errStale
		}
		return nil
	})
}

// concludeBuilds keeps the next push from releasing the build of a deploy that was cancelled, whose plan nobody confirmed, or whose
// operator has lost access. Deploys can share a build, so the module's last one withdraws it.
func (d *deploy) concludeBuilds(ctx context.Context, c *extension.Context, tx pgx.Tx, op *operation) error {
	unfinished, err := lockUnfinished(ctx, tx, op.Module)
	if err != nil {
		return err
	}
	var stored api.OperationState // op already has its final state
	var othersRemain bool
	for _, other := range unfinished {
		if other.ID == op.ID {
			stored = other.State
		} else if other.Kind == api.KindDeploy || other.Kind == api.KindLaunch {
			othersRemain = true
		}
	}
	policyEnded := op.requester.Caller.Extension != "" && op.CancelledBy == op.By // the repository may still ask for builds
	cancelled := op.State == api.OperationCancelled && !policyEnded
	expired := op.State == api.OperationFailed && stored == api.OperationConfirming
	setAside := op.SetAside != 0 // its build has the values that were undone
	revoked, err := op.lostAccess(ctx, c, tx)
	if err != nil {
		return err
	}
	if !cancelled && !expired && !setAside && !revoked && op.Newer == "" {
		manifest := d.Manifest
		if op.Plan != nil {
			manifest = cmp.Or(manifest, op.Plan.Manifest)
		}
		if err := builds.Confirm(ctx, tx, op.Module, op.Builds, manifest); err != nil {
			return err
		}
	}
	if d.Rebuilds != "" && op.State != api.OperationOverruled {
		if err := builds.ResumeRollback(ctx, c, tx, op.Module, d.Manifest, op.State == api.OperationSucceeded); err != nil {
			return err
		}
	}
	if othersRemain {
		return nil
	}
	return builds.Withdraw(ctx, c, tx, op.Module)
}

func (d *deploy) takeResults(r *runner, results []api.Build) error {
	for _, build := range results {
		if outcome := schema.Outcome(build.State); outcome != schema.OutcomeBuilt && outcome != schema.OutcomeUnchanged {
			message := "the build failed; nothing was deployed"
			if build.PromotedFrom != "" {
				message = "the promotion failed; nothing was deployed"
			}
			return &api.Error{Code: api.CodeConflict, Reason: api.ReasonBuildFailed, Subject: build.ID, Message: message}
		}
		if build.Module == r.Module {
			d.Manifest = build.Digest
		}
	}
	if d.Commit != "" && d.Manifest == "" {
		return &api.Error{Code: api.CodeConflict, Message: "commit " + api.Short(d.Commit) + " has no module " + r.Module + "; nothing was deployed"}
	}
	return nil
}

// unbuiltDependencies returns the providers that a module needs, directly or not, and that must be built first. Providers
// that already run are left alone, and so are choices between several providers.
func unbuiltDependencies(name string, edges []api.GraphEdge, modules map[string]api.ModuleStatus) (unbuilt []string) {
	needed := []string{name}
	for i := 0; i < len(needed); i++ {
		for _, edge := range edges {
			if edge.Module != needed[i] || edge.Optional {
				continue
			}
			providers := slices.DeleteFunc(slices.Clone(edge.Providers), func(provider string) bool {
				return modules[provider].Environment != "" && modules[provider].Environment != modules[name].Environment
			})
			if len(providers) == 1 && !slices.Contains(needed, providers[0]) {
				needed = append(needed, providers[0])
			}
		}
	}
	for _, provider := range needed[1:] {
		m := modules[provider]
		buildable := m.State == catalogue.StateBehind || m.State == catalogue.StateFailed || m.State == catalogue.StateOK
		if (m.State == catalogue.StateBehind && len(m.Nodes) == 0) || (m.Digest == "" && buildable) {
			unbuilt = append(unbuilt, provider)
		}
	}
	return unbuilt
}
