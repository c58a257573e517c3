package operations

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/workflows/state"
	"github.com/mesh-control/mesh/schema"
)

// followNewer takes the result of a later commit's deploy in place of this one's.
func (p *commitPush) followNewer(r commitRun, newer *operation) {
	other := newer.task.(*deployAll)
	r.Commit.Newer = other.Request.Commit
	r.Commit.Plan = nil
	p.Unserved = maps.Clone(other.Pusher.Unserved)
	p.Problems = slices.Clone(other.Pusher.Problems)
	p.Inherited = true
	if !other.Order.Concluded {
		p.Problems = []string{newer.Name() + ", which is newer, has not been finished"}
	}
}

// await ends the deploy once each changed module serves the commit, or is known not to.
func (p *commitPush) await(ctx context.Context, r commitRun) error {
	if r.Commit.Plan != nil && r.Request.NoPush {
		return p.report(r)
	}
	if r.Commit.Newer != "" {
		if err := p.compareWithNewer(ctx, r); err != nil {
			return err
		}
	}
	releases, err := p.awaitPush(ctx, r)
	if err != nil {
		return err
	}
	for _, module := range slices.Sorted(maps.Keys(releases)) {
		release, err := awaitLastSuccessor(ctx, r.runner, releases[module])
		if err != nil {
			return err
		}
		if release.State != api.ReleaseSucceeded {
			r.Order.markChanged(module)
			line, _, _ := strings.Cut(release.Name()+": "+release.State+": "+release.Message, "\n")
			set(&p.Unserved, module, hold{
				Message: strings.TrimSuffix(line, ": "), Remedy: "mesh status " + module + " shows what runs now",
				RolledBack: release.State == api.ReleaseRolledBack,
			})
		}
	}
	if err := p.verifyUnreleased(ctx, r, releases); err != nil {
		return err
	}
	r.Order.Concluded = r.Commit.Newer == ""
	return p.report(r)
}

// compareWithNewer prepares the result of a deploy that has changed nothing.
func (p *commitPush) compareWithNewer(ctx context.Context, r commitRun) error {
	if !r.Order.HasBaseline {
		for module := range r.Contents.Fingerprints {
			r.Order.markChanged(module)
		}
	}
	if p.Inherited {
		return nil
	}
	if r.Contents.MeshFile != nil { // other commands have released the newer commit, and may have left its mesh.json out
		unapplied, err := state.Unapplied(ctx, r.Context, nil)
		if err != nil {
			return err
		}
		for module := range unapplied {
			if r.Order.Changed[module] {
				set(&p.Unserved, module, hold{Message: "its entries in mesh.json are not applied", Remedy: "deploy the newest commit"})
			}
		}
	}
	return p.readEarlier(ctx, r)
}

// awaitPush waits for the push, and returns the release that decides about each module.
func (p *commitPush) awaitPush(ctx context.Context, r commitRun) (map[string]api.Release, error) {
	releases := map[string]api.Release{}
	for module, id := range p.Earlier {
		releases[module] = api.Release{ID: id}
	}
	if len(r.Releases) == 0 {
		return releases, nil
	}
	push, err := api.ReleaseWatch.Do(ctx, r.API, api.ReleaseWatchIn{ID: r.Releases[0]})
	if err != nil {
		return nil, err
	}
	if !push.Done() {
		r.wakeAfterRelease(ctx, push)
		return nil, errWaiting
	}
	r.Commit.Parts = push.Parts
	explained := !push.Failed() || slices.Contains(p.Problems, push.Message)
	for _, part := range push.Parts {
		releases[part.Module] = part.Release()
		explained = explained || part.Release().Failed()
	}
	if !explained {
		p.Problems = append(p.Problems, push.Message)
	}
	return releases, nil
}

// awaitLastSuccessor returns a release once it has ended, or else the one of the newer version that has taken its place.
func awaitLastSuccessor(ctx context.Context, r *runner, release api.Release) (api.Release, error) {
	for !release.Done() || release.Successor != 0 {
		id := release.ID
		if release.Done() {
			id = release.Successor
		}
		var err error
		if release, err = api.ReleaseWatch.Do(ctx, r.API, api.ReleaseWatchIn{ID: id}); err != nil {
			return release, err
		}
		if !release.Done() {
			r.wakeAfterRelease(ctx, release)
			return release, r.wait("waiting for " + release.Name())
		}
	}
	return release, nil
}

