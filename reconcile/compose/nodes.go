package compose

import (
	"cmp"
	"encoding/binary"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/schema"
)

// PrivateNetwork is the name of a provision. A node is on the mesh's private network if it runs a module that
// provides it.
const PrivateNetwork = "private-network"

// PublicKey is the public key of a module's key-pair secret on one node.
type PublicKey struct {
	Node, Module, Name string
	Key                string // base64
}

var defaultPrivateRange = netip.MustParsePrefix(schema.DefaultPrivateRange)

// PrivateAddress returns the address of the node with the given number in an IPv4 range: the start of the
// range plus the number.
func PrivateAddress(network netip.Prefix, number int) netip.Addr {
	address := network.Addr().As4()
	offset := uint32(number % (1 << (32 - network.Bits()))) //nolint:gosec // below the size of the range
	binary.BigEndian.PutUint32(address[:], binary.BigEndian.Uint32(address[:])+offset)
	return netip.AddrFrom4(address)
}

// privateAddress returns the node's address on the private network, or "" if the node cannot create a network
// tunnel.
func (n Node) privateAddress() string {
	if n.Number == 0 || !slices.Contains(n.Capabilities, schema.CapabilityTunnel) {
		return ""
	}
	return PrivateAddress(cmp.Or(n.PrivateRange, defaultPrivateRange), n.Number).String()
}

// Listed returns the modules that use the ${module.nodes} placeholder in their newest or a pinned manifest.
// It also returns the modules that provide the private network. The caller must load these modules'
// assignments before expanding the placeholder. While postgres is outdated, its consumers are listed too, because their replicas are counted.
func (m Mesh) Listed(pinned []schema.Manifest) []string {
	listed := map[string]bool{}
	for module, manifest := range m.Manifests {
		if usesModuleNodes(manifest.Document) || slices.ContainsFunc(manifest.Document.Provides, func(p schema.Provision) bool { return p.Name == PrivateNetwork }) {
			listed[module] = true
		}
	}
	for _, manifest := range pinned {
		if usesModuleNodes(manifest) {
			listed[manifest.Module] = true
		}
	}
	if isOutdatedPostgres(m.Manifests[postgresModule].Document) || slices.ContainsFunc(pinned, isOutdatedPostgres) {
		for module, manifest := range m.Manifests {
			if slices.ContainsFunc(manifest.Document.Requires, func(r schema.Requirement) bool { return r.Name == postgresProvision }) {
				listed[module] = true
			}
		}
	}
	return slices.Collect(maps.Keys(listed))
}

// isOutdatedPostgres reports whether the manifest is a build of postgres that creates a database for each node.
func isOutdatedPostgres(manifest schema.Manifest) bool {
	return manifest.Module == postgresModule && slices.ContainsFunc(manifest.Provides, func(p schema.Provision) bool {
		return p.Name == postgresProvision && !schema.AcceptsSharedGrants(manifest.Resources, p.Grants)
	})
}

// usesModuleNodes reports whether the manifest refers to ${module.nodes}.
func usesModuleNodes(manifest schema.Manifest) bool {
	lists := func(content *string) bool { return content != nil && strings.Contains(*content, schema.ModuleNodes) }
	return slices.ContainsFunc(manifest.Resources, func(r schema.Resource) bool {
		return lists(r.Content) || slices.ContainsFunc(r.Files, func(f schema.ContainerFile) bool { return lists(f.Content) })
	})
}

// moduleNodesJSON returns the value of ${module.nodes}.
func (c *composer) moduleNodesJSON(module string) (string, error) {
	x := c.input.Mesh.index
	keys := map[string]map[string]string{}
	for _, key := range c.input.PublicKeys {
		if key.Module == module {
			if keys[key.Node] == nil {
				keys[key.Node] = map[string]string{}
			}
			keys[key.Node][key.Name] = key.Key
		}
	}
	address := func(n Node) string { return n.AddressFrom(c.node) }
	switch module {
	case dbcluster.Proxy:
		module = dbcluster.Module
	case dbcluster.Module: // etcd needs one address for each member
		address = func(n Node) string { return n.Address }
	}
	all := []schema.ModuleNode{}
	for _, node := range slices.Sorted(slices.Values(x.moduleNodes[module])) {
		all = append(all, schema.ModuleNode{
			Node: node, Address: address(x.nodes[node]), Remote: x.nodes[node].Remote, Private: x.privateAddresses[node], Keys: keys[node],
		})
	}
	text, err := schema.Canonical(all)
	return string(text), err
}
