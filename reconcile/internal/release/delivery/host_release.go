package delivery

import (
	"context"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// withHostReleases returns the nodes with HostRelease set. A host that the mesh built knows only its commit, so the
// release comes from the catalogue's description of that commit.
func withHostReleases(ctx context.Context, q inventory.Queryer, observed []ObservedNode) ([]api.Node, error) {
	nodes := APINodes(observed)
	versions := make([]string, len(nodes))
	for i, node := range nodes {
		versions[i] = node.Host
	}
	commits, err := builds.Commits(ctx, q, versions)
	if err != nil {
		return nil, err
	}
	for i, node := range nodes {
		nodes[i].HostRelease = ownmodules.ReleaseOfCommit(commits[node.Host].Subject)
	}
	return nodes, nil
}
