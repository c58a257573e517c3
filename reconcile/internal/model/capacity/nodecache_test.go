package capacity

import (
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/placement"
)

// An up-to-date cache must not query the database. The test passes a nil transaction, so a query would panic.
func TestNodeCacheReusesFreshNodes(t *testing.T) {
	t.Parallel()
	s := nodeCache{loadedAt: time.Now(), loadDuration: time.Hour}
	for range alwaysReloadLimit + 1 {
		s.nodes = append(s.nodes, &placement.Node{})
	}
	if nodes, exact, err := s.getNodes(t.Context(), nil); len(nodes) != len(s.nodes) || exact || err != nil {
		t.Errorf("getNodes() = %d nodes, %v, %v; want all cached nodes, false, nil", len(nodes), exact, err)
	}
	if nodes, err := s.getNodesReloadingIfStale(t.Context(), nil, s.loadedAt); len(nodes) != len(s.nodes) || err != nil {
		t.Errorf("getNodesReloadingIfStale() = %d nodes, %v; want all cached nodes", len(nodes), err)
	}
}

// A deleted node that stayed in the cache would be chosen repeatedly.
func TestNodeCacheRemovesDeletedNodes(t *testing.T) {
	t.Parallel()
	s := nodeCache{nodes: []*placement.Node{{ID: "a"}, {ID: "b"}, {ID: "c"}}}
	s.updateNodes([]string{"a", "b"}, []*placement.Node{{ID: "b", Closed: "new"}})
	if len(s.nodes) != 2 || s.nodes[0].Closed != "new" || s.nodes[1].ID != "c" {
		t.Errorf("nodes = %+v, want the updated b and c", s.nodes)
	}
	s.loadedAt = time.Now()
	seen, err := s.getNodesReloadingIfStale(t.Context(), nil, s.loadedAt)
	if err != nil {
		t.Fatal(err)
	}
	s.updateNodes([]string{"b", "c"}, nil)
	if len(s.nodes) != 0 || seen[0].ID != "b" || seen[1].ID != "c" {
		t.Errorf("cache = %+v, reader's slice = %+v; want empty and [b c]", s.nodes, seen)
	}
	s.doneReading()
	if s.readers != 0 {
		t.Errorf("readers = %d, want 0", s.readers)
	}
}
