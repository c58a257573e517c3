package delivery

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/datageneration"
	"github.com/mesh-control/mesh/reconcile/internal/data/moduledata"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/schema"
)

// composeInputs is what the composition of several nodes reads without locks.
type composeInputs struct {
	inventory.Snapshot
	labels          map[string]map[string]string // has an entry for each of the nodes that exists
	foundations     map[string][]schema.Resource
	generations     map[string]datageneration.Record
	keepsProtection bool // routes keep their deployed passwords and conditions
	contest         routeContest
}

func readComposeInputs(ctx context.Context, q inventory.Queryer, nodes []string) (in composeInputs, err error) {
	if in.Snapshot, err = inventory.ReadSnapshot(ctx, q, nodes); err != nil {
		return in, err
	}
	if in.foundations, err = inventory.Foundations(ctx, q); err != nil {
		return in, err
	}
	if in.generations, err = moduledata.Records(ctx, q); err != nil {
		return in, err
	}
	if in.contest, err = readRouteContest(ctx, q); err != nil {
		return in, err
	}
	in.labels, err = readLabels(ctx, q, nodes)
	return in, err
}

func readLabels(ctx context.Context, q inventory.Queryer, nodes []string) (map[string]map[string]string, error) {
	rows, err := q.Query(ctx, `SELECT name, labels FROM mesh.nodes WHERE name IN (SELECT unnest($1::text[]))`, nodes)
	if err != nil {
		return nil, fmt.Errorf("read the labels of nodes: %w", err)
	}
	byNode := make(map[string]map[string]string, len(nodes))
	var node string
	var labels map[string]string
	_, err = pgx.ForEachRow(rows, []any{&node, &labels}, func() error {
		byNode[node], labels = labels, nil
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the labels of nodes: %w", err)
	}
	return byNode, nil
}
