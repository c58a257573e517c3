package appbackup

import (
	"context"
	"encoding/json"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/pressure"
	"github.com/mesh-control/mesh/schema"
)

func TestReportUnlistsAPointThatTheDiskGuardHasDeleted(t *testing.T) {
	const parts = "database shop of n2, volume files of n1"
	m := newRemovableMesh(t)
	m.record(application("shop", "2", withVolume, withOutsideImage("1")))
	m.release(deployShop)
	status, err := json.Marshal(pressure.Status{EvictedPoints: []string{m.wantPoints(parts)[0].ID}})
	m.check(err)
	report := func(node string) {
		m.inTx(func(ctx context.Context, tx pgx.Tx) error {
			return m.Context().HandleReport(ctx, tx, schema.Report{Node: node, Inventory: map[string]json.RawMessage{pressure.InventoryKey: status}})
		})
	}

	report("n3") // has no part of it
	m.wantPoints(parts)
	report("n1")
	m.wantPoints()
}
