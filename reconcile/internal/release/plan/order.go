package plan

import (
	"cmp"
	"hash/crc32"
	"slices"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

// ManyNodes is the size above which a push trades simplicity for less work.
const ManyNodes = 16

// formBatches groups the replica steps that follow the first. No batch holds all the replicas that run now, because an
// ingress may not know an added one yet.
func (p *planner) formBatches(replicas []string) error {
	size, err := api.ReleaseIn{Batch: p.Batch}.BatchSize(len(replicas))
	first := slices.IndexFunc(p.steps, func(s Step) bool { return s.Kind == api.StepReplica })
	if err != nil || size == 1 || first < 0 || p.isCluster(p.Module) {
		return err
	}
	running := slices.DeleteFunc(slices.Clone(replicas), func(node string) bool { return !p.Reachable(node) || !p.Nodes[node].Has(p.Module) })
	batch, members, replaced := 1, 0, 0
	for i := first + 1; i < len(p.steps) && p.steps[i].Kind == api.StepReplica; i++ {
		if s := p.steps[i]; s.Joint || s.Whole || s.Together {
			continue
		}
		replaces := slices.Contains(running, p.steps[i].Node)
		isLastRunning := replaces && replaced > 0 && replaced == len(running)-1
		if members == size || isLastRunning {
			batch, members, replaced = batch+1, 0, 0
		}
		p.steps[i].Batch = batch
		members++
		if replaces {
			replaced++
		}
	}
	return nil
}

// arrangePart puts the replica and remove steps of a push's release in their order: the joint ones, by node as in every partner; the
// other replicas; the whole nodes; and the other removals.
func (p *planner) arrangePart(steps []Step) {
	atOnce := p.goesAtOnce()
	for i := range steps {
		s := &steps[i]
		t := p.Targets[s.Node]
		s.Whole = t.Whole && !p.isWorkingMember(s.Node)
		s.Joint = t.JointOrder > 0
		s.Together = s.Together || (atOnce && !s.Joint && !s.Whole)
		s.Optional = s.Optional || s.Whole || !p.Reachable(s.Node)
		if s.Joint && s.Kind == api.StepRemove { // a rollback restores these with their provider
			s.Grants = p.Nodes[s.Node].Grants(func(g schema.GrantID) bool { return g.Provider == p.Module })
		}
	}
	rank := func(s Step) int {
		return slices.Index([]bool{s.Joint, !s.Whole && s.Kind == api.StepReplica, s.Whole, true}, true)
	}
	slices.SortStableFunc(steps, func(a, b Step) int {
		if a.Joint && b.Joint {
			return cmp.Compare(p.Targets[a.Node].JointOrder, p.Targets[b.Node].JointOrder)
		}
		return cmp.Compare(rank(a), rank(b))
	})
}

// goesAtOnce reports whether all replicas follow the first together, because a bad version could stop no running process.
// Mesh's own modules act without one.
func (p *planner) goesAtOnce() bool {
	if ownmodules.Has(p.Module) {
		return false
	}
	for node, t := range p.Targets {
		resources := slices.Concat(p.Nodes[node].ResourcesOf(p.Module), t.State.ResourcesOf(p.Module))
		if len(compose.WithoutWorkloads(resources)) < len(resources) {
			return len(p.Sent[p.Module]) == 0
		}
	}
	return true
}

// scatter sorts nodes in a fixed order that is unrelated to their names. Each node is then in about the same quarter of all its
// modules' replicas, and so needs few declarations.
func scatter(names []string) {
	slices.SortFunc(names, func(a, b string) int {
		return cmp.Or(cmp.Compare(crc32.ChecksumIEEE([]byte(a)), crc32.ChecksumIEEE([]byte(b))), cmp.Compare(a, b))
	})
}

// preferBusy moves a replica that gets requests to the front, so that the soak sees its errors. A release job runs on the first node,
// so the order stays if it has a mount: its work must not move between the replicas' files.
func (p *planner) preferBusy(module string, nodes []string) {
	migratesFiles := func(r schema.Resource) bool { return r.When == schema.WhenRelease && len(r.Mounts) > 0 }
	if len(nodes) < 2 || slices.ContainsFunc(p.Targets[nodes[0]].State.ResourcesOf(module), migratesFiles) {
		return
	}
	requests := make([]int64, len(nodes))
	for i, node := range nodes {
		requests[i] = p.Nodes[node].ErrorRate(module).Recent.Requests
	}
	most := slices.Max(requests)
	i := slices.IndexFunc(requests, func(count int64) bool { return 2*count >= most })
	nodes[0], nodes[i] = nodes[i], nodes[0]
}
