package releases

import (
	"context"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/internal/protocol/errorrate"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/delivery"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/release/splice"
	"github.com/mesh-control/mesh/schema"
)

// nodeCache reads each node's last push and report once in a transaction, however many releases concern the node.
type nodeCache struct {
	nodes    map[string]*cachedNode // nil for a node that has left the mesh
	complete map[string]bool        // the modules whose nodes have all been read
	// trouble holds what the nodes' reports show to be wrong; see [delivery.ReadTrouble]. It is never older than the entry in nodes.
	trouble   map[string]schema.Report
	compactor splice.Compactor
}

type cachedNode struct {
	delivery.CompactPushed
	// These are decoded from the report on first use.
	outcomes   map[int64]func(module string) (outcome, cause string) // by generation
	ready      map[string]bool
	errorRates map[string]errorrate.Status
}

func newNodeCache() *nodeCache {
	return &nodeCache{nodes: map[string]*cachedNode{}, complete: map[string]bool{}, trouble: map[string]schema.Report{}}
}

func (c *nodeCache) put(node string, last delivery.Pushed) {
	c.nodes[node] = &cachedNode{CompactPushed: last.Compact(&c.compactor)}
}

func (c *nodeCache) load(ctx context.Context, q extension.Queryer, names []string) error {
	var unread []string
	for _, node := range names {
		if _, read := c.nodes[node]; !read {
			c.nodes[node] = nil
			delete(c.trouble, node)
			unread = append(unread, node)
		}
	}
	for chunk := range slices.Chunk(unread, nodesPerQuery) {
		found, err := delivery.ReadPushedBriefly(ctx, q, chunk)
		if err != nil {
			return err
		}
		for node, last := range found {
			c.put(node, last)
		}
	}
	return nil
}

// loadTrouble fills in c.trouble for the named nodes. The same query serves those in c.nodes, whose steps may need it next.
func (c *nodeCache) loadTrouble(ctx context.Context, q extension.Queryer, names []string) error {
	isRead := func(node string) bool {
		_, read := c.trouble[node]
		return read
	}
	unread := slices.DeleteFunc(slices.Clone(names), isRead)
	if len(unread) == 0 {
		return nil
	}
	unread = append(unread, slices.DeleteFunc(sortedKeys(c.nodes), isRead)...)
	found, err := delivery.ReadTrouble(ctx, q, unread)
	if err != nil {
		return err
	}
	for _, node := range unread {
		c.trouble[node] = found[node]
	}
	return nil
}

// loadModules loads the nodes whose last declaration has one of the modules.
func (c *nodeCache) loadModules(ctx context.Context, q extension.Queryer, modules ...string) error {
	if !slices.ContainsFunc(modules, func(module string) bool { return !c.complete[module] }) {
		return nil
	}
	var names []string
	err := q.QueryRow(ctx, `
SELECT ARRAY(SELECT node FROM (`+lastPushedSQL+`) d WHERE node NOT IN (SELECT unnest($2::text[])) AND body->'modules' ?| $1)`,
		modules, sortedKeys(c.nodes)).Scan(&names)
	if err != nil {
		return fmt.Errorf("list the nodes of module %s: %w", modules[0], err)
	}
	for _, module := range modules {
		c.complete[module] = true
	}
	return c.load(ctx, q, names)
}

func (c *nodeCache) get(ctx context.Context, q extension.Queryer, node string) (*cachedNode, error) {
	if err := c.load(ctx, q, []string{node}); err != nil {
		return nil, err
	}
	if c.nodes[node] == nil {
		return nil, api.NoNode(node)
	}
	return c.nodes[node], nil
}

// outcome is [schema.Report.ModuleOutcome]. A node that has left the mesh has none.
func (n *cachedNode) outcome(module string, generation int64) (outcome, cause string) {
	if n == nil {
		return "", ""
	}
	if n.outcomes == nil {
		n.outcomes = map[int64]func(string) (string, string){}
	}
	if n.outcomes[generation] == nil {
		n.outcomes[generation] = n.Report.ModuleOutcomes(generation)
	}
	return n.outcomes[generation](module)
}

// lastOutcome returns a module's result in the node's last push.
func (n *cachedNode) lastOutcome(module string) (outcome, cause string) {
	if n == nil {
		return "", ""
	}
	return n.outcome(module, n.State.Outline.Generation)
}

// serves reports whether a version of the module runs on the node and is healthy.
func (n *cachedNode) serves(module string) bool {
	if n == nil {
		return false
	}
	if n.ready == nil {
		n.ready = n.Report.ReadyModules()
	}
	return n.ready[module]
}

// errorRate returns what the node has reported about the requests of a module.
func (n *cachedNode) errorRate(module string) errorrate.Status {
	if n == nil || n.Report.Inventory[errorrate.InventoryKey] == nil {
		return errorrate.Status{}
	}
	if n.errorRates == nil {
		n.errorRates = errorrate.ReportOf(n.Report)
	}
	return n.errorRates[module]
}

// readPushedHashes returns the hash of each node's last pushed declaration.
func readPushedHashes(ctx context.Context, q extension.Queryer, names []string) (hashes map[string]string, err error) {
	err = q.QueryRow(ctx, `SELECT jsonb_object_agg(node, hash) FROM (`+lastPushedSQL+`) d WHERE node IN (SELECT unnest($1::text[]))`, names).Scan(&hashes)
	if err != nil {
		return nil, fmt.Errorf("read the hashes of the last declarations: %w", err)
	}
	return hashes, nil
}
