package releases

import (
	"context"
	"reflect"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/nodehealth"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/network/routing"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
	"github.com/mesh-control/mesh/schema"
)

// nodesPerQuery limits how many declarations are signed at a time.
const nodesPerQuery = 50

// pass is one transaction's work on a release, or on all releases of a push.
type pass struct {
	*service
	tx                pgx.Tx
	now               time.Time
	cache             *nodeCache
	scanner           *scanner
	routes            routing.Observer
	facts             *plan.Mesh             // set while a push has releases to plan
	usedByJobs        map[plan.Provider]bool // read on demand; see [readProvidersOfJobs]
	unreachable, lost []string
	outdated          []string // the nodes of a push's releases that have ended
	unlocked          []string // the modules of the releases that have ended
}

func (s *service) newPass(ctx context.Context, tx pgx.Tx) (p *pass, err error) {
	p = &pass{service: s, tx: tx, now: s.ext.Clock.Now(), cache: newNodeCache()}
	p.scanner = newScanner(s.ext)
	if err := delivery.CatchUp(ctx, tx); err != nil {
		return nil, err
	}
	if p.unreachable, err = nodehealth.Unreachable(ctx, tx); err != nil {
		return nil, err
	}
	if len(p.unreachable) > 0 {
		p.lost, err = nodehealth.Lost(ctx, tx)
	}
	return p, err
}

func (p *pass) newRunner(r *release) *runner { return &runner{pass: p, release: r, stored: r.status()} }

// update calls change on a release unless it has finished, advances it as far as it can go, and stores the result. If the
// release belongs to a push, the whole push advances.
func (s *service) update(ctx context.Context, tx pgx.Tx, id int64, change func(*runner) error) (api.Release, error) {
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return api.Release{}, err
	}
	stored, err := load(ctx, tx, id)
	if err != nil {
		return api.Release{}, err
	}
	if stored.Done() {
		return stored.Release, nil
	}
	p, err := s.newPass(ctx, tx)
	if err != nil {
		return api.Release{}, err
	}
	r := p.newRunner(stored)
	if err := loadPush(ctx, r); err != nil {
		return api.Release{}, err
	}
	if err := change(r); err != nil {
		return api.Release{}, err
	}
	if r.push != nil {
		err = r.push.run(ctx)
	} else {
		err = r.runAlone(ctx)
	}
	if err != nil {
		return api.Release{}, err
	}
	return r.status(), nil
}

// runAlone advances and stores a release that belongs to no push.
func (r *runner) runAlone(ctx context.Context) error {
	for {
		if err := r.advance(ctx); err != nil {
			return err
		}
		out := newSendQueue(r)
		out.addStarted(r)
		if out.empty() {
			return r.store(ctx, r)
		}
		if err := out.send(ctx); err != nil {
			return err
		}
	}
}

// store ends the pass by saving the releases that have changed.
func (p *pass) store(ctx context.Context, runners ...*runner) error {
	if err := p.scanner.send(ctx, p.tx); err != nil {
		return err
	}
	var changed []*release
	for _, r := range runners {
		if !reflect.DeepEqual(r.stored, r.status()) { // every change of progress shows in a state or message
			changed = append(changed, r.release)
		}
	}
	if err := p.save(ctx, p.tx, changed...); err != nil {
		return err
	}
	if len(p.unlocked) == 0 {
		return nil
	}
	if err := wake(ctx, p.ext, p.tx, `locks && $1`, p.unlocked); err != nil {
		return err
	}
	// A module that is held back is composed from the last push. This comes last, because a composition also locks its node first.
	names, err := delivery.NodesWithBlockedModules(ctx, p.tx, distinct(p.outdated))
	if err != nil {
		return err
	}
	return p.ext.Work.EnqueueMany(ctx, p.tx, extension.ComposeKind, names)
}

// attempt runs fn in a savepoint. It returns an [api.Error] as a failure, because trying again would not help.
func (p *pass) attempt(ctx context.Context, fn func(pgx.Tx) error) (failure string, err error) {
	err = pgx.BeginFunc(ctx, p.tx, fn)
	if failure = refusal(err); failure != "" {
		return failure, nil
	}
	return "", err
}

// nodeCache reads each node once in a transaction, however many releases concern it.
type nodeCache struct {
	nodes map[string]parts.Node // zero for a node that has left the mesh
	// trouble holds what the nodes' reports show to be wrong; see [delivery.ReadTrouble]. It is never older than the entry in nodes.
	trouble map[string]schema.Report
}

func newNodeCache() *nodeCache {
	return &nodeCache{nodes: map[string]parts.Node{}, trouble: map[string]schema.Report{}}
}

// missingFrom returns the distinct names that have no entry in read.
func missingFrom[V any](read map[string]V, names []string) []string {
	return slices.DeleteFunc(distinct(names), func(name string) bool {
		_, found := read[name]
		return found
	})
}

func (c *nodeCache) load(ctx context.Context, q extension.Queryer, names []string) error {
	unread := missingFrom(c.nodes, names)
	found, err := delivery.ReadPushedBriefly(ctx, q, unread)
	if err != nil {
		return err
	}
	for _, node := range unread {
		c.put(node, found[node])
	}
	return nil
}

func (c *nodeCache) put(name string, node parts.Node) {
	c.nodes[name] = node
	delete(c.trouble, name)
}

func (c *nodeCache) get(ctx context.Context, q extension.Queryer, node string) (parts.Node, error) {
	if err := c.load(ctx, q, []string{node}); err != nil {
		return parts.Node{}, err
	}
	if !c.nodes[node].Exists() {
		return parts.Node{}, api.NoNode(node)
	}
	return c.nodes[node], nil
}

// loadTrouble fills in c.trouble for the named nodes. The same query serves those in c.nodes, whose steps may need it next.
func (c *nodeCache) loadTrouble(ctx context.Context, q extension.Queryer, names []string) error {
	unread := missingFrom(c.trouble, names)
	if len(unread) == 0 {
		return nil
	}
	unread = append(unread, missingFrom(c.trouble, sortedKeys(c.nodes))...)
	found, err := delivery.ReadTrouble(ctx, q, unread)
	if err != nil {
		return err
	}
	for _, node := range unread {
		c.trouble[node] = found[node]
	}
	return nil
}
