package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/schema"
)

// Hash returns [api.NodePlan.Hash]. It covers the modules that are held back, so that a push cannot release one that its plan did not.
func (c *Chooser) Hash(choice Choice) string { return c.hash(choice, c.Selection.Retry) }

func (c *Chooser) hash(choice Choice, retry bool) string {
	hash := choice.Last.WantedHash
	held := slices.Clone(choice.postponed)
	if c.Selection.Modules != nil {
		hash = c.hashSelected(choice)
		held = nil
	}
	if !retry {
		held = append(held, choice.RolledBack...)
	}
	if len(held) == 0 {
		return hash
	}
	slices.Sort(held)
	return schema.Digest([]byte(hash + " without " + strings.Join(held, " ")))
}

// hashSelected covers only what the selection sends, so that the release of another module does not outdate the plan.
func (c *Chooser) hashSelected(choice Choice) string {
	isSent := func(module string) bool { return c.Selection.Modules[module] || c.isNewDependency(choice.Last, module) }
	modules := slices.DeleteFunc(choice.Next.Modules(), func(module string) bool { return !isSent(module) })
	others := choice.Next.Only(nil, func(g schema.GrantID) bool { return isSent(g.Consumer) })
	for _, module := range modules {
		others = others.WithData(choice.Next, module)
	}
	if c.Selection.Sections {
		others = others.WithSections(choice.Next)
	}
	return schema.Digest([]byte(hashModules(choice.Next, modules) + others.Digest()))
}

// modulesHashPrefix marks a result of [Choice.ModulesHash].
const modulesHashPrefix = "modules:"

func hashModules(s parts.Set, modules []string) string {
	var text strings.Builder
	for _, module := range modules {
		text.WriteString(module + s.Content(module))
	}
	return modulesHashPrefix + schema.Digest([]byte(text.String()))
}

// ModulesHash can replace the plan's hash for a later wave. It covers only the node's replicas, because an earlier wave changes the
// grants of their providers.
func (c Choice) ModulesHash() string { return hashModules(c.Next, c.Next.Modules()) }

// matches reports whether choice is the plan with the given hash. It may hold more back than a plan that held nothing, and a retry may
// follow a plan without one.
func (c *Chooser) matches(choice Choice, hash string) bool {
	if strings.HasPrefix(hash, modulesHashPrefix) {
		return hash == choice.ModulesHash()
	}
	unheld := choice
	unheld.postponed = nil
	return c.Selection.Unreviewed || hash == c.hash(unheld, true) || hash == c.Hash(choice) || hash == c.hash(choice, false)
}

// Reviewed is a node's part of a push. It may be sent if its result's state is [api.NodePushed].
type Reviewed struct {
	Choice
	Result  api.NodePush
	Changed []string // the modules to add, update or remove
	Retry   []string // the modules whose version has failed before
	Missed  []string // the modules that would have changed, if the node has a conflict
}

// Review decides whether a node is sent the plan with the given hash.
func (c *Chooser) Review(node, hash string) Reviewed {
	if c.Nodes[node].WantedHash == "" {
		return Reviewed{Result: api.NodePush{Node: node, State: api.PushConflict, Message: "there is no plan for this node"}}
	}
	choice := c.Choose(node)
	return c.Admit(choice, c.matches(choice, hash))
}

// Admit is like [Chooser.Review], for a caller that knows whether the choice matches its plan.
func (c *Chooser) Admit(choice Choice, matchesPlan bool) Reviewed {
	last := choice.Last
	r := Reviewed{Choice: choice, Result: api.NodePush{Node: last.Node}}
	r.Result.State, r.Result.Message = c.findObstacle(last, matchesPlan)
	if r.Result.State == api.PushConflict {
		isLeftOut := func(module string) bool { return !c.Selection.selects(module) }
		r.Missed = slices.DeleteFunc(parts.ChangedModules(last.Set, last.Wanted), isLeftOut)
	}
	if r.Result.State != api.NodePushed {
		return r
	}
	r.Result.Blocked = choice.Blocked
	r.Changed = slices.Concat(parts.ChangedModules(last.Set, choice.Next), choice.Reverted)
	if c.Selection.Retry {
		r.Retry = choice.RolledBack
	}
	return r
}

// SilentSinceRestore explains why a node is not pushed.
const SilentSinceRestore = "the node has not reported since the mesh was recovered, and may have newer data"

// findObstacle returns [api.NodePushed] if a node may be sent its plan, and otherwise the result of the push.
func (c *Chooser) findObstacle(last parts.Node, matchesPlan bool) (state, message string) {
	conflicts := c.Conflicts.On(last.Node)
	switch rollout := c.RolloutOf(last.Node); {
	case !matchesPlan:
		return api.PushConflict, "the node's desired state changed after the plan was shown"
	case last.Suspended != "":
		return api.NodeSuspended, last.Suspended + "; mesh node resume " + last.Node
	case rollout != "":
		return api.PushConflict, "it is part of unfinished rollout " + rollout + "; mesh rollout cancel " + rollout + ", or wait for it"
	case len(conflicts) > 0:
		return api.PushConflict, conflicts[0].String() + "; " + conflicts[0].Remedy()
	case inventory.PredatesRestore(last.Report):
		return api.PushConflict, SilentSinceRestore + "; push again when it has, or if it is lost, run mesh node forget " + last.Node
	}
	if doubt := c.PossibleMove(last); doubt != nil {
		return api.PushConflict, doubt.Message + "; " + doubt.Remedy
	}
	return api.NodePushed, ""
}

// RolloutOf returns the unfinished rollout that keeps the push off a node, or "". The push would send the node its changes unchecked.
func (c *Chooser) RolloutOf(node string) string {
	if c.Selection.RollsBack || c.Selection.IsRollout {
		return ""
	}
	return c.Rollouts[node]
}

// DescribeConflicts returns the reasons why a node is not pushed until an operator has chosen a copy of some data. The whole
// node waits, because the controller does not have the declaration that it runs.
func (c *Chooser) DescribeConflicts(node string) (blocked []api.Blocked) {
	for _, conflict := range c.Conflicts.On(node) {
		module := conflict.Running.Module
		blocked = append(blocked, api.Blocked{Module: module, Reason: dataAhead, Message: conflict.String(), Remedy: conflict.Remedy()})
	}
	return c.Selection.KeepSelected(blocked)
}

// PossibleMove returns why a node must not be pushed yet, if some of its data may be on a node that has not reported.
func (c *Chooser) PossibleMove(last parts.Node) *api.PlanWarning {
	module := moduleThatLeft(last)
	if module == "" || len(c.Silent) == 0 {
		return nil
	}
	return &api.PlanWarning{
		Message: fmt.Sprintf("%s may have moved from here to %s, which has not reported since the mesh was recovered", module, c.Silent[0]),
		Remedy:  "push again when it has, or if it is lost, run mesh node forget " + c.Silent[0],
	}
}

// moduleThatLeft names a module or a database that a node has lost since the backup of the mesh, or "".
func moduleThatLeft(p parts.Node) string {
	if !p.IsAheadOfBackup() {
		return ""
	}
	reported := map[string]bool{}
	for _, status := range p.Report.Resources {
		reported[describeOwner(status.ID)] = true
	}
	for _, resource := range p.Resources() {
		if module := describeOwner(resource.ID); !reported[module] && resource.Type != schema.TypeJob {
			return module
		}
	}
	return ""
}

func describeOwner(resourceID string) string {
	if grant, isGrant := schema.ParseGrantID(resourceID); isGrant {
		return "the database of " + grant.Consumer
	}
	return schema.ModuleOf(resourceID)
}
