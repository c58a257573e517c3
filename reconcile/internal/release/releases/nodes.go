package releases

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/replicas"
	"github.com/mesh-control/mesh/schema"
)

// nodeCache reads each node once in a transaction, however many releases concern it.
type nodeCache struct {
	nodes map[string]*replicas.Node // nil for a node that has left the mesh
	// trouble holds what the nodes' reports show to be wrong; see [delivery.ReadTrouble]. It is never older than the entry in nodes.
	trouble map[string]schema.Report
	// declarations is for planning. To follow a step, a pass needs only nodes.
	declarations map[string]delivery.CompactPushed
	compactor    splice.Compactor
}

func newNodeCache() *nodeCache {
	return &nodeCache{nodes: map[string]*replicas.Node{}, trouble: map[string]schema.Report{}, declarations: map[string]delivery.CompactPushed{}}
}

// missingFrom returns the distinct names that have no entry in read.
func missingFrom[V any](read map[string]V, names []string) []string {
	return slices.DeleteFunc(distinct(names), func(name string) bool {
		_, found := read[name]
		return found
	})
}

func (c *nodeCache) load(ctx context.Context, q extension.Queryer, names []string) error {
	unread := missingFrom(c.nodes, names)
	if len(unread) == 0 {
		return nil
	}
	found, err := replicas.ReadNodes(ctx, q, unread)
	if err != nil {
		return err
	}
	for _, node := range unread {
		c.nodes[node] = found[node]
		delete(c.trouble, node)
	}
	return nil
}

func (c *nodeCache) get(ctx context.Context, q extension.Queryer, node string) (*replicas.Node, error) {
	if err := c.load(ctx, q, []string{node}); err != nil {
		return nil, err
	}
	if c.nodes[node] == nil {
		return nil, api.NoNode(node)
	}
	return c.nodes[node], nil
}

// loadTrouble fills in c.trouble for the named nodes. The same query serves those in c.nodes, whose steps may need it next.
func (c *nodeCache) loadTrouble(ctx context.Context, q extension.Queryer, names []string) error {
	unread := missingFrom(c.trouble, names)
	if len(unread) == 0 {
		return nil
	}
	unread = append(unread, missingFrom(c.trouble, sortedKeys(c.nodes))...)
	found, err := delivery.ReadTrouble(ctx, q, unread)
	if err != nil {
		return err
	}
	for _, node := range unread {
		c.trouble[node] = found[node]
	}
	return nil
}

// loadDeclarations skips the nodes that have left the mesh.
func (c *nodeCache) loadDeclarations(ctx context.Context, q extension.Queryer, names []string) error {
	for chunk := range slices.Chunk(missingFrom(c.declarations, names), nodesPerQuery) {
		found, err := delivery.ReadPushedBriefly(ctx, q, chunk)
		if err != nil {
			return err
		}
		for node, last := range found {
			c.putDeclaration(node, last.Compact(&c.compactor))
		}
	}
	return nil
}

func (c *nodeCache) putDeclaration(node string, last delivery.CompactPushed) {
	c.declarations[node] = last
	if c.nodes[node] == nil {
		c.nodes[node] = &replicas.Node{Report: last.Report, Suspended: last.Suspended}
		c.nodes[node].NotePush(last.State.Outline.Declaration)
		delete(c.trouble, node)
	}
}
