package operations

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/contract/parent"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/schema"
)

// commitPush pushes the modules that a commit concerns, and collects their results.
type commitPush struct {
	// Earlier has the ID of each changed module's release that was unfinished before the push.
	Earlier  map[string]int64 `json:"earlier,omitempty"`
	Unserved map[string]hold  `json:"unserved,omitempty"`
	Problems []string         `json:"problems,omitempty"` // the failures that belong to no module
	// Inherited is set if those results are from the deploy of a newer commit.
	Inherited bool `json:"inherited,omitempty"`
}

func (p *commitPush) start(ctx context.Context, r commitRun) error {
	if r.Applying {
		return nil
	}
	if err := concludeCommitBuilds(ctx, r); err != nil {
		return err
	}
	if err := p.readEarlier(ctx, r); err != nil {
		return err
	}
	manifests, err := inventory.Manifests(ctx, r.Store)
	if err != nil {
		return err
	}
	selection := selectModules(r, manifests)
	in := r.Request
	asks := in.Review && in.Expect == ""
	plan, err := api.DeliveryPlan.Do(ctx, parent.Operation{Selection: selection}.Client(r.asRequester()), api.PlanIn{
		Behind: true, Retry: in.Retry, NoBackup: in.NoBackup, Modules: in.NoPush || asks,
	})
	if err != nil {
		return err
	}
	if err := p.noteHolds(ctx, r, plan, manifests); err != nil {
		return err
	}
	behind := planHashes(plan, func(n api.NodePlan) bool { return n.Behind })
	switch {
	case len(behind) == 0:
		// A push of the held modules changes nothing, and raises their alerts.
		behind = planHashes(plan, func(n api.NodePlan) bool {
			return !in.NoPush && slices.ContainsFunc(n.Blocked, func(b api.Blocked) bool { return r.Order.Changed[b.Module] })
		})
	case in.NoPush:
		r.Commit.Plan = &plan
		behind = nil
	case asks:
		r.Commit.Plan = &plan
		return r.ask()
	case in.Expect != "" && in.Expect != plan.Hash:
		return &api.Error{
			Code: api.CodeBlocked, Message: "the plan is not the one that was reviewed; nothing was pushed",
			Remedy: "review it again: mesh deploy --all --commit " + in.Commit + " --no-push",
		}
	}
	if len(behind) == 0 {
		r.Order.HasTurn = false
		return nil
	}
	if in.Expect == "" {
		noteWarnings(r, plan)
	}
	selection.Unreviewed = in.Expect == ""
	return p.push(ctx, r, selection, behind)
}

// noteWarnings puts the warnings of a plan that nobody has reviewed into the pipeline's log.
func noteWarnings(r commitRun, plan api.PlanOut) {
	for _, n := range plan.Nodes {
		for _, w := range n.Warnings {
			r.note("warning: %s", strings.TrimSuffix(w.Message+"; "+w.Remedy, "; "))
		}
	}
}

func concludeCommitBuilds(ctx context.Context, r commitRun) error {
	b := &r.Builder
	if b.Concluded {
		return nil
	}
	return r.commit(ctx, func(tx pgx.Tx) error {
		b.Concluded = false // the transaction may be retried
		if err := b.conclude(ctx, r.Context, tx, r.operation, true); err != nil {
			return err
		}
		b.Concluded = true
		r.Order.Began = true
		return nil
	})
}

func planHashes(plan api.PlanOut, selected func(api.NodePlan) bool) map[string]string {
	hashes := map[string]string{}
	for _, n := range plan.Nodes {
		if n.Suspended == "" && n.Rollout == "" && selected(n) {
			hashes[n.Node] = n.Hash
		}
	}
	return hashes
}

// readEarlier finds the releases that may yet take a changed module's version back, although the plan has nothing left to send.
func (p *commitPush) readEarlier(ctx context.Context, r commitRun) error {
	active, err := api.ReleaseList.Do(ctx, r.API, api.ReleaseListIn{Active: true, Limit: 1000})
	if err != nil {
		return err
	}
	for _, release := range active.Releases {
		if r.Order.Changed[release.Module] && release.Kind == api.ReleaseDeploy {
			set(&p.Earlier, release.Module, max(p.Earlier[release.Module], release.ID))
		}
	}
	return nil
}

// selectModules returns the repository's modules and those that its mesh.json has changed, except the ones that are held back.
func selectModules(r commitRun, manifests map[string]inventory.ManifestRow) *parent.Selection {
	s := &parent.Selection{Modules: map[string]bool{}, Providers: map[string]bool{}, Sections: r.Order.Sections}
	maps.Copy(s.Modules, r.Order.Changed)
	for _, module := range r.Order.Leftover {
		s.Modules[module] = true
	}
	for _, source := range r.Contents.Sources {
		s.Modules[sourceName(source)] = true
	}
	for module := range r.Builder.Held {
		delete(s.Modules, module)
	}
	providers := map[string][]string{} // by provision
	for name, row := range manifests {
		for _, provision := range row.Document.Provides {
			providers[provision.Name] = append(providers[provision.Name], name)
		}
	}
	for queue := slices.Collect(maps.Keys(s.Modules)); len(queue) > 0; queue = queue[1:] {
		m := manifests[queue[0]].Document
		for _, requirement := range schema.Requirements(m.Requires, m.Resources) {
			for _, provider := range providers[requirement.Name] {
				if _, held := r.Builder.Held[provider]; !held && !s.Providers[provider] {
					s.Providers[provider] = true
					queue = append(queue, provider)
				}
			}
		}
	}
	return s
}

