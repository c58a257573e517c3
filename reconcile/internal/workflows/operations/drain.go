package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/protection"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/removal"
	"github.com/mesh-control/mesh/schema"
)

// drainTask cordons a node, moves its replicas one module at a time, and then pushes it.
type drainTask struct {
	Request    api.NodeDrainIn `json:"request"`
	Moved      []string        `json:"moved,omitempty"`      // the modules whose release has started
	Generation int64           `json:"generation,omitempty"` // of the push
	HeldBack   []api.Blocked   `json:"heldBack,omitempty"`   // by the push
}

// startDrain joins the node's unfinished drain, if that covers the request.
func (s *service) startDrain(ctx context.Context, c *extension.MethodContext, in api.NodeDrainIn) (api.Operation, error) {
	if err := inventory.LockAssignments(ctx, c.Tx); err != nil {
		return api.Operation{}, err
	}
	if err := inventory.RequireNode(ctx, c.Tx, in.Node); err != nil {
		return api.Operation{}, err
	}
	running, err := query(ctx, c.Tx, `finished_at IS NULL AND node = $1 AND status->>'kind' = $2`, in.Node, api.KindDrain)
	if err != nil {
		return api.Operation{}, err
	}
	if len(running) > 0 {
		return joinDrain(running[0], in)
	}
	op, err := s.start(ctx, c, api.Operation{Kind: api.KindDrain, Node: in.Node, Step: api.DrainCordon}, &drainTask{Request: in})
	if err != nil {
		return api.Operation{}, err
	}
	return op.Operation, nil
}

func joinDrain(op *operation, in api.NodeDrainIn) (api.Operation, error) {
	for _, module := range in.Modules {
		if !slices.Contains(op.task.(*drainTask).Request.Modules, module) {
			return api.Operation{}, &api.Error{
				Code: api.CodeConflict, Message: op.Name() + " is in progress, and does not include " + module,
				Remedy: "wait for it, or run mesh node drain " + in.Node + " --cancel",
			}
		}
	}
	return op.Operation, nil
}

func (t *drainTask) advance(ctx context.Context, r *runner) error {
	if r.Step == api.DrainCordon {
		if err := t.cordon(ctx, r); err != nil {
			return err
		}
	}
	if err := checkStillCordoned(ctx, r.Store, r.operation); err != nil {
		return err
	}
	if r.Step == api.DrainMove {
		if err := t.moveReplicas(ctx, r); err != nil {
			return err
		}
	}
	if err := t.push(ctx, r); err != nil {
		return err
	}
	if err := checkPushWasCurrent(ctx, r); err != nil {
		return err
	}
	return checkNoneStays(*r.Drain)
}

func (t *drainTask) cordon(ctx context.Context, r *runner) error {
	r.Applying = true
	if err := r.saveProgress(ctx); err != nil {
		return err
	}
	plan, err := api.NodeDrain.Do(ctx, r.once("drain"), t.Request)
	if err != nil {
		return err
	}
	r.Drain = &plan
	return r.enter(ctx, api.DrainMove)
}

func checkStillCordoned(ctx context.Context, q extension.Queryer, op *operation) error {
	cordoned, err := inventory.Cordoned(ctx, q)
	if err != nil {
		return err
	}
	if !slices.Contains(cordoned, op.Node) {
		return &api.Error{Code: api.CodeConflict, Reason: api.ReasonOverruled, Message: op.Name() + " has stopped, because the node was uncordoned or forgotten"}
	}
	return nil
}

// moveReplicas releases each scheduled module that still runs on the node. A release prepares the providers and starts the
// replacement before it removes the old replica.
//
// It goes by what the node runs rather than by the plan, so that a new drain resumes a failed one.
func (t *drainTask) moveReplicas(ctx context.Context, r *runner) error {
	if err := r.awaitRelease(ctx); err != nil && !api.HasCode(err, api.CodeNotFound) { // the module may have been removed since
		return err
	}
	shown, err := api.NodeShow.Do(ctx, r.asRequester(), api.NodeRef{Node: r.Node})
	if err != nil {
		return err
	}
	for _, on := range shown.Node.Modules {
		if on.Told == "" || slices.Contains(t.Moved, on.Module) {
			continue
		}
		list, err := api.ReservationList.Do(ctx, r.asRequester(), api.ReservationListIn{Module: on.Module})
		if err != nil {
			return err
		}
		if nodes := r.Drain.Evacuation(on.Module, list.Reservations); nodes != nil {
			t.Moved = append(t.Moved, on.Module)
			in := api.ReleaseIn{Module: on.Module, Kind: api.ReleaseScale, Nodes: nodes, Retry: true, Reason: "drain " + r.Node}
			return cmp.Or(r.startRelease(ctx, in, nil), errWaiting)
		}
	}
	return r.enter(ctx, api.DrainPush)
}

