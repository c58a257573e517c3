package desired

import (
	"context"

	"github.com/mesh-control/mesh/internal/protocol/datageneration"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/schema"
)

// meshInputs is the state that both compositions and drafts read.
type meshInputs struct {
	inventory.Snapshot
	foundations map[string][]schema.Resource
	generations map[string]datageneration.Record
}

func readMeshInputs(ctx context.Context, q inventory.Queryer, nodes []string) (in meshInputs, err error) {
	if in.Snapshot, err = inventory.ReadSnapshot(ctx, q, nodes); err != nil {
		return in, err
	}
	if in.foundations, err = inventory.Foundations(ctx, q); err != nil {
		return in, err
	}
	in.generations, err = moduledata.Records(ctx, q)
	return in, err
}

// composeInputs is what the composition of several nodes reads without locks.
type composeInputs struct {
	meshInputs
	labels    map[string]map[string]string // has an entry for each of the nodes that exists
	rollsBack bool                         // routes keep their protection, and no provider without TLS or outdated host holds anything back
	contest   routeContest
}

func readComposeInputs(ctx context.Context, q inventory.Queryer, nodes []string) (in composeInputs, err error) {
	if in.meshInputs, err = readMeshInputs(ctx, q, nodes); err != nil {
		return in, err
	}
	if in.contest, err = readRouteContest(ctx, q); err != nil {
		return in, err
	}
	in.labels, err = store.Value[map[string]map[string]string](ctx, q, "read the labels of nodes",
		`SELECT jsonb_object_agg(name, labels) FROM mesh.nodes WHERE name IN (SELECT unnest($1::text[]))`, nodes)
	return in, err
}
