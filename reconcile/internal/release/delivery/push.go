package delivery

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
)

// batchSize is the number of nodes whose declarations a plan or a push decodes at a time.
const batchSize = 50

// planPush returns the changes that a push would make. It first waits until the nodes' declarations reflect
// any recent configuration changes.
func (d *Delivery) planPush(ctx context.Context, c *extension.MethodContext, in api.PlanIn) (api.PlanOut, error) {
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
	start := time.Now()
	if err := d.Await(ctx, c.Context, names); err != nil {
		return out, err
	}
	if out.Uncomposed, err = listUncomposed(ctx, c.Store, names, time.Since(start)); err != nil {
		return out, err
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		return slices.ContainsFunc(out.Uncomposed, func(n api.UncomposedNode) bool { return n.Node == name })
	})
	scope, err := d.readScope(ctx, c.Store, selectionOf(c), names, in.Retry)
	if err != nil {
		return out, err
	}
	// A caller who may plan the whole mesh sees each job among its module's steps.
	planner := &pushPlanner{q: c.Store, scope: scope, retry: in.Retry, skipsJobs: in.Modules && in.Behind, reviews: in.Modules && d.releaser != nil}
	// Use at most half of the database connections, so that a large plan does not stall the controller.
	planned, err := planner.plan(ctx, names, in.Behind, max(1, int(c.Store.Stat().MaxConns())/2))
	if err != nil {
		return out, err
	}
	var reviewed []Reviewed
	for _, node := range planned {
		out.Nodes = append(out.Nodes, node.plan)
		if node.reviewed != nil {
			reviewed = append(reviewed, *node.reviewed)
		}
	}
	if len(out.Uncomposed) > 0 && (!in.Behind || !slices.ContainsFunc(out.Nodes, func(n api.NodePlan) bool { return n.Behind })) {
		return out, out.UncomposedError() // a client would otherwise report that nothing is behind
	}
	if err := secrets.WarnAboutOtherNodes(ctx, c.Store, out.Nodes); err != nil {
		return out, err
	}
	err = c.Store.QueryRow(ctx, `SELECT array_agg(DISTINCT module ORDER BY module) FROM mesh.assignments WHERE rolled_back IS NOT NULL AND node = ANY($1)`,
		names).Scan(&out.RolledBack)
	if err != nil {
		return out, fmt.Errorf("list the modules that were rolled back: %w", err)
	}
	out.Hash = hashPlan(out.Nodes)
	if !planner.reviews {
		return out, nil
	}
	out.Modules, err = d.releaser.PlanModules(ctx, c, api.PushIn{Retry: in.Retry, Whole: in.Whole, NoBackup: in.NoBackup}, reviewed)
	return out, err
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
	if in.Exact {
		if err := d.requireExactPlans(ctx, c, in); err != nil {
			return out, err
		}
	}
	var err error
	if d.releaser == nil {
		out.Nodes, err = d.PushAtOnce(ctx, c, in.Plans, in.Retry)
	} else {
		out.Nodes, err = d.releaser.StartPush(ctx, c, in)
	}
	if err != nil {
		return out, err
	}
	if selected := c.Parent.Selection; selected != nil {
		if err := selected.OnPush(c.Tx, out.Nodes); err != nil {
			return out, err
		}
	}
	return out, publishHeldBack(ctx, c, out.Nodes)
}

// PushAtOnce locks the nodes in name order, and sends each its whole reviewed declaration, without releases.
func (d *Delivery) PushAtOnce(ctx context.Context, c *extension.MethodContext, plans map[string]string, retry bool) ([]api.NodePush, error) {
	reviewed, err := d.reviewPlans(ctx, c.Tx, selectionOf(c), plans, retry, true)
	if err != nil {
		return nil, err
	}
	return d.sendReviewed(ctx, c, reviewed)
}

func (d *Delivery) sendReviewed(ctx context.Context, c *extension.MethodContext, reviewed []Reviewed) ([]api.NodePush, error) {
	var results []api.NodePush
	var retried []string
	for batch := range slices.Chunk(reviewed, batchSize) {
		var allowed []outgoing
		for _, r := range batch {
			if r.Result.State == api.NodePushed {
				allowed = append(allowed, outgoing{last: r.Last.Expand(), next: r.Next.Expand(), retry: r.Retry, whole: true})
				retried = append(retried, r.Retry...)
			}
		}
		sent, err := d.signAndDeliver(ctx, c.Context, c.Tx, Update{By: c.Caller.Name}, allowed)
		if err != nil {
			return nil, err
		}
		for _, r := range batch {
			if now, wasSent := sent[r.Result.Node]; wasSent {
				r.Result.Generation = now.Generation
				r.Result.Again = now.Generation == r.Last.State.Outline.Generation && now.Epoch == r.Last.State.Outline.Epoch
			}
			results = append(results, r.Result)
		}
	}
	return results, ForgetRejections(ctx, c.Tx, retried...)
}
