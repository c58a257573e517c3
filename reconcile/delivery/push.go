package delivery

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/splice"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/reconcile/secrets"
	"github.com/mesh-control/mesh/reconcile/work"
)

// composeTimeout limits how long [Delivery.Await] waits for declarations to be recomputed.
const composeTimeout = 10 * time.Second

// batchSize is the number of nodes whose declarations a plan or a push decodes at a time.
const batchSize = 50

// planPush returns the changes that a push would make. It first waits until the nodes' declarations reflect
// any recent configuration changes.
func (d *Delivery) planPush(ctx context.Context, c *extension.Context, in api.PlanIn) (api.PlanOut, error) {
	out := api.PlanOut{Nodes: []api.NodePlan{}}
	if in.Behind == (len(in.Nodes) > 0) {
		return out, &api.Error{Code: api.CodeInvalidInput, Message: "either name nodes or select all out-of-date nodes", Remedy: "mesh plan, or mesh plan NODE"}
	}
	known, err := inventory.NodeNames(ctx, c.Store)
	if err != nil {
		return out, err
	}
	names := slices.Clone(in.Nodes)
	if in.Behind {
		names = known
	}
	for _, name := range names {
		if !in.Behind && !slices.Contains(known, name) {
			return out, api.NoNode(name)
		}
	}
	slices.Sort(names)
	names = slices.Compact(names)
	if err := d.Await(ctx, c, names); err != nil {
		return out, err
	}
	planner := &pushPlanner{q: c.Store, retry: in.Retry}
	batches := slices.Collect(slices.Chunk(names, batchSize))
	plans := make([][]api.NodePlan, len(batches))
	// Use at most half of the database connections, so that a large plan does not stall the controller.
	err = inParallelUpTo(max(1, int(c.Store.Stat().MaxConns())/2), len(batches), func(i int) (err error) {
		plans[i], err = planner.planBatch(ctx, batches[i], in.Behind)
		return err
	})
	if err != nil {
		return out, err
	}
	out.Nodes = append(out.Nodes, slices.Concat(plans...)...)
	return out, secrets.WarnAboutOtherNodes(ctx, c.Store, out.Nodes)
}

// Await waits until the named nodes' declarations have been recomputed, so that callers see their own recent
// changes. A nil list means all nodes. After 10 seconds, Await stops waiting and returns nil.
func (d *Delivery) Await(ctx context.Context, c *extension.Context, names []string) error {
	deadline := time.Now().Add(composeTimeout)
	for {
		var idle <-chan struct{}
		if queue, ok := c.Work.(*work.Queue); ok {
			idle = queue.NextIdle()
		}
		busy, err := hasPendingComposition(ctx, c.Store, names)
		if err != nil || !busy || time.Now().After(deadline) {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-idle:
		case <-time.After(50 * time.Millisecond): // another controller may do the work
		}
	}
}

// pushPlans pushes to the nodes in in.Plans. It skips any node whose declaration has changed since its plan
// was computed, and continues with the others.
func (d *Delivery) pushPlans(ctx context.Context, c *extension.MethodContext, in api.PushIn) (api.PushOut, error) {
	out := api.PushOut{Nodes: []api.NodePush{}}
	if len(in.Plans) == 0 {
		return out, &api.Error{Code: api.CodeInvalidInput, Message: "no plan was given", Remedy: "mesh push --behind, or mesh push NODE"}
	}
	if err := inventory.LockAssignments(ctx, c.Tx); err != nil { // releases take this lock too
		return out, err
	}
	all, err := d.preparePushes(ctx, c.Tx, in.Plans, in.Retry)
	if err != nil {
		return out, err
	}
	allowed := allowedPushes(all)
	release, err := deferPush(ctx, c, allowed, in.Retry)
	switch {
	case err != nil:
	case release == 0:
		err = d.pushNow(ctx, c, allowed)
	default:
		err = reserveGenerations(ctx, c.Tx, allowed, release)
	}
	if err != nil {
		return out, err
	}
	for _, p := range all {
		out.Nodes = append(out.Nodes, p.result)
	}
	return out, nil
}

// nodePush is a checked push to a locked node. It may be sent if its result's state is [api.NodePushed].
type nodePush struct {
	result api.NodePush
	last   Pushed
	next   splice.State
	retry  []string
	record *pushRecord // next, encoded; last and next are only outlines once this is set
}

// preparePushes locks the nodes in plans in name order, checks that their composed declarations still have the given
// hashes, and signs them. It sends nothing. The result is sorted by node.
func (d *Delivery) preparePushes(ctx context.Context, tx pgx.Tx, plans map[string]string, retry bool) ([]*nodePush, error) {
	all := make([]*nodePush, 0, len(plans))
	signing := newWorkers(1) // a batch is signed while the next one is read
	for nodes := range slices.Chunk(slices.Sorted(maps.Keys(plans)), batchSize) {
		checked, err := checkPushes(ctx, tx, nodes, plans, retry)
		allowed := allowedPushes(checked)
		var progress []nodeProgress
		if err == nil {
			progress, err = readProgress(ctx, tx, lastPushes(allowed), 0)
		}
		if err != nil {
			return nil, errors.Join(err, signing.wait())
		}
		all = append(all, checked...)
		signing.start(func() error {
			return inParallel(len(allowed), func(i int) error { return d.signAndOutline(allowed[i], progress[i]) })
		})
	}
	if err := signing.wait(); err != nil {
		return nil, err
	}
	var retried []string
	for _, p := range all {
		retried = append(retried, p.retry...)
	}
	if len(retried) == 0 {
		return all, nil
	}
	return all, ForgetRejections(ctx, tx, retried...)
}

