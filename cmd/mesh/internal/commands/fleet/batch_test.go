package fleet

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestBatchScopeListsOperationsInOrder(t *testing.T) {
	scope := []api.BatchLeaf{{Kind: "upgrade", Subject: "n1"}, {Kind: "prune", Subject: "n2"}, {Kind: "upgrade", Subject: "n3"}}
	if got, want := describeBatchScope(scope), "prune upgrade on n1,n2,n3"; got != want {
		t.Errorf("scope = %q, want %q", got, want)
	}
}
