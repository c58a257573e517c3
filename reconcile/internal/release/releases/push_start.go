package releases

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/requesters"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
	"github.com/mesh-control/mesh/schema"
)

// pushPlans pushes to the nodes in in.Plans. It skips any node whose plan has changed, and continues with the others.
func (s *service) pushPlans(ctx context.Context, c *extension.MethodContext, in api.PushIn) (api.PushOut, error) {
	out := api.PushOut{Nodes: []api.NodePush{}}
	if len(in.Plans) == 0 {
		return out, &api.Error{Code: api.CodeInvalidInput, Message: "no plan was given", Remedy: "mesh push --behind, or mesh push NODE"}
	}
	waves, err := splitWaves(in)
	if err != nil {
		return out, err
	}
	if err := validateSoak(in.SoakSeconds); err != nil {
		return out, err
	}
	if out.Nodes, _, err = s.startPush(ctx, c, in, waves, &pushProgress{Whole: in.Whole, SoakSeconds: in.SoakSeconds}); err != nil {
		return out, err
	}
	return out, publishHeldBack(ctx, c, out.Nodes)
}

// sendAtOnce sends each admitted node all its reviewed parts, without releases.
func (s *service) sendAtOnce(ctx context.Context, c *extension.MethodContext, reviewed []plan.Reviewed) (results []api.NodePush, _ error) {
	var retried []string
	for batch := range slices.Chunk(reviewed, nodesPerQuery) {
		var updates []delivery.Update
		for _, n := range batch {
			if n.Result.State == api.NodePushed {
				updates = append(updates, delivery.Update{Node: n.Last.Node, Changes: parts.Diff(n.Last.Set, n.Next), Retry: n.Retry, Whole: true})
				retried = append(retried, n.Retry...)
			}
		}
		sent, err := s.delivery.Send(ctx, c.Context, c.Tx, delivery.Origin{By: c.Caller.Name}, updates...)
		if err != nil {
			return nil, err
		}
		for _, n := range batch {
			if now, wasSent := sent[n.Result.Node]; wasSent {
				n.Result.Generation = now.Generation
				n.Result.Again = now.Generation == n.Last.Generation && now.Epoch == n.Last.Epoch
			}
			results = append(results, n.Result)
		}
	}
	return results, delivery.ForgetRejections(ctx, c.Tx, retried...)
}

// startPush returns the nodes' results and the push's ID, which is 0 if it was sent at once. It completes progress. A small
// push takes its first steps in the caller's transaction.
func (s *service) startPush(
	ctx context.Context, c *extension.MethodContext, in api.PushIn, waves []map[string]string, progress *pushProgress,
) (_ []api.NodePush, id int64, err error) {
	if err := inventory.LockAssignments(ctx, c.Tx); err != nil { // releases take this lock too
		return nil, 0, err
	}
	selection := selectionOf(c, nil, in.Retry)
	selection.IsRollout = progress.Detached
	reviewed, waves, err := reviewWaves(ctx, c.Tx, selection, waves, in.Exact)
	if err != nil {
		return nil, 0, err
	}
	d, err := s.prepareWave(ctx, c.Tx, in, reviewed, c.Caller.Name)
	if err != nil {
		return nil, 0, err
	}
	if len(waves) == 1 && len(d.parts) == 0 && !d.leavesGrants && !progress.Detached {
		results, err := s.sendAtOnce(ctx, c, reviewed.nodes)
		return results, 0, err
	}
	if progress.Requester, err = requesters.New(ctx, c.Tx, c.Caller); err != nil {
		return nil, 0, err
	}
	progress.Later = waves[1:]
	progress.Failures = map[string]api.NodePush{}
	own := newRelease(api.ReleaseIn{Kind: api.ReleasePush, Retry: in.Retry, NoBackup: in.NoBackup}, c.Caller.Name)
	own.State = api.ReleaseRunning
	own.locks = []string{}
	own.Targets = map[string]plan.Target{}
	own.Pushing = progress
	if err := s.insert(ctx, c.Tx, own); err != nil {
		return nil, 0, err
	}
	results := d.results
	if !progress.Detached { // otherwise no client watches the nodes
		if results, err = reserveGenerations(ctx, c.Tx, own, results); err != nil {
			return nil, 0, err
		}
	}
	p, err := s.newPass(ctx, c.Tx)
	if err != nil {
		return nil, 0, err
	}
	push := newPushRunner(p.newRunner(own))
	if err := push.startWave(ctx, d); err != nil {
		return nil, 0, err
	}
	if len(d.nodes) > nodesPerQuery { // the client would wait too long for the response
		return results, own.ID, p.store(ctx, push.own)
	}
	return results, own.ID, push.run(ctx)
}

