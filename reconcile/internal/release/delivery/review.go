package delivery

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/contract/parent"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
)

// Reviewed is a node's part of a push. It may be sent if its result's state is [api.NodePushed].
type Reviewed struct {
	Result  api.NodePush
	Last    CompactPushed
	Next    splice.Compact // the reviewed declaration, without the changes that are held back
	Changed []string       // the modules to add, update or remove
	Retry   []string       // the modules whose version has failed before
	Missed  []string       // the modules that would have changed, if the node has a conflict
}

// ReadReviewed checks that the nodes' composed declarations still have the hashes in plans. The result is sorted by node.
func (d *Delivery) ReadReviewed(ctx context.Context, q inventory.Queryer, plans map[string]string, retry bool) ([]Reviewed, error) {
	return d.reviewPlans(ctx, q, nil, plans, retry, false)
}

// ReadSelected is like [Delivery.ReadReviewed], for a push that is limited to a selection, unless that is nil.
func (d *Delivery) ReadSelected(ctx context.Context, q inventory.Queryer, selected *parent.Selection, plans map[string]string, retry bool) ([]Reviewed, error) {
	return d.reviewPlans(ctx, q, (*selection)(selected), plans, retry, false)
}

// reviewPlans decides what each node may be sent. If lock is set, it locks the nodes in name order.
func (d *Delivery) reviewPlans(ctx context.Context, q inventory.Queryer, selected *selection, plans map[string]string, retry, lock bool) ([]Reviewed, error) {
	scope, err := d.readScope(ctx, q, selected, slices.Sorted(maps.Keys(plans)), retry)
	if err != nil {
		return nil, err
	}
	return scope.reviewPlans(ctx, q, plans, retry, lock)
}

func (s pushScope) reviewPlans(ctx context.Context, q inventory.Queryer, plans map[string]string, retry, lock bool) ([]Reviewed, error) {
	names := slices.Sorted(maps.Keys(plans))
	var all []Reviewed
	var compactor splice.Compactor
	for nodes := range slices.Chunk(names, batchSize) {
		in, err := readPushInputs(ctx, q, nodes, s, lock)
		if err != nil {
			return nil, err
		}
		batch := make([]Reviewed, len(nodes))
		err = inParallel(len(nodes), func(i int) (err error) {
			batch[i], err = in.review(nodes[i], plans[nodes[i]], retry, &compactor)
			return err
		})
		if err != nil {
			return nil, err
		}
		all = append(all, batch...)
	}
	return all, nil
}

// pushInputs holds the stored state from which plans and pushes are computed.
type pushInputs struct {
	pushScope
	composed    map[string]*composedState
	last        map[string]Pushed
	rejections  Rejections
	incomplete  map[string]*api.Error
	busy        map[string]api.Blocked
	conflicts   moduledata.Conflicts
	leftVolumes map[string]map[string]api.Blocked // by node and module
	silent      []string                          // the nodes that have not reported since the mesh was restored; read only if it matters
}

func readPushInputs(ctx context.Context, q inventory.Queryer, nodes []string, scope pushScope, lock bool) (in pushInputs, err error) {
	in.pushScope = scope
	if in.composed, err = readComposedStates(ctx, q, nodes, lock); err != nil {
		return in, err
	}
	if in.last, err = ReadPushedBriefly(ctx, q, nodes); err != nil {
		return in, err
	}
	if in.incomplete, err = inventory.IncompleteData(ctx, q); err != nil {
		return in, err
	}
	if in.busy, err = readBusyModules(ctx, q, scope.unfinished, in.incomplete); err != nil {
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

func (in pushInputs) review(node, hash string, retry bool, compactor *splice.Compactor) (Reviewed, error) {
	desired, last := in.composed[node], in.last[node]
	if desired == nil {
		return Reviewed{Result: api.NodePush{Node: node, State: api.PushConflict, Message: "there is no plan for this node"}}, nil
	}
	c, err := in.choose(node, retry)
	if err != nil {
		return Reviewed{}, err
	}
	r := Reviewed{Result: api.NodePush{Node: node}}
	r.Result.State, r.Result.Message = in.admit(node, c.matches(hash, retry))
	if r.Result.State == api.PushConflict {
		r.Missed = splice.ChangedModules(last.State, desired.state())
	}
	if r.Result.State != api.NodePushed {
		return r, nil
	}
	r.Result.Blocked = in.selection.keepSelected(c.blocked)
	r.Last = last.Compact(compactor)
	r.Next = compactor.Compact(c.next)
	r.Changed = slices.Concat(splice.ChangedModules(last.State, c.next), in.unfinished.unwanted(last.State, c.next, r.Result.Blocked))
	if retry {
		r.Retry = c.rejectedModules()
	}
	return r, nil
}

// admit returns [api.NodePushed] if a node may be sent its plan, and otherwise the result of the push.
func (in pushInputs) admit(node string, matchesPlan bool) (state, message string) {
	last, conflicts := in.last[node], in.conflicts.On(node)
	switch {
	case !matchesPlan:
		return api.PushConflict, "the node's desired state changed after the plan was shown"
	case last.Suspended != "":
		return api.NodeSuspended, last.Suspended + "; mesh node resume " + node
	case len(conflicts) > 0:
		return api.PushConflict, conflicts[0].String() + "; " + conflicts[0].Remedy()
	case inventory.PredatesRestore(last.Report):
		return api.PushConflict, silentSinceRestore + "; push again when it has, or if it is lost, run mesh node forget " + node
	}
	if doubt := in.possibleMove(last); doubt != nil {
		return api.PushConflict, doubt.Message + "; " + doubt.Remedy
	}
	return api.NodePushed, ""
}

// hashPlan returns [api.PlanOut.Hash]. It leaves out messages, which can quote times.
func hashPlan(nodes []api.NodePlan) string {
	hash := sha256.New()
	for _, node := range nodes {
		fmt.Fprintln(hash, "node", node.Node, node.Hash, node.Suspended != "")
		for _, change := range node.Changes {
			fmt.Fprintln(hash, change.Action, change.Resource)
		}
		for _, blocked := range node.Blocked {
			fmt.Fprintln(hash, "held", blocked.Module)
		}
	}
	return fmt.Sprintf("%.16x", hash.Sum(nil))
}

// requireExactPlans locks the nodes' declarations, and returns an error unless each node can be sent its plan.
func (d *Delivery) requireExactPlans(ctx context.Context, c *extension.MethodContext, push api.PushIn) error {
	reviewed, err := d.reviewPlans(ctx, c.Tx, selectionOf(c), push.Plans, push.Retry, true)
	if err != nil {
		return err
	}
	for _, r := range reviewed {
		if r.Result.State != api.NodePushed {
			return &api.Error{Code: api.CodeBlocked, Message: "nothing was pushed: " + r.Result.Node + ": " + r.Result.Message, Remedy: "review mesh plan again"}
		}
	}
	return nil
}
