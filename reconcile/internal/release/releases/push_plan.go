package releases

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/effects"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
	"github.com/mesh-control/mesh/schema"
)

// planPush returns the changes that a push would make. It first waits until the nodes' wanted parts reflect any recent changes.
func (s *service) planPush(ctx context.Context, c *extension.MethodContext, in api.PlanIn) (api.PlanOut, error) {
	out := api.PlanOut{Nodes: []api.NodePlan{}}
	names, err := selectNodes(ctx, c.Store, in)
	if err != nil {
		return out, err
	}
	start := time.Now()
	if err := s.delivery.Await(ctx, c.Context, names); err != nil {
		return out, err
	}
	if out.Uncomposed, err = delivery.ListUncomposed(ctx, c.Store, names, time.Since(start)); err != nil {
		return out, err
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		return slices.ContainsFunc(out.Uncomposed, func(n api.UncomposedNode) bool { return n.Node == name })
	})
	chooser, candidates, err := newChooser(ctx, c.Store, selectionOf(c, names, in.Retry), in.Behind)
	if err != nil {
		return out, err
	}
	describer := nodePlanner{
		Chooser: chooser, q: c.Store, onlyBehind: in.Behind,
		skipsJobs:   in.Modules && in.Behind, // a caller who may plan the whole mesh sees each job among its module's steps
		connections: planConnections(c.Store),
	}
	plans, reviewed, err := describer.planNodes(ctx, candidates)
	if err != nil {
		return out, err
	}
	out.Nodes = append(out.Nodes, plans...)
	if len(out.Uncomposed) > 0 && (!in.Behind || !slices.ContainsFunc(out.Nodes, func(n api.NodePlan) bool { return n.Behind })) {
		return out, out.UncomposedError() // a client would otherwise report that nothing is behind
	}
	if err := secrets.WarnAboutOtherNodes(ctx, c.Store, out.Nodes); err != nil {
		return out, err
	}
	out.RolledBack, err = store.Value[[]string](ctx, c.Store, "list the modules that were rolled back",
		`SELECT array_agg(DISTINCT module ORDER BY module) FROM mesh.assignments WHERE rolled_back IS NOT NULL AND node = ANY($1)`, names)
	if err != nil {
		return out, err
	}
	out.Hash = hashPlan(out.Nodes)
	if in.Modules {
		out.Modules, err = s.previewReleases(ctx, c, api.PushIn{Retry: in.Retry, Whole: in.Whole, NoBackup: in.NoBackup}, reviewed)
	}
	return out, err
}

// planConnections returns how many queries a plan may run at a time without stalling the controller.
func planConnections(pool *store.Pool) int { return max(1, int(pool.Stat().MaxConns())/2) }

// selectNodes returns the sorted nodes of a request.
func selectNodes(ctx context.Context, q extension.Queryer, in api.PlanIn) ([]string, error) {
	if in.Behind == (len(in.Nodes) > 0) {
		return nil, &api.Error{
			Code: api.CodeInvalidInput, Message: "either name nodes or select all out-of-date nodes", Remedy: "mesh plan, or mesh plan NODE",
		}
	}
	known, err := inventory.NodeNames(ctx, q)
	if err != nil {
		return nil, err
	}
	names := in.Nodes
	if in.Behind {
		names = known
	}
	for _, name := range in.Nodes {
		if !slices.Contains(known, name) {
			return nil, api.NoNode(name)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names))), nil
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

// nodePlanner describes a chooser's choices.
type nodePlanner struct {
	*plan.Chooser
	q           extension.Queryer
	connections int  // that it may use at a time
	onlyBehind  bool // it omits the nodes that need no attention
	skipsJobs   bool
}

// planNodes returns the plans of those of the nodes that have been composed, and what a push of them would send.
func (p nodePlanner) planNodes(ctx context.Context, names []string) (plans []api.NodePlan, _ review, _ error) {
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return p.Nodes[name].WantedHash == "" })
	pins, err := delivery.ReadPins(ctx, p.q, names)
	if err != nil {
		return nil, review{}, err
	}
	describer := effects.New(p.q)
	choices := make([]plan.Choice, len(names))
	described := make([]*api.NodePlan, len(names))
	err = work.InParallel(p.connections, len(names), func(i int) (err error) {
		choices[i] = p.Choose(names[i])
		described[i], err = p.planNode(ctx, describer, choices[i])
		return err
	})
	if err != nil {
		return nil, review{}, err
	}
	reviewed := review{Chooser: p.Chooser}
	for i, n := range described {
		if n != nil {
			n.Pins = pins[n.Node]
			plans = append(plans, *n)
			reviewed.nodes = append(reviewed.nodes, p.Admit(choices[i], true))
		}
	}
	return plans, reviewed, nil
}

// planNode returns nil for a node that the plan omits.
func (p nodePlanner) planNode(ctx context.Context, describer *effects.Describer, choice plan.Choice) (*api.NodePlan, error) {
	last := choice.Last
	n := &api.NodePlan{
		Node: last.Node, Hash: p.Hash(choice), Suspended: last.Suspended, Rollout: p.RolloutOf(last.Node), RolledBack: choice.RolledBack,
		Blocked: slices.Concat(p.DescribeConflicts(last.Node), choice.Blocked),
	}
	isIdle := choice.Idle && len(choice.Reverted) == 0
	n.Behind = !isIdle && (choice.IsBehind() || len(choice.Reverted) > 0)
	isCurrent := p.onlyBehind && !n.Behind && last.WantedHash == last.Hash
	if (isIdle || isCurrent) && len(n.Blocked) == 0 {
		return nil, nil
	}
	if isIdle {
		return n, nil
	}
	described, err := describer.Describe(ctx, last, choice.Next)
	if err != nil {
		return nil, err
	}
	isHeld := func(module string) bool { return !p.Selection.Retry && slices.Contains(n.RolledBack, module) }
	n.Changes = slices.DeleteFunc(described.Changes, func(c api.Change) bool {
		return isHeld(schema.ModuleOf(c.Resource)) && parts.SameResource(last.Set, choice.Next, c.Resource)
	})
	n.Warnings = slices.DeleteFunc(described.Warnings, func(w api.PlanWarning) bool { return isHeld(w.Module) })
	for _, module := range choice.Reverted {
		n.Warnings = append(n.Warnings, api.PlanWarning{
			Module: module, Message: "an unfinished release is about to change " + module + " here, and this push then changes it back",
			Remedy: "to stop that release now: mesh cancel " + module,
		})
	}
	if doubt := p.PossibleMove(last); doubt != nil {
		n.Warnings = append(n.Warnings, *doubt)
	}
	if !p.skipsJobs {
		n.Warnings = append(n.Warnings, releaseJobWarnings(last.Set, choice.Next)...)
	}
	return n, nil
}

func releaseJobWarnings(before, after parts.Set) (warnings []api.PlanWarning) {
	for _, module := range after.Modules() {
		if !plan.HasReleaseJobs(after, module) || before.Version(module).Key() == after.Version(module).Key() {
			continue
		}
		for _, job := range plan.ReleaseJobs(after, module) {
			warnings = append(warnings, api.PlanWarning{
				Module: module, Message: "the release job " + job + " runs first, unless another node already has this version",
			})
		}
	}
	return warnings
}
