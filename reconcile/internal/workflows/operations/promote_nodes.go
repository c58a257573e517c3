package operations

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// promotionOptions leaves the permissions on the nodes to the calls that a promotion makes as its caller.
var promotionOptions = extension.Options{LongPoll: true, Filtered: true, Validate: extension.Valid(validateLabels)}

func validateLabels(in api.PromoteNodesIn) error {
	for _, label := range []string{in.From, in.To} {
		if key, value, _ := strings.Cut(label, "="); key == "" || value == "" {
			return fmt.Errorf("invalid label %q: expected LABEL=VALUE", label)
		}
	}
	return nil
}

func previewNodePromotion(ctx context.Context, c *extension.MethodContext, in api.PromoteNodesIn) (api.NodePromotion, error) {
	nodes, err := listComposedNodes(ctx, c.API.(delegator).As(c.Caller, ""), in.From, in.To)
	if err != nil {
		return api.NodePromotion{}, err
	}
	return planNodePromotion(nodes, in)
}

func prepareNodePromotion(
	ctx context.Context, c *extension.MethodContext, in api.PromoteNodesIn,
) (func(pgx.Tx) (api.NodePromotion, error), error) {
	plan, err := previewNodePromotion(ctx, c, in)
	if err != nil {
		return nil, err
	}
	if in.Hash != "" && in.Hash != plan.Hash {
		return nil, &api.Error{
			Code: api.CodeConflict, Message: in.Module + " or its nodes changed after the plan was shown; nothing was pinned",
			Remedy: "run the command again to see the current plan",
		}
	}
	return func(tx pgx.Tx) (api.NodePromotion, error) {
		client, _ := c.API.(delegator).Within(tx, c.Caller, false)
		for _, node := range slices.Sorted(maps.Keys(plan.To)) {
			if _, err := api.AssignmentAdd.Do(ctx, client, api.AssignIn{Module: in.Module, Node: node, At: plan.Digest}); err != nil {
				return api.NodePromotion{}, err
			}
		}
		return plan, nil
	}, nil
}

// listComposedNodes lists the nodes once those with one of the labels are composed. Until then, a node omits a module that was
// just assigned to it.
func listComposedNodes(ctx context.Context, client api.Caller, labels ...string) ([]api.Node, error) {
	list, err := api.NodeList.Do(ctx, client, api.None{})
	if err != nil {
		return nil, err
	}
	var labelled []string
	for _, node := range list.Nodes {
		if slices.ContainsFunc(labels, func(label string) bool { return hasLabel(node, label) }) {
			labelled = append(labelled, node.Name)
		}
	}
	if len(labelled) == 0 {
		return list.Nodes, nil
	}
	_, err = api.DeliveryPlan.Do(ctx, client, api.PlanIn{Nodes: labelled}) // waits for them, or names one that cannot be composed
	if api.HasCode(err, api.CodeForbidden) {                               // a role may assign without reading plans
		return list.Nodes, nil
	}
	if err != nil {
		return nil, err
	}
	list, err = api.NodeList.Do(ctx, client, api.None{})
	return list.Nodes, err
}

// hasLabel reports whether a node has the given LABEL=VALUE.
func hasLabel(node api.Node, label string) bool {
	key, value, _ := strings.Cut(label, "=")
	return node.Labels[key] == value
}

func planNodePromotion(nodes []api.Node, in api.PromoteNodesIn) (api.NodePromotion, error) {
	plan := api.NodePromotion{To: map[string]string{}}
	for _, node := range nodes {
		on := node.On(in.Module)
		if on == nil {
			continue
		}
		if hasLabel(node, in.From) {
			if err := checkSource(node, *on, plan); err != nil {
				return plan, err
			}
			plan.Digest = on.Running
			plan.From = append(plan.From, node.Name)
		}
		if hasLabel(node, in.To) {
			plan.To[node.Name] = on.Declared
		} else if on.Declared != on.Told {
			plan.Behind = append(plan.Behind, node.Name)
		}
	}
	switch {
	case len(plan.From) == 0:
		return plan, noLabelledNodeError(in.Module, in.From, "mesh node ls")
	case len(plan.To) == 0:
		return plan, noLabelledNodeError(in.Module, in.To, "mesh assign "+in.Module+" --node NODE")
	}
	plan.Hash = schema.Digest(fmt.Append(nil, plan.Digest, slices.Sorted(maps.Keys(plan.To))))
	return plan, nil
}

func noLabelledNodeError(module, label, remedy string) error {
	return &api.Error{
		Code: api.CodeNotFound, Message: "no node with label " + label + " has module " + module,
		Remedy: remedy + "\nmesh node label NODE " + label,
	}
}

// checkSource fails unless a module is healthy on a node, and has the version of the plan's other sources.
func checkSource(node api.Node, on api.NodeModule, plan api.NodePromotion) error {
	isUnknown := slices.Contains([]string{api.NodeSilent, api.NodeNeverHeard, api.NodePushed}, node.State)
	hasFailed := api.ApplyFailed(on.Outcome) || schema.ModuleOf(node.FailedResource) == on.Module
	isRunning := on.Running != "" && (on.State == api.NodeModuleRunning || on.State == api.NodeModuleBehind)
	switch {
	case isUnknown || hasFailed || !isRunning:
		return &api.Error{
			Code: api.CodeBlocked, Remedy: "mesh why " + on.Module + " " + node.Name,
			Message: fmt.Sprintf("%s is not healthy on %s: the node is %s, the module is %s", on.Module, node.Name, node.State, on.State),
		}
	case plan.Digest != "" && plan.Digest != on.Running:
		return &api.Error{
			Code: api.CodeBlocked, Remedy: hint.ReleaseBuild(on.Module) + "\nmesh node show " + node.Name,
			Message: fmt.Sprintf("node %s runs version %s of module %s, but node %s runs version %s",
				plan.From[0], api.Short(plan.Digest), on.Module, node.Name, api.Short(on.Running)),
		}
	}
	return nil
}
