package releases

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/delivery"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/nodes"
)

// nodeCache reads each node's last push and report once in a transaction, however many releases concern the node.
type nodeCache struct {
	pushed      map[string]delivery.Pushed // lacks the nodes that have left the mesh
	read        map[string]bool
	complete    map[string]bool // the modules whose nodes have all been read
	unreachable *[]string       // nil until it is read
	outcomes    map[nodeGeneration]func(module string) (outcome, cause string)
}

type nodeGeneration struct {
	node       string
	generation int64
}

func newNodeCache() *nodeCache {
	return &nodeCache{
		pushed: map[string]delivery.Pushed{}, read: map[string]bool{}, complete: map[string]bool{},
		outcomes: map[nodeGeneration]func(string) (string, string){},
	}
}

func (c *nodeCache) load(ctx context.Context, q extension.Queryer, names []string) error {
	var unread []string
	for _, node := range names {
		if !c.read[node] {
			c.read[node] = true
			unread = append(unread, node)
		}
	}
	for chunk := range slices.Chunk(unread, nodesPerQuery) {
		found, err := delivery.ReadPushedToAll(ctx, q, chunk)
		if err != nil {
			return err
		}
		maps.Copy(c.pushed, found)
	}
	return nil
}

// loadModules loads the nodes whose last declaration has one of the modules.
func (c *nodeCache) loadModules(ctx context.Context, q extension.Queryer, modules ...string) error {
	if !slices.ContainsFunc(modules, func(module string) bool { return !c.complete[module] }) {
		return nil
	}
	var names []string
	err := q.QueryRow(ctx, `SELECT ARRAY(SELECT node FROM (`+lastPushedSQL+`) d WHERE body->'modules' ?| $1)`, modules).Scan(&names)
	if err != nil {
		return fmt.Errorf("list the nodes of module %s: %w", modules[0], err)
	}
	for _, module := range modules {
		c.complete[module] = true
	}
	return c.load(ctx, q, names)
}

func (c *nodeCache) get(ctx context.Context, q extension.Queryer, node string) (delivery.Pushed, error) {
	if err := c.load(ctx, q, []string{node}); err != nil {
		return delivery.Pushed{}, err
	}
	last, exists := c.pushed[node]
	if !exists {
		return last, api.NoNode(node)
	}
	return last, nil
}

// outcome is [schema.Report.ModuleOutcome] for a loaded node.
func (c *nodeCache) outcome(node, module string, generation int64) (outcome, cause string) {
	key := nodeGeneration{node, generation}
	if c.outcomes[key] == nil {
		c.outcomes[key] = c.pushed[node].Report.ModuleOutcomes(generation)
	}
	return c.outcomes[key](module)
}

// lastOutcome returns a module's result in a loaded node's last push.
func (c *nodeCache) lastOutcome(node, module string) (outcome, cause string) {
	return c.outcome(node, module, c.pushed[node].Generation)
}

func (c *nodeCache) unreachableNodes(ctx context.Context, q extension.Queryer) ([]string, error) {
	if c.unreachable == nil {
		names, err := nodes.Unreachable(ctx, q)
		if err != nil {
			return nil, err
		}
		c.unreachable = &names
	}
	return *c.unreachable, nil
}