// push returns nil once the node has applied its declaration.
func (t *drainTask) push(ctx context.Context, r *runner) error {
	if r.Push == nil {
		if err := t.sendPush(ctx, r); err != nil {
			return err
		}
	}
	if t.Generation > 0 {
		now, err := api.DeliveryWatch.Do(ctx, r.asRequester(), api.DeliveryWatchIn{Generations: map[string]int64{r.Node: t.Generation}, NoWait: true})
		if err != nil {
			return err
		}
		if len(now.Nodes) == 0 {
			return api.NoNode(r.Node)
		}
		if !now.Done {
			return r.wait("waiting for " + r.Node + " to apply its declaration")
		}
		r.Push = &now.Nodes[0]
	}
	switch {
	case r.Push.State != api.NodeApplied:
		cause := cmp.Or(r.Push.Message, api.Messages(r.Push.Blocked))
		return &api.Error{Code: api.CodeBlocked, Message: strings.TrimSuffix("the push to "+r.Node+" ended as "+r.Push.State+": "+cause, ": ")}
	case len(t.HeldBack) > 0:
		return &api.Error{
			Code: api.CodeBlocked, Message: "the push held back " + t.HeldBack[0].Module + ": " + api.Messages(t.HeldBack), Remedy: t.HeldBack[0].Remedy,
		}
	}
	return nil
}

func (t *drainTask) sendPush(ctx context.Context, r *runner) error {
	plan, err := api.DeliveryPlan.Do(ctx, r.asRequester(), api.PlanIn{Nodes: []string{r.Node}})
	if busy, ok := errors.AsType[*api.Error](err); ok && busy.Reason == api.ReasonComposing {
		return r.wait("waiting for the declaration of " + r.Node)
	}
	if err != nil {
		return err
	}
	if len(plan.Nodes) == 0 {
		return api.NoNode(r.Node)
	}
	if err := checkOpensNoRoute(ctx, r.Store, r.Node); err != nil {
		return err
	}
	pushed, err := api.DeliveryPush.Do(ctx, r.asRequester(), api.PushIn{Plans: map[string]string{r.Node: plan.Nodes[0].Hash}, Whole: true})
	if err != nil {
		return err
	}
	r.Push, t.Generation, t.HeldBack = &pushed.Nodes[0], pushed.Nodes[0].Generation, plan.Nodes[0].Blocked
	return nil
}

// checkOpensNoRoute refuses a push that would loosen the protection of a module that stays, because nobody has seen its plan.
func checkOpensNoRoute(ctx context.Context, q extension.Queryer, node string) error {
	last, err := delivery.ReadPushed(ctx, q, node)
	if err != nil {
		return err
	}
	if found := protection.Loosenings(last.Resources(), last.Wanted.Resources()); len(found) > 0 {
		return &api.Error{
			Code: api.CodeBlocked, Message: "a push to " + node + " would release a pending change: " + found[0].Message,
			Remedy: "mesh deploy " + found[0].Module + " --keep-build shows its plan",
		}
	}
	return nil
}

// checkPushWasCurrent repeats the push if it still had a drained module, which the scheduler can unassign after the plan.
func checkPushWasCurrent(ctx context.Context, r *runner) error {
	assigned, err := inventory.AssignmentsOf(ctx, r.Store, r.Node)
	if err != nil {
		return err
	}
	for _, module := range r.Drain.Off() {
		nodes, err := removal.DeployedNodes(ctx, r.Store, module)
		if err != nil {
			return err
		}
		if slices.Contains(nodes, r.Node) && !slices.ContainsFunc(assigned, func(a api.Assignment) bool { return a.Module == module }) {
			r.Push = nil
			return r.wait("waiting for a declaration without " + module)
		}
	}
	return nil
}

// hostModule supplies a node's mesh-host.
const hostModule = "host"

// checkNoneStays reports the modules that a drain cannot remove. The ingress and the host are meant to stay.
func checkNoneStays(plan api.DrainPlan) error {
	var reasons []string
	for _, m := range plan.Modules {
		if m.Stays != "" && m.Module != schema.IngressModule && m.Module != hostModule {
			reasons = append(reasons, m.Module+" stays: "+m.Stays)
		}
	}
	subject := fmt.Sprintf("%d modules", len(reasons))
	switch len(reasons) {
	case 0:
		return nil
	case 1:
		subject = "1 module"
	}
	return &api.Error{
		Code: api.CodeBlocked, Reason: api.ReasonPartlyDone, Message: subject + " could not be removed from " + plan.Node, Remedy: strings.Join(reasons, "\n"),
	}
}

func (t *drainTask) cleanUp(_ context.Context, _ *extension.Context, _ pgx.Tx, op *operation) error {
	stopped := op.State == api.OperationFailed || op.State == api.OperationCancelled
	if stopped && op.Drain != nil && op.Error.Reason != api.ReasonPartlyDone {
		op.markPartlyDone(fmt.Sprintf("%s is cordoned, but not drained yet; mesh node drain %[1]s resumes", op.Node))
	}
	return nil
}
