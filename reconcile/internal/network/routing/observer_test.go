package routing_test

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/network/routing"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestObserverReadsTheMeshOnceForAllModules(t *testing.T) {
	t.Parallel()
	m := reconciletest.New(t)
	m.Join("n1")
	pushed := schema.Declaration{Node: "n1", Generation: 1, Resources: []schema.Resource{
		{ID: "shop/run", Routes: []schema.Route{{Host: "shop.example.org", Port: 80}}},
		{ID: "blog/run", Routes: []schema.Route{{Host: "blog.example.org", Port: 80}}},
	}}
	m.Transact(func(tx pgx.Tx) error { return inventory.RecordRoutes(t.Context(), tx, pushed) })
	// A node that has not applied anything may still be starting its ingress, which Progress finds without reading the mesh.
	must(m.Pool.Exec(t.Context(), `DELETE FROM mesh.reports`))

	var observer routing.Observer
	countQueries := func(module string) int64 {
		ctx, queries := store.CountQueries(t.Context())
		must(observer.Progress(ctx, m.Pool, module))
		return queries.Load()
	}
	if first, second := countQueries("shop"), countQueries("blog"); first <= 1 || second != 1 {
		t.Errorf("queries = %d and then %d, want several and then 1", first, second)
	}
}
