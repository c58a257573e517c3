package releases

import (
	"reflect"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/release/splice"
)

// manyNodes is the size above which a push trades simplicity for less work. Each pass reads and writes all its releases.
const manyNodes = 16

// searchedGroups bounds the search for an equal value, for a module whose replicas all differ.
const searchedGroups = 4

// storedProgress is the column progress.
type storedProgress struct {
	progress
	Packed *packedProgress `json:"packed,omitempty"`
}

// packedProgress replaces the targets, plan and failure of a push's release with many nodes, and saves reading its versions.
// Most replicas differ only in their node, so each distinct value is stored once.
type packedProgress struct {
	packedTargets
	Plan    []stepRun `json:"plan"`
	Failure string    `json:"failure,omitempty"`
}

// packedTargets is the part that does not change once the release has been planned.
type packedTargets struct {
	Targets []group[target]         `json:"targets"`
	Before  []group[splice.Version] `json:"before"`
	After   []group[splice.Version] `json:"after"`
}

// group is a value that several nodes have.
type group[T any] struct {
	Value T        `json:"value"`
	Nodes []string `json:"nodes"`
}

// stepRun holds consecutive steps that differ only in their nodes and generations.
type stepRun struct {
	group[step]
	Generations []int64 `json:"generations"`
}

// withNode returns a value for another node. In a group, the node is "".
type withNode[T any] func(value T, node string) T

func (t target) on(node string) target {
	t.State = t.State.On(node)
	return t
}

func (s step) on(node string) step {
	s.Node = node
	if s.Before.Modules != nil {
		s.Before = s.Before.On(node)
	}
	return s
}

func versionOn(v splice.Version, _ string) splice.Version { return v }

func groupByValue[T any](byNode map[string]T, on withNode[T]) (groups []group[T]) {
	for _, node := range sortedKeys(byNode) {
		value := on(byNode[node], "")
		recent := groups[max(0, len(groups)-searchedGroups):]
		if i := slices.IndexFunc(recent, func(g group[T]) bool { return reflect.DeepEqual(&g.Value, &value) }); i >= 0 {
			recent[i].Nodes = append(recent[i].Nodes, node)
		} else {
			groups = append(groups, group[T]{Value: value, Nodes: []string{node}})
		}
	}
	return groups
}

func ungroup[T any](groups []group[T], on withNode[T]) map[string]T {
	byNode := map[string]T{}
	for _, g := range groups {
		for _, node := range g.Nodes {
			byNode[node] = on(g.Value, node)
		}
	}
	return byNode
}

func packSteps(plan []step) (runs []stepRun) {
	for _, s := range plan {
		common := s.on("")
		common.Generation = 0
		if len(runs) == 0 || !reflect.DeepEqual(&runs[len(runs)-1].Value, &common) {
			runs = append(runs, stepRun{group: group[step]{Value: common}})
		}
		run := &runs[len(runs)-1]
		run.Nodes = append(run.Nodes, s.Node)
		run.Generations = append(run.Generations, s.Generation)
	}
	return runs
}

func unpackSteps(runs []stepRun) []step {
	count := 0
	for _, run := range runs {
		count += len(run.Nodes)
	}
	plan := make([]step, 0, count)
	for _, run := range runs {
		for i, node := range run.Nodes {
			s := run.Value.on(node)
			s.Generation = run.Generations[i]
			s.Grants = slices.Clone(s.Grants) // keepLogins edits them in place
			plan = append(plan, s)
		}
	}
	return plan
}

func (r *release) pack() storedProgress {
	stored := storedProgress{progress: r.progress}
	if !r.Part.Large {
		return stored
	}
	stored.Packed = &packedProgress{Plan: packSteps(r.Plan), Failure: r.Failure}
	if r.planned != nil {
		stored.Packed.packedTargets = *r.planned
	} else {
		stored.Packed.Targets = groupByValue(r.Targets, target.on)
		stored.Packed.Before = groupByValue(r.versions.Before, versionOn)
		stored.Packed.After = groupByValue(r.versions.After, versionOn)
	}
	// An older controller cannot read that. These make it fail the release without changing a node, whether it is queued or running.
	stored.Targets = map[string]target{}
	stored.Plan = nil
	stored.Requested = "packed"
	stored.Failure = "the controller was replaced by an older one; push again"
	return stored
}

// unpack reverses pack. The release must already have its status.
func (r *release) unpack(stored storedProgress) {
	r.progress = stored.progress
	packed := stored.Packed
	if packed == nil {
		return
	}
	r.Requested = ""
	r.Failure = packed.Failure
	r.Targets = ungroup(packed.Targets, target.on)
	r.Plan = unpackSteps(packed.Plan)
	if r.State != api.ReleaseQueued {
		r.versions = versionChange{Before: ungroup(packed.Before, versionOn), After: ungroup(packed.After, versionOn)}
		r.planned = &packed.packedTargets
	}
}
