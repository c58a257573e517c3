package plan

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/internal/protocol/clusterstatus"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/schema"
)

// members returns the nodes among the targets that have postgres-cluster now.
func (p *planner) members() []string {
	return slices.DeleteFunc(sortedKeys(p.Targets), func(node string) bool { return !IsMember(p.Nodes[node].Set) })
}

func (p *planner) isCluster(module string) bool {
	hasCluster := func(node string) bool {
		return IsMember(p.Targets[node].State) || IsMember(p.Nodes[node].Set)
	}
	return module == dbcluster.Module && slices.ContainsFunc(sortedKeys(p.Targets), hasCluster)
}

// skipsNewMember reports whether a consumer's release leaves out a member that is assigned but not deployed. Only a release of the
// cluster tells the others about it.
func (p *planner) skipsNewMember(module, node string) bool {
	return p.isCluster(module) && !p.Nodes[node].Has(module) && !p.Targets[node].Changes(module) && len(p.members()) > 0
}

// requireMajority lets a minority of the members fail the steps that give them grants or revoke those.
func (p *planner) requireMajority() {
	spare, absent := dbcluster.Spare(len(p.members())), map[string]int{}
	for i := range p.steps {
		s := &p.steps[i]
		if (s.Kind != api.StepProvider && s.Kind != api.StepRevoke) || !p.isCluster(s.Module) {
			continue
		}
		if s.Member = true; !s.Install {
			s.Spare = spare
		}
		if isAbsent := !p.Reachable(s.Node) || p.Nodes[s.Node].Suspended != ""; isAbsent && absent[s.Kind] < s.Spare {
			s.Optional = true
			absent[s.Kind]++
		}
	}
}

// The order in which a release of the cluster changes its members.
const (
	idleMembers    = iota // together, because none is healthy without a majority
	standbys              // one at a time
	leaderMember          // hands over to an updated standby
	addedMembers          // together, once the others list them
	absentMembers         // are not awaited
	leavingMembers        // one at a time, once the others have taken over their roles
)

// orderMembers arranges the steps of a release of the cluster.
func (p *planner) orderMembers(steps []Step) {
	isReady := func(node string) bool {
		_, started := p.Nodes[node].Resource(dbcluster.Module + "/server")
		return started && p.Reachable(node) && p.Nodes[node].Serves(dbcluster.Module)
	}
	running := slices.ContainsFunc(p.members(), isReady)
	rank := func(s Step) int {
		switch {
		case s.Kind == api.StepRemove:
			return leavingMembers
		case !p.Reachable(s.Node):
			return absentMembers
		case running && !p.Nodes[s.Node].Has(s.Module):
			return addedMembers
		case !isReady(s.Node):
			return idleMembers
		case p.roleOf(s.Node) == clusterstatus.Leader:
			return leaderMember
		}
		return standbys
	}
	slices.SortStableFunc(steps, func(a, b Step) int { return cmp.Compare(rank(a), rank(b)) })
	for i, s := range steps {
		steps[i].Together, steps[i].Alone = rank(s) == idleMembers || rank(s) == addedMembers, rank(s) == leavingMembers
		if !p.Nodes[s.Node].Has(s.Module) {
			steps[i].Grants = p.grantsOfOtherMembers(s.Node)
		}
	}
}

// isWorkingMember reports whether the release changes a member that must not restart together with the others, not even in a push of
// whole nodes. A restored mesh cannot send a node one module alone.
func (p *planner) isWorkingMember(node string) bool {
	if !p.isCluster(p.Module) || p.Nodes[node].Restored {
		return false
	}
	role := p.roleOf(node)
	return role == clusterstatus.Leader || role == clusterstatus.Standby
}

// grantsOfOtherMembers returns the grants of a new member that have been released to another.
func (p *planner) grantsOfOtherMembers(node string) []string {
	members := p.members()
	return p.Targets[node].State.Grants(func(g schema.GrantID) bool {
		return g.Provider == dbcluster.Module && slices.ContainsFunc(members, func(other string) bool {
			_, granted := p.Nodes[other].Resource(g.String())
			return granted
		})
	})
}

// roleOf returns the role that a reachable member has reported.
func (p *planner) roleOf(node string) string {
	var status clusterstatus.Status
	if p.Reachable(node) {
		_ = json.Unmarshal(p.Nodes[node].Report.Inventory[clusterstatus.InventoryKey], &status) // absent unless it runs
	}
	return status.Role
}

// census counts the members that stay in the cluster.
type census struct {
	staying, reachable, working int
	restarts                    bool // the release restarts one that works
}

func (p *planner) countMembers() (c census) {
	const server = dbcluster.Module + "/server"
	for node := range p.After {
		if _, isMember := p.Before[node]; !isMember {
			continue
		}
		c.staying++
		if p.Reachable(node) {
			c.reachable++
		}
		if role := p.roleOf(node); role == clusterstatus.Leader || role == clusterstatus.Standby {
			target, isTarget := p.Targets[node]
			_, runs := target.State.Resource(server)
			c.working++
			c.restarts = c.restarts || (isTarget && runs && !parts.SameResource(p.Nodes[node].Set, target.State, server))
		}
	}
	return c
}

// checkMembers refuses a release that would leave the cluster too small, or without a majority of its members.
func (p *planner) checkMembers() []api.Blocked {
	before, after := len(p.Before), len(p.After)
	if after == 0 || !p.isCluster(p.Module) {
		return nil
	}
	members, majority := p.countMembers(), before-dbcluster.Spare(before)
	blocked := api.Blocked{Module: p.Module, Reason: tooFewMembers}
	switch shrinks := after < before || before == 0; {
	case after < dbcluster.MinMembers && shrinks:
		blocked.Message = fmt.Sprintf("a cluster needs three members on different nodes, so that two can outvote a lost one; this one would have %d", after)
		blocked.Remedy = "add nodes if the mesh has fewer, and run " + dbcluster.DeployCommand
	case members.staying < before && members.working < majority:
		blocked.Message = fmt.Sprintf("only %d of the %d members work and would stay, but a majority must hand over the data", members.working, before)
		blocked.Remedy = "wait until mesh database ls shows that they work, or remove them in several steps, with mesh scale " + p.Module + " N"
	case members.restarts && before > 1 && members.working >= majority && members.reachable <= majority:
		blocked.Message = fmt.Sprintf("restarting one of the %d reachable members would stop the writes", members.reachable)
		blocked.Remedy = "wait for the others, replace them with mesh node forget NODE, or add members with mesh scale " + p.Module + " N"
	default:
		return nil
	}
	return []api.Blocked{blocked}
}
