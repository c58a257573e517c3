package compose

import (
	"fmt"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

// newLargeInput returns a mesh of 1,000 nodes and 1,000 modules.
func newLargeInput(modulesPerNode int) Input {
	const size = 1000
	var nodes []Node
	var assignments []Assignment
	var manifests []Manifest
	for i := range size {
		nodes = append(nodes, newNode(fmt.Sprintf("n%d", i)))
		manifests = append(manifests, newManifest(fmt.Sprintf("m%d", i), func(m *schema.Manifest) {
			m.Settings = map[string]schema.Setting{"title": {Type: "string", Default: []byte(`"a title"`)}}
			m.Resources = []schema.Resource{newContainer("server", map[string]string{"TITLE": "${title}"})}
		}))
		for j := range modulesPerNode {
			assignments = append(assignments, Assignment{Module: fmt.Sprintf("m%d", (i+j)%size), Node: nodes[i].Name})
		}
	}
	return newInput(nodes, assignments, manifests...)
}

// BenchmarkComposeMesh composes and diffs 1,000 nodes with 50 modules each, of which one has changed.
func BenchmarkComposeMesh(b *testing.B) {
	const modulesPerNode = 50
	in := newLargeInput(modulesPerNode)
	in.Mesh = in.Mesh.Indexed()
	pushed := map[string]*schema.Declaration{}
	for _, node := range in.Mesh.Nodes {
		in.Node = node.Name
		out := mustCompose(b, in)
		out.Declaration.Resources[modulesPerNode/2].Env = map[string]string{"TITLE": "another"}
		pushed[node.Name] = &out.Declaration
	}
	b.ReportAllocs()
	for b.Loop() {
		for _, node := range in.Mesh.Nodes {
			in.Node, in.Previous = node.Name, pushed[node.Name]
			out := mustCompose(b, in)
			if changes := Diff(in.Previous, &out.Declaration); len(changes) != 1 {
				b.Fatalf("%s: changes = %v, want one", node.Name, changes)
			}
		}
	}
}