// findRollbacksToCommit returns the digests to which modules were rolled back, and that were built from the commit's files.
func findRollbacksToCommit(ctx context.Context, r commitRun, assignments []api.Assignment) (map[string]bool, error) {
	var digests []string
	for _, a := range assignments {
		if a.RolledBack != "" {
			digests = append(digests, a.At)
		}
	}
	documents, err := inventory.Documents(ctx, r.Store, digests)
	if err != nil {
		return nil, err
	}
	found := map[string]bool{}
	for digest, manifest := range documents {
		for _, s := range r.Contents.Sources {
			if sourceName(s) == manifest.Module && s.Tree == manifest.Source.Tree {
				found[digest] = true
			}
		}
	}
	return found, nil
}

// noteHolds records the modules that will not serve the commit on all their nodes.
func (p *commitPush) noteHolds(ctx context.Context, r commitRun, plan api.PlanOut, manifests map[string]inventory.ManifestRow) error {
	assignments, err := inventory.Assignments(ctx, r.Store)
	if err != nil {
		return err
	}
	hasSource, err := findRollbacksToCommit(ctx, r, assignments)
	if err != nil {
		return err
	}
	p.Unserved = nil
	suspended := map[string]string{}
	rollouts := map[string]string{}
	for _, n := range plan.Nodes {
		suspended[n.Node] = n.Suspended
		if n.Behind {
			rollouts[n.Node] = n.Rollout
		}
	}
	for _, a := range assignments {
		_, isStated := r.Contents.Fingerprints[a.Module]
		switch {
		case a.RolledBack != "" && hasSource[a.At]: // as after the rollback of a promotion
		case isStated && a.RolledBack != "":
			set(&p.Unserved, a.Module, rolledBackHold(a.Module))
		case isStated && a.At != "" && a.At != manifests[a.Module].Digest:
			set(&p.Unserved, a.Module, hold{Message: "it is pinned to " + api.Short(a.At), Remedy: "mesh status " + a.Module, Deliberate: true})
		case slices.Contains(r.Builder.Exempt, a.Module):
			set(&p.Unserved, a.Module, hold{Message: "it keeps its promoted build until its source changes", Deliberate: true})
		case r.Order.Changed[a.Module] && suspended[a.Node] != "":
			set(&p.Unserved, a.Module, hold{Message: a.Node + " is " + suspended[a.Node], Remedy: "mesh node resume " + a.Node, Deliberate: true})
		case r.Order.Changed[a.Module] && rollouts[a.Node] != "":
			id := rollouts[a.Node]
			set(&p.Unserved, a.Module, hold{
				Message: a.Node + " is part of unfinished rollout " + id, Remedy: "mesh rollout cancel " + id + ", or wait for it",
			})
		}
	}
	for _, n := range plan.Nodes {
		for _, b := range n.Blocked {
			set(&p.Unserved, b.Module, hold{Message: b.Message, Remedy: b.Remedy, RolledBack: b.Reason == delivery.RolledBack})
		}
	}
	for module, h := range r.Builder.Held {
		set(&p.Unserved, module, h)
	}
	p.Problems = nil
	if err := plan.UncomposedError(); err != nil {
		p.Problems = []string{err.Error()}
	}
	return nil
}

func (p *commitPush) push(ctx context.Context, r commitRun, selection *parent.Selection, plans map[string]string) error {
	in := api.PushIn{Plans: plans, Retry: r.Request.Retry, NoBackup: r.Request.NoBackup, SoakSeconds: r.Request.SoakSeconds}
	client := parent.Operation{Selection: selection}.Client(r.asRequester())
	return r.saveWithin(ctx, func(save func(pgx.Tx, func() error) error) error {
		_, err := parent.Transact(ctx, client, api.DeliveryPush, in, func(tx pgx.Tx, push func() (api.PushOut, error)) error {
			pushed, err := push()
			if err != nil {
				return err
			}
			if err := checkBuildsAreCurrent(ctx, tx, r, selection); err != nil {
				return err
			}
			return save(tx, func() error {
				r.Applying = true
				r.Order.HasTurn = false
				for _, result := range pushed.Nodes {
					if result.Release != 0 {
						r.Releases = []int64{result.Release}
					}
					if result.State != api.NodePushed {
						p.Problems = append(p.Problems, result.Node+" was left out: "+result.Message)
					}
				}
				return nil
			})
		})
		return err
	})
}

// checkBuildsAreCurrent refuses a push that would send the build of another commit, which another command has made meanwhile.
func checkBuildsAreCurrent(ctx context.Context, tx pgx.Tx, r commitRun, selection *parent.Selection) error {
	manifests, err := inventory.Manifests(ctx, tx)
	if err != nil {
		return err
	}
	for _, s := range r.Contents.Sources {
		isReplaced := selection.Modules[s.Module] && manifests[s.Module].Document.Source.Tree != s.Tree
		if isReplaced && !slices.Contains(r.Builder.Exempt, s.Module) {
			return &api.Error{
				Code: api.CodeConflict, Message: s.Module + " was built from another commit meanwhile; nothing was pushed", Remedy: "run the command again",
			}
		}
	}
	return nil
}
