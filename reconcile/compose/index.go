package compose

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// meshIndex holds the mesh-wide lookup tables used to find each node's modules and their providers.
type meshIndex struct {
	nodes             map[string]Node
	assigned          map[string][]Assignment // assignments, keyed by node name
	providers         map[string][]Binding    // assigned providers that any node may use, keyed by provision name
	possibleProviders map[string][]string     // modules that offer each provision, whether or not they are assigned
	moduleNodes       map[string][]string     // nodes that each module is assigned to
	privateAddresses  map[string]string       // by node; empty for nodes outside the private network
	addressOwners     map[string]Node         // by local address
}

// Indexed returns m with lookup tables that speed up repeated calls to [Resolve]. The result must not be
// modified.
func (m Mesh) Indexed() Mesh {
	if m.index != nil {
		return m
	}
	x := meshIndex{
		nodes: make(map[string]Node, len(m.Nodes)), possibleProviders: map[string][]string{}, addressOwners: indexAddresses(m.Nodes),
	}
	for _, node := range m.Nodes {
		x.nodes[node.Name] = node
	}
	for _, module := range slices.Sorted(maps.Keys(m.Manifests)) {
		for _, provision := range m.Manifests[module].Document.Provides {
			x.possibleProviders[provision.Name] = append(x.possibleProviders[provision.Name], module)
		}
	}
	m.index = x.withAssignments(m)
	return m
}

// withAssignments returns a copy of x whose other tables are built from the assignments of m.
func (x meshIndex) withAssignments(m Mesh) *meshIndex {
	x.assigned = map[string][]Assignment{}
	x.providers = map[string][]Binding{}
	x.moduleNodes = map[string][]string{}
	x.privateAddresses = map[string]string{}
	for _, assignment := range m.Assignments {
		x.assigned[assignment.Node] = append(x.assigned[assignment.Node], assignment)
		x.moduleNodes[assignment.Module] = append(x.moduleNodes[assignment.Module], assignment.Node)
		manifest, _ := m.Manifest(assignment)
		for _, provision := range manifest.Document.Provides {
			if provision.Name == PrivateNetwork {
				x.privateAddresses[assignment.Node] = x.nodes[assignment.Node].privateAddress()
			}
			if provision.Scope == scopeMesh {
				x.providers[provision.Name] = append(x.providers[provision.Name], x.newBinding(assignment.Module, assignment.Node, provision))
			}
		}
	}
	for _, list := range x.providers {
		slices.SortFunc(list, func(a, b Binding) int { return strings.Compare(a.providerName(), b.providerName()) })
	}
	return &x
}

func (x *meshIndex) newBinding(module, node string, provision schema.Provision) Binding {
	return Binding{
		Provision: provision.Name, Module: module, Node: node,
		Host: cmp.Or(provision.Host, x.nodes[node].Address), Port: provision.Port, Grants: provision.Grants,
	}
}

// findProvision returns the named entry from a module's "provides" list. It reads the version of the module
// that is selected for the given node.
func (m Mesh) findProvision(module, node, provision string) (schema.Provision, bool) {
	for _, p := range m.On(module, node).Document.Provides {
		if p.Name == provision {
			return p, true
		}
	}
	return schema.Provision{}, false
}

// Shared lists the modules that offer a provision to the whole mesh rather than only to their own node.
func (m Mesh) Shared() []string {
	var shared []string
	for module, manifest := range m.Manifests {
		if slices.ContainsFunc(manifest.Document.Provides, func(p schema.Provision) bool { return p.Scope == scopeMesh }) {
			shared = append(shared, module)
		}
	}
	return shared
}
