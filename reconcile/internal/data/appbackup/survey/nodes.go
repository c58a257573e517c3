package survey

import (
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
)

// CheckNodes returns an error unless all the nodes can run a step now.
func (s *Survey) CheckNodes(names ...string) error {
	for _, name := range names {
		if name == dbcluster.AllMembers {
			if name = s.Cluster.Contact(""); name == "" {
				return NoMemberError()
			}
		}
		i := slices.IndexFunc(s.Mesh.Nodes, func(n compose.Node) bool { return n.Name == name })
		switch {
		case i < 0:
			return api.NoNode(name)
		case slices.Contains(s.Unreachable, name):
			return UnreachableError(name)
		case s.Mesh.Nodes[i].HostOutdated:
			return compose.HostOutdatedError(name)
		}
	}
	return nil
}

// CheckHostsCurrent refuses to save parts on an outdated host, even one that is unreachable. A database cluster needs only its
// reachable members.
func (s *Survey) CheckHostsCurrent(parts []api.BackupPart) error {
	for _, node := range s.Mesh.Nodes {
		isMember := slices.Contains(s.Assigned[dbcluster.Module], node.Name) && !s.IsLost(node.Name)
		saves := func(part api.BackupPart) bool {
			return part.Node == node.Name || (part.Node == dbcluster.AllMembers && isMember)
		}
		if node.HostOutdated && slices.ContainsFunc(parts, saves) {
			return compose.HostOutdatedError(node.Name)
		}
	}
	return nil
}

// IsLost reports whether a node is unreachable, or has left the mesh.
func (s *Survey) IsLost(node string) bool {
	if node == dbcluster.AllMembers {
		return s.Cluster.Contact("") == ""
	}
	return slices.Contains(s.Unreachable, node) || !slices.ContainsFunc(s.Mesh.Nodes, func(n compose.Node) bool { return n.Name == node })
}

// UnreachableError refuses a step on an unreachable node.
func UnreachableError(node string) *api.Error {
	return &api.Error{Code: api.CodeBlocked, Message: node + " is unreachable", Remedy: "mesh node show " + node}
}

// NoMemberError refuses a step on a database cluster without a reachable member.
func NoMemberError() error {
	return &api.Error{
		Code: api.CodeBlocked, Message: "no member of " + dbcluster.Module + " is reachable",
		Remedy: "mesh database ls lists them, and " + dbcluster.DeployCommand + " creates them; or choose --provider postgres@NODE",
	}
}
