package keychange

import (
	"cmp"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/schema"
)

// nodePlan is what one pass sends to a node.
type nodePlan struct {
	node     string
	next     parts.Set
	changes  bool
	modules  []string // those that get their new credentials
	skipped  []string // unassigned or held back, so that only a push can change them
	obstacle string   // see [nodeUpdate.Obstacle]
}

func (p *pass) plan(node string) nodePlan {
	last, draft := p.nodes[node].pushed, p.drafts[node]
	plan := nodePlan{node: node, next: last.Set}
	if update := p.updates[node]; update != nil {
		plan.next = plan.next.WithAddresses(draft.Set)
		p.planModules(&plan, update)
	}
	plan.next = plan.next.WithGrants(draft.Set, p.changedGrants(node))
	plan.changes = len(parts.Changed(last.Set, plan.next)) > 0 || !parts.SameAddresses(last.Set, plan.next)
	return plan
}

func (p *pass) planModules(plan *nodePlan, update *nodeUpdate) {
	last, draft := p.nodes[plan.node].pushed, p.drafts[plan.node]
	proceeds := len(update.Sent) > 0
	for _, module := range update.Unsent {
		ready, obstacle := p.checkProviders(plan.node, module)
		switch {
		case slices.Contains(p.busy, module):
			plan.obstacle = module + " has an unfinished release or restore"
		case !last.Has(module) || isBlocked(draft, module):
			plan.skipped = append(plan.skipped, module)
		case obstacle != "":
			plan.obstacle = obstacle
		case ready:
			plan.modules = append(plan.modules, module)
			plan.next = plan.next.WithModule(draft.Set, module).WithData(last.Set, module)
			proceeds = true
		default:
			proceeds = true
		}
	}
	if proceeds {
		plan.obstacle = ""
	}
	plan.obstacle = cmp.Or(p.describeStalled(plan.node), plan.obstacle)
}

// describeStalled returns why a node cannot apply anything now, or "".
func (p *pass) describeStalled(node string) string {
	switch {
	case !p.isTrusted(node):
		return "node " + node + " has not rejoined"
	case p.nodes[node].pushed.Suspended != "":
		return "node " + node + " is suspended"
	case p.nodes[node].pushed.Restored: // it may be ahead of the backup
		return "node " + node + " has not been pushed since the mesh was recovered"
	case slices.Contains(p.silent, node) && p.nodes[node].pushed.Report.Node != "": // a rejoin deletes the report
		return "node " + node + " does not report"
	}
	return ""
}

// changedGrants returns the IDs of the old and new grants that differ, for the logins that are due on a provider's node.
func (p *pass) changedGrants(node string) []string {
	last := p.nodes[node].pushed.Set
	draft := p.drafts[node]
	due := map[schema.GrantID]bool{}
	for _, grant := range p.dueGrants(node) {
		// A busy consumer's release replaces its own grants. A provider that is held back has none in the draft.
		grant.Serial = 0
		due[grant] = !slices.Contains(p.busy, grant.Consumer) && !isBlocked(draft, grant.Provider)
	}
	changed := func(grant schema.GrantID) bool {
		id := grant.String()
		grant.Serial = 0
		return due[grant] && !parts.SameResource(last, draft.Set, id)
	}
	return append(last.Grants(changed), draft.Grants(changed)...)
}

// checkProviders reports whether the providers of a replica have applied its new grants. If they cannot yet, it returns why.
// Of a cluster's members, those that can apply them suffice.
func (p *pass) checkProviders(node, module string) (ready bool, obstacle string) {
	ready = true
	stalled, served := map[string]string{}, map[string]bool{} // by provision
	isOwn := func(grant schema.GrantID) bool { return grant.Node == node && grant.Consumer == module }
	for _, name := range slices.Sorted(maps.Keys(p.nodes)) {
		for _, id := range p.nodes[name].pushed.Grants(isOwn) {
			grant, _ := schema.ParseGrantID(id)
			if cause := p.describeStalled(name); cause != "" {
				stalled[grant.Provision] = module + " uses " + grant.Provider + ", and " + cause
				continue
			}
			served[grant.Provision] = true
			ready = ready && p.hasApplied(name, grant)
		}
	}
	for _, provision := range slices.Sorted(maps.Keys(stalled)) {
		if !served[provision] {
			return false, stalled[provision]
		}
	}
	return ready, ""
}

// hasApplied reports whether a provider has the present grants of a login's replica, and has ended its own update.
func (p *pass) hasApplied(node string, login schema.GrantID) bool {
	if outcome, _ := p.nodes[node].pushed.Outcome(login.Provider); outcome == "" {
		return false
	}
	if update := p.updates[node]; update != nil && update.Sent[login.Provider] != nil {
		return false
	}
	return !slices.ContainsFunc(p.changedGrants(node), func(id string) bool {
		grant, _ := schema.ParseGrantID(id)
		return grant.Consumer == login.Consumer && grant.Node == login.Node
	})
}