// checkPushes locks the nodes, and decides what each may be sent.
func checkPushes(ctx context.Context, tx pgx.Tx, nodes []string, plans map[string]string, retry bool) ([]*nodePush, error) {
	in, err := readPushInputs(ctx, tx, nodes, true)
	if err != nil {
		return nil, err
	}
	all := make([]*nodePush, len(nodes))
	err = inParallel(len(nodes), func(i int) (err error) {
		all[i], err = in.checkPush(nodes[i], plans[nodes[i]], retry)
		return err
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}

func allowedPushes(all []*nodePush) []*nodePush {
	return slices.DeleteFunc(slices.Clone(all), func(p *nodePush) bool { return p.result.State != api.NodePushed })
}

func lastPushes(pushes []*nodePush) []Pushed {
	last := make([]Pushed, len(pushes))
	for i, p := range pushes {
		last[i] = p.last
	}
	return last
}

// signAndOutline sets p.record, and drops most of the decoded states, which are ten times as large.
func (d *Delivery) signAndOutline(p *nodePush, progress nodeProgress) (err error) {
	p.record, err = d.signIfNeeded(outgoing{last: p.last, next: p.next, retry: p.retry, whole: true}, progress)
	p.last.State, p.next = splice.Outlines(p.last.State, p.next)
	return err
}

// pushInputs holds the stored state from which plans and pushes are computed.
type pushInputs struct {
	composed    map[string]*composedState
	last        map[string]Pushed
	rejections  Rejections
	busy        map[string]api.Blocked
	conflicts   moduledata.Conflicts
	leftVolumes map[string]map[string]api.Blocked // by node and module
	silent      []string                          // the nodes that have not reported since the mesh was restored; read only if it matters
}

func readPushInputs(ctx context.Context, q inventory.Queryer, nodes []string, lock bool) (in pushInputs, err error) {
	if in.composed, err = readComposedStates(ctx, q, nodes, lock); err != nil {
		return in, err
	}
	if in.last, err = readPushed(ctx, q, nodes, briefReportSQL); err != nil {
		return in, err
	}
	if in.busy, err = readBusyModules(ctx, q); err != nil {
		return in, err
	}
	if in.leftVolumes, err = in.findLeftVolumes(ctx, q); err != nil {
		return in, err
	}
	if in.conflicts, err = moduledata.ReadConflicts(ctx, q); err != nil {
		return in, err
	}
	if slices.ContainsFunc(nodes, func(node string) bool { return in.last[node].aheadOfBackup() }) {
		if in.silent, err = inventory.SilentSinceRestore(ctx, q); err != nil {
			return in, err
		}
	}
	in.rejections, err = ReadRejections(ctx, q)
	return in, err
}

func (in pushInputs) checkPush(node, hash string, retry bool) (*nodePush, error) {
	refuse := func(state, message string) (*nodePush, error) {
		return &nodePush{result: api.NodePush{Node: node, State: state, Message: message}}, nil
	}
	current, last, conflicts := in.composed[node], in.last[node], in.conflicts.On(node)
	switch {
	case current == nil:
		return refuse(api.PushConflict, "there is no plan for this node")
	case current.declaration.Hash != hash:
		return refuse(api.PushConflict, "the node's desired state changed after the plan was shown")
	case last.Suspended != "":
		return refuse(api.NodeSuspended, last.Suspended+"; mesh node resume "+node)
	case len(conflicts) > 0:
		return refuse(api.PushConflict, conflicts[0].String()+"; "+conflicts[0].Remedy())
	case inventory.PredatesRestore(last.Report):
		return refuse(api.PushConflict, silentSinceRestore+"; push again when it has, or if it is lost, run mesh node forget "+node)
	}
	if doubt := in.possibleMove(last); doubt != nil {
		return refuse(api.PushConflict, doubt.Message+"; "+doubt.Remedy)
	}
	p := &nodePush{result: api.NodePush{Node: node, State: api.NodePushed, Blocked: current.blocked}, last: last, next: current.state()}
	for _, blocked := range current.blocked {
		if p.next.Has(blocked.Module) && len(last.Assignments) > 0 { // it keeps running with its old settings
			p.next = p.next.WithAssignment(last.State, blocked.Module)
		}
	}
	next, busy, err := withoutBusyModules(in.heldOn(node), last.State, p.next)
	if err != nil {
		return nil, err
	}
	p.next, p.result.Blocked = next, append(p.result.Blocked, busy...)
	allowed, held, err := in.rejections.HoldBack(last, p.next)
	if err != nil || !retry {
		p.next, p.result.Blocked = allowed, append(p.result.Blocked, held...)
		return p, err
	}
	for _, blocked := range held {
		p.retry = append(p.retry, blocked.Module)
	}
	return p, nil
}

// pushNow sends the pushes, and adds their generations to their results.
func (d *Delivery) pushNow(ctx context.Context, c *extension.MethodContext, pushes []*nodePush) error {
	records := make([]*pushRecord, len(pushes))
	for i, p := range pushes {
		records[i], p.result.Generation, p.result.Again = p.record, p.record.generation, p.record.again
	}
	return storeAndDeliver(ctx, c.Context, c.Tx, Update{By: c.Caller.Name}, records...)
}
