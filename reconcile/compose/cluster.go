package compose

import (
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/schema"
)

// IsCluster reports whether a module is Mesh's postgres-cluster.
func (m Mesh) IsCluster(module string) bool {
	return module == dbcluster.Module && dbcluster.Is(m.Manifests[module].Document)
}

// Locate returns a provider, as module@node, in the form that records use. That of the module postgres-cluster names no member.
func (m Mesh) Locate(provider string) string {
	if module, _, _ := strings.Cut(provider, "@"); provider == dbcluster.Module || m.IsCluster(module) {
		return dbcluster.Location
	}
	return provider
}

// ProviderNodes returns the node of a provider, or the members if it is the module postgres-cluster.
func (m Mesh) ProviderNodes(node string) []string {
	if node != dbcluster.AllMembers {
		return []string{node}
	}
	if !m.IsCluster(dbcluster.Module) {
		return nil
	}
	return slices.Sorted(slices.Values(m.Indexed().index.moduleNodes[dbcluster.Module]))
}

// withClusterProxy adds the proxy to the requirements of a module that is bound to the cluster, or has a database there.
func (m Mesh) withClusterProxy(a Assignment, requirements []schema.Requirement) []schema.Requirement {
	isPostgres := func(r schema.Requirement) bool { return r.Name == postgresProvision }
	if len(m.index.moduleNodes[dbcluster.Module]) == 0 || !slices.ContainsFunc(requirements, isPostgres) {
		return requirements
	}
	inCluster := func(d Database) bool { return d.Node == dbcluster.AllMembers }
	hasDatabase := slices.ContainsFunc(m.Databases[m.databaseOwner(a.Module, postgresProvision)], inCluster)
	if !hasDatabase && m.Locate(a.Bindings[postgresProvision]) != dbcluster.Location {
		return requirements
	}
	return append(slices.Clip(requirements), schema.Requirement{Name: dbcluster.Proxy})
}

// bindToCluster gives a consumer the address of the proxy on its own node.
func (r *resolver) bindToCluster(consumer, provision string) (*Binding, *api.Blocked) {
	members := r.mesh.ProviderNodes(dbcluster.AllMembers)
	declared, provides := r.mesh.findProvision(dbcluster.Module, dbcluster.AllMembers, provision)
	if !provides || len(members) == 0 {
		return nil, &api.Blocked{
			Module: consumer, Reason: Unresolved, Message: "no member of " + dbcluster.Module + " provides " + provision,
			Remedy: dbcluster.DeployCommand + ", or bind " + provision + " to another provider",
		}
	}
	binding := r.mesh.index.newBinding(dbcluster.Module, r.node, declared)
	binding.Node, binding.Members = dbcluster.AllMembers, strings.Join(members, " ")
	return &binding, nil
}

// clusterElsewhereRemedy is for a module whose database is in a cluster without members.
func clusterElsewhereRemedy(module string) string {
	return "run mesh assign " + dbcluster.Module + " --node NODE for each former member, and mesh deploy " + dbcluster.Module +
		"; if their data is lost, run mesh backup restore " + module + " --provider postgres@NODE"
}