// verifyUnreleased checks the changed modules for which there was nothing to push.
func (p *commitPush) verifyUnreleased(ctx context.Context, r commitRun, released map[string]api.Release) error {
	var modules []string
	for module := range r.Order.Changed {
		if _, isKnown := p.Unserved[module]; !isKnown && released[module].ID == 0 {
			modules = append(modules, module)
		}
	}
	replicas, err := readReplicas(ctx, r.Store, modules)
	if err != nil {
		return err
	}
	trees := map[string]string{}
	for _, s := range r.Contents.Sources {
		trees[s.Module] = s.Tree
	}
	for module, all := range replicas {
		isOlder := func(replica pushedReplica) bool {
			isNewer := replica.source.Commit == r.Commit.Newer || slices.Contains(r.Contents.Newer, replica.source.Commit)
			return !replica.pinned && replica.source.Tree != trees[module] && !isNewer
		}
		mustCompare := r.Commit.Newer != "" && !p.Inherited && trees[module] != "" // otherwise a plan has done that
		switch {
		case mustCompare && slices.ContainsFunc(all, isOlder):
			set(&p.Unserved, module, hold{Message: "it runs an older commit", Remedy: "deploy the newest commit"})
		case !slices.ContainsFunc(all, func(replica pushedReplica) bool { return replica.applied }):
			set(&p.Unserved, module, hold{Message: "none of its nodes has applied its version", Remedy: "mesh status " + module})
		}
	}
	return p.verifyPlaced(ctx, r, slices.DeleteFunc(modules, func(module string) bool { return len(replicas[module]) > 0 }))
}

// verifyPlaced checks the changed modules that have no node, because the mesh.json may have asked for replicas that fit nowhere.
func (p *commitPush) verifyPlaced(ctx context.Context, r commitRun, unassigned []string) error {
	if len(unassigned) == 0 {
		return nil
	}
	placements, err := r.Capacity.Placements(ctx, r.Store)
	if err != nil {
		return err
	}
	for _, placement := range placements {
		isScheduled := placement.Wanted != nil && placement.Wanted.From.After(r.Clock.Now())
		if slices.Contains(unassigned, placement.Module) && !isScheduled {
			set(&p.Unserved, placement.Module, hold{Message: "no node fits its replicas", Remedy: "mesh place " + placement.Module + " --explain"})
		}
	}
	return nil
}

// report returns an error unless every changed module serves, or is held back on purpose.
func (p *commitPush) report(r commitRun) error {
	var failed []string
	r.Commit.Unserved = nil
	for _, module := range slices.Sorted(maps.Keys(p.Unserved)) {
		h := p.Unserved[module]
		unserved := api.UnservedModule{Module: module, Message: h.Message, Remedy: h.Remedy, Failed: r.Order.Changed[module] && !h.Deliberate}
		r.Commit.Unserved = append(r.Commit.Unserved, unserved)
		if unserved.Failed {
			failed = append(failed, module)
		}
	}
	causes := slices.Clone(p.Problems)
	if len(failed) > 0 {
		causes = slices.Insert(causes, 0, "it is not served by "+shortlist.Join(failed, ", ", 10))
	}
	if len(causes) == 0 {
		return nil
	}
	return &api.Error{Code: api.CodeConflict, Reason: api.ReasonPartlyDone, Message: r.Name() + " is incomplete: " + strings.Join(causes, "; ")}
}

// pushedReplica is a module's version in the last declaration of one of its nodes. Its source is zero if that lacks the module.
type pushedReplica struct {
	source          schema.Source
	pinned, applied bool
}

// readReplicas returns the replicas of the assigned ones among some modules.
func readReplicas(ctx context.Context, q extension.Queryer, modules []string) (map[string][]pushedReplica, error) {
	replicas := map[string][]pushedReplica{}
	if len(modules) == 0 {
		return replicas, nil
	}
	assignments, err := inventory.Assignments(ctx, q)
	if err != nil {
		return nil, err
	}
	assignments = slices.DeleteFunc(assignments, func(a api.Assignment) bool { return !slices.Contains(modules, a.Module) })
	var nodes, digests []string
	for _, a := range assignments {
		nodes = append(nodes, a.Node)
	}
	nodes = slices.Compact(slices.Sorted(slices.Values(nodes)))
	pushed, err := delivery.ReadPushedBriefly(ctx, q, nodes)
	if err != nil {
		return nil, err
	}
	for _, a := range assignments {
		digests = append(digests, pushed[a.Node].Manifest(a.Module))
	}
	manifests, err := inventory.Documents(ctx, q, digests)
	if err != nil {
		return nil, err
	}
	for i, a := range assignments {
		last := pushed[a.Node]
		applied := last.Has(a.Module) && last.Running(a.Module).Outcome == api.NodeApplied
		replicas[a.Module] = append(replicas[a.Module], pushedReplica{source: manifests[digests[i]].Source, pinned: a.At != "", applied: applied})
	}
	return replicas, nil
}
