package plan

import (
	"maps"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
)

// Mesh has the facts that all plans of one request share.
type Mesh struct {
	Nodes       map[string]parts.Node      // at least those that the request concerns; it lacks those that have left
	Holds       map[string]moduledata.Hold // by module
	Incomplete  map[string]*api.Error      // why a module lacks some of its data
	Conflicts   moduledata.Conflicts
	Rejections  Rejections
	Kept        []KeptVersion
	Stopped     []string            // modules
	Unreachable []string            // nodes
	RunningJobs map[string][]string // by node: the modules with an unfinished job run
}

// Reachable reports whether a node has reported, and still does.
func (m *Mesh) Reachable(node string) bool {
	return m.Nodes[node].Report.Node != "" && !slices.Contains(m.Unreachable, node)
}

// Replica is a module on a node.
type Replica struct{ Module, Node string }

// IsMember reports whether a node with these parts is a member of postgres-cluster.
func IsMember(s parts.Set) bool { return s.Has(dbcluster.Module) && s.Has(dbcluster.Proxy) }

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

func distinct[T comparable](all []T) []T {
	var out []T
	seen := make(map[T]bool, len(all))
	for _, item := range all {
		if !seen[item] {
			seen[item] = true
			out = append(out, item)
		}
	}
	return out
}