// reserveGenerations completes the results of the first wave, and adds those of the later ones.
func reserveGenerations(ctx context.Context, tx pgx.Tx, push *release, results []api.NodePush) ([]api.NodePush, error) {
	results = slices.Clone(results)
	for _, wave := range push.Pushing.Later {
		for _, node := range sortedKeys(wave) {
			results = append(results, api.NodePush{Node: node, State: api.NodePushed})
		}
	}
	var names []string
	for _, result := range results {
		if result.State == api.NodePushed {
			names = append(names, result.Node)
		}
	}
	reserved, err := delivery.ReserveGenerations(ctx, tx, names, push.ID)
	if err != nil {
		return nil, err
	}
	for i, result := range results {
		if result.State != api.NodePushed {
			continue
		}
		if reserved[result.Node] == 0 {
			return nil, api.NoNode(result.Node)
		}
		results[i].Release = push.ID
		results[i].Generation = reserved[result.Node]
	}
	return results, nil
}

// wave is one that is ready to start.
type wave struct {
	results []api.NodePush
	parts   map[string]*release
	nodes   map[string]*pushedNode
	// leavesGrants is set if some changed grants are left to their consumers' unfinished releases.
	leavesGrants bool
	cache        *nodeCache // is current
}

func (s *service) prepareWave(ctx context.Context, tx pgx.Tx, in api.PushIn, reviewed review, by string) (*wave, error) {
	push, drafted, err := reviewed.draftReleases(ctx, tx, in, by)
	if err != nil {
		return nil, err
	}
	w := &wave{parts: drafted, nodes: map[string]*pushedNode{}, cache: reviewed.newCache()}
	busy, err := s.makeWay(ctx, tx, w)
	if err != nil {
		return nil, err
	}
	for _, n := range reviewed.nodes {
		w.results = append(w.results, n.Result)
		if n.Result.State == api.NodePushed {
			w.addNode(n, push.Whole[n.Result.Node], busy)
		}
	}
	return w, nil
}

// addNode notes the changes of a node that belong to no release. busy has the modules with unfinished releases.
func (w *wave) addNode(n plan.Reviewed, whole bool, busy map[string]bool) {
	own := &pushedNode{Hash: n.Next.Digest(), Whole: whole, Rest: restOf(n.Last.Set, n.Next, n.Changed), Retry: n.Retry}
	if !parts.SameSections(n.Last.Set, n.Next) {
		own.Sections = new(parts.Set{}.WithSections(n.Next))
	}
	own.Rest.Grants = slices.DeleteFunc(own.Rest.Grants, func(id string) bool {
		grant, _ := schema.ParseGrantID(id)
		if r := w.parts[grant.Consumer]; r != nil && r.Targets[grant.Node].Changes(grant.Consumer) {
			_, stays := n.Next.Resource(id)
			return !stays && !whole // only its release knows when the login is unused
		}
		left := busy[grant.Consumer] && !whole
		w.leavesGrants = w.leavesGrants || left
		return left
	})
	w.nodes[n.Result.Node] = own
}

// makeWay ends the earlier releases of a wave's modules that only wait for whole nodes, so that a corrected push can interrupt a
// health check. It returns the modules that have other unfinished releases.
func (s *service) makeWay(ctx context.Context, tx pgx.Tx, w *wave) (busy map[string]bool, _ error) {
	unfinished, err := loadUnfinished(ctx, tx, `module <> $1`, "")
	if err != nil {
		return nil, err
	}
	busy = map[string]bool{}
	observers := map[int64][]string{} // by push
	for _, r := range unfinished {
		switch changes := w.parts[r.Module] != nil; {
		case changes && r.Rollback != nil && !r.Rollback.Applied: // the reviewed plan still has the version that it rejects
			w.parts[r.Module].OverruledBy = r.By
		case !r.onlyObserves():
			busy[r.Module] = true
		case changes:
			observers[r.Push] = append(observers[r.Push], r.Module)
		}
	}
	for id, modules := range observers {
		w.cache = newNodeCache() // that push may send something
		if _, err := s.update(ctx, tx, id, func(r *runner) error { return r.push.stopObserving(ctx, modules) }); err != nil {
			return nil, err
		}
	}
	return busy, nil
}
