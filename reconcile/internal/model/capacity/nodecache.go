package capacity

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/placement"
)

// nodeCache caches the state of all nodes. Cached nodes are immutable; updates replace them.
//
// The cache may be stale, or may include reservations from a transaction that was rolled back. Callers must
// therefore lock and re-read a node before reserving capacity on it.
type nodeCache struct {
	mu           sync.Mutex
	nodes        []*placement.Node // sorted by ID
	readers      int               // number of callers still reading the nodes slice; while positive, updates must copy the slice first
	loadedAt     time.Time         // start of the last load
	loadDuration time.Duration

	surveys placement.Surveys // cached rankings of these nodes
}

const (
	// With at most alwaysReloadLimit nodes, the cache is reloaded before every placement. Reloading so few
	// nodes takes no longer than the placement itself.
	alwaysReloadLimit = 100
	// With more than alwaysReloadLimit nodes, the cache stays valid for cacheTTLFactor times as long as it
	// took to load.
	cacheTTLFactor = 20
)

// getNodes returns all nodes. It first reloads the cache if the cache has expired or is small enough to
// reload cheaply. The caller must call doneReading when it has finished with the slice.
func (c *nodeCache) getNodes(ctx context.Context, tx pgx.Tx) (nodes []*placement.Node, reloaded bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock() // held while loading, so that concurrent callers share one load
	if len(c.nodes) > alwaysReloadLimit && time.Since(c.loadedAt) < cacheTTLFactor*c.loadDuration {
		return c.borrowNodesLocked(), false, nil
	}
	if err = c.reloadNodesLocked(ctx, tx); err != nil {
		return nil, false, err
	}
	return c.borrowNodesLocked(), true, nil
}

// getNodesReloadingIfStale returns the cached nodes, reloading them first if the last load started before
// notBefore. The caller must call doneReading afterwards.
func (c *nodeCache) getNodesReloadingIfStale(ctx context.Context, tx pgx.Tx, notBefore time.Time) ([]*placement.Node, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.loadedAt.Before(notBefore) {
		if err := c.reloadNodesLocked(ctx, tx); err != nil {
			return nil, err
		}
	}
	return c.borrowNodesLocked(), nil
}

// reloadNodes is like getNodes, but always refreshes the cache from the database, using tx.
func (c *nodeCache) reloadNodes(ctx context.Context, tx pgx.Tx) ([]*placement.Node, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.reloadNodesLocked(ctx, tx); err != nil {
		return nil, err
	}
	return c.borrowNodesLocked(), nil
}

func (c *nodeCache) borrowNodesLocked() []*placement.Node {
	c.readers++
	return c.nodes
}

// doneReading tells the cache that the caller no longer uses the node slice it was given.
func (c *nodeCache) doneReading() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readers--
}

func (c *nodeCache) reloadNodesLocked(ctx context.Context, tx pgx.Tx) error {
	began := time.Now()
	nodes, err := readNodes(ctx, tx, nil)
	if err != nil {
		return err
	}
	c.nodes, c.loadedAt, c.loadDuration = nodes, began, time.Since(began)
	c.surveys.Forget()
	return nil
}

// updateNodes replaces the cache entries listed in names with their versions in freshNodes. An entry with no
// fresh version is removed.
func (c *nodeCache) updateNodes(names []string, freshNodes []*placement.Node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := c.nodes
	if c.readers > 0 {
		all = slices.Clone(all)
	}
	byID := func(n *placement.Node, id string) int { return strings.Compare(n.ID, id) }
	for _, name := range names {
		i, known := slices.BinarySearchFunc(all, name, byID)
		if !known {
			continue
		}
		if j := slices.IndexFunc(freshNodes, func(n *placement.Node) bool { return n.ID == name }); j >= 0 {
			all[i] = freshNodes[j]
		} else {
			all = slices.Delete(all, i, i+1)
		}
	}
	c.nodes = all
}
