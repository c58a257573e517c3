package compose

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// PrivateNetwork is the provision whose providers put their node on the mesh's private network.
const PrivateNetwork = "private-network"

// PublicKey is the public half of a key pair among a module's own secrets on a node.
type PublicKey struct {
	Node, Module, Name string
	Key                string // base64
}

// privateAddress is what the mesh allots a node on its private network: its number, counted in
// 100.80.0.0/12. "" for a node that cannot make a tunnel.
func (n Node) privateAddress() string {
	if n.Number == 0 || !slices.Contains(n.Capabilities, schema.CapabilityTunnel) {
		return ""
	}
	return fmt.Sprintf("100.%d.%d.%d", 80+n.Number>>16&15, n.Number>>8&255, n.Number&255)
}

// Listed lists the modules of which it matters to other nodes where they are: those told by
// ${module.nodes}, in their newest manifest or one that is pinned, and those that give a node its
// private address.
func (m Mesh) Listed(pinned []schema.Manifest) []string {
	listed := map[string]bool{}
	for module, manifest := range m.Manifests {
		if isTold(manifest.Document) || slices.ContainsFunc(manifest.Document.Provides, func(p schema.Provision) bool { return p.Name == PrivateNetwork }) {
			listed[module] = true
		}
	}
	for _, manifest := range pinned {
		if isTold(manifest) {
			listed[manifest.Module] = true
		}
	}
	return slices.Collect(maps.Keys(listed))
}

// isTold says whether a module is told by ${module.nodes} where it is.
func isTold(manifest schema.Manifest) bool {
	lists := func(content *string) bool { return content != nil && strings.Contains(*content, schema.ModuleNodes) }
	return slices.ContainsFunc(manifest.Resources, func(r schema.Resource) bool {
		return lists(r.Content) || slices.ContainsFunc(r.Files, func(f schema.ContainerFile) bool { return lists(f.Content) })
	})
}

// nodes is what ${module.nodes} stands for.
func (c *composer) nodes(module string) (string, error) {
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
	all := []schema.ModuleNode{}
	for _, node := range slices.Sorted(slices.Values(x.places[module])) {
		all = append(all, schema.ModuleNode{Node: node, Address: x.nodes[node].Address, Private: x.private[node], Keys: keys[node]})
	}
	text, err := schema.Canonical(all)
	return string(text), err
}
