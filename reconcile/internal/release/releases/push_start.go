package releases

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/requesters"
	"github.com/mesh-control/mesh/reconcile/internal/contract/parent"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/schema"
)

// StartPush implements [delivery.Releaser]. A small push takes its first steps in the caller's transaction.
func (s *service) StartPush(ctx context.Context, c *extension.MethodContext, in api.PushIn) ([]api.NodePush, error) {
	waves, err := splitWaves(in)
	if err != nil {
		return nil, err
	}
	if err := validateSoak(in.SoakSeconds); err != nil {
		return nil, err
	}
	results, _, err := s.startPush(ctx, c, in, waves, &pushProgress{Whole: in.Whole, SoakSeconds: in.SoakSeconds})
	return results, err
}

// startPush returns the nodes' results and the push's ID, which is 0 if it was sent at once. It completes progress.
func (s *service) startPush(
	ctx context.Context, c *extension.MethodContext, in api.PushIn, waves []map[string]string, progress *pushProgress,
) (_ []api.NodePush, id int64, err error) {
	if waves, err = s.arrangeWaves(ctx, c.Tx, waves, in.Retry); err != nil {
		return nil, 0, err
	}
	in.Plans = waves[0]
	d, err := s.prepareWave(ctx, c.Tx, in, c.Parent.Selection, c.Caller.Name)
	if err != nil {
		return nil, 0, err
	}
	if len(waves) == 1 && len(d.parts) == 0 && !d.leavesGrants && !progress.Detached {
		results, err := s.delivery.PushAtOnce(ctx, c, in.Plans, in.Retry)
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
	own.Targets = map[string]target{}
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

// wave is a division that is ready to start.
type wave struct {
	results []api.NodePush
	parts   map[string]*release
	nodes   map[string]*pushedNode
	// leavesGrants is set if some changed grants are left to their consumers' unfinished releases.
	leavesGrants bool
	cache        *nodeCache // is current
}

func (s *service) prepareWave(ctx context.Context, tx pgx.Tx, in api.PushIn, selected *parent.Selection, by string) (*wave, error) {
	reviewed, err := s.delivery.ReadSelected(ctx, tx, selected, in.Plans, in.Retry)
	if err != nil {
		return nil, err
	}
	d, err := divide(ctx, tx, in, reviewed, by)
	if err != nil {
		return nil, err
	}
	w := &wave{results: d.results, parts: d.parts, nodes: map[string]*pushedNode{}, cache: d.newCache()}
	busy, err := s.makeWay(ctx, tx, w)
	if err != nil {
		return nil, err
	}
	for node, n := range d.nodes {
		if !n.named {
			continue
		}
		last, next := n.Last.State.Expand(), n.Next.Expand()
		rest := splice.RestOf(last, next, n.Changed)
		rest.Grants = slices.DeleteFunc(rest.Grants, func(id string) bool {
			grant, _ := schema.ParseGrantID(id)
			if r := d.parts[grant.Consumer]; r != nil && r.Targets[grant.Node].changes(grant.Consumer) {
				_, stays := next.Resource(id)
				return !stays && !n.whole // only its release knows when the login is unused
			}
			left := busy[grant.Consumer] && !n.whole
			w.leavesGrants = w.leavesGrants || left
			return left
		})
		w.nodes[node] = &pushedNode{Hash: next.Hash, Whole: n.whole, Sections: splice.ChangedSections(last, next), Rest: rest, Retry: n.Retry}
	}
	return w, nil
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
