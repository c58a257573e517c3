package survey

import (
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/data/dbcluster"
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
		case !slices.Contains(s.Mesh.Nodes[i].Capabilities, command.CapabilityBackups):
			return HostTooOldError(name)
		}
	}
	return nil
}

// CheckCapability returns an error unless the host of a node has a capability.
func (s *Survey) CheckCapability(node, capability, purpose string) error {
	if slices.ContainsFunc(s.Mesh.Nodes, func(n compose.Node) bool { return n.Name == node && slices.Contains(n.Capabilities, capability) }) {
		return nil
	}
	return &api.Error{Code: api.CodeUnsupported, Message: "mesh-host on " + node + " is too old " + purpose, Remedy: "upgrade it: " + compose.UpgradeHost(node)}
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

// HostTooOldError refuses a step on a node whose host has no backups.
func HostTooOldError(node string) error {
	return &api.Error{Code: api.CodeUnsupported, Message: "mesh-host on " + node + " is too old for backups", Remedy: "upgrade it: " + compose.UpgradeHost(node)}
}

// NoMemberError refuses a step on a database cluster without a reachable member.
func NoMemberError() error {
	return &api.Error{
		Code: api.CodeBlocked, Message: "no member of " + dbcluster.Module + " is reachable",
		Remedy: "mesh database ls lists them, and " + dbcluster.DeployCommand + " creates them; or choose --provider postgres@NODE",
	}
}
