package delivery_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestDelayedReportsAreNoClockSkew(t *testing.T) {
	for name, c := range map[string]struct {
		ages []int // of each report at its arrival, in seconds; one arrives every 20 seconds
		want bool
	}{
		"one late report":       {ages: []int{0, 0, 0, 0, 141}},
		"a lasting backlog":     {ages: []int{60, 95, 141, 130, 150, 141}},
		"a slowly growing one":  {ages: []int{60, 62, 64, 66, 68, 70}},
		"a slow clock":          {ages: []int{0, 141, 142, 140, 141}, want: true},
		"a clock that is fixed": {ages: []int{141, 141, 141, 141, 0}},
		"a fast clock":          {ages: []int{-141}, want: true},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMesh(t)
			reconciletest.Do(m.Mesh, api.NodeAdd, m.Machine("n1").Keys)
			now := time.Now().UTC().Truncate(time.Second)
			for i, age := range c.ages {
				now = now.Add(20 * time.Second)
				report := schema.Report{
					Schema: 1, Node: "n1", Epoch: 1, Sequence: int64(i + 1),
					Agent: schema.Agent{Schema: 1, Platform: "linux/amd64", Clock: now.Add(-time.Duration(age) * time.Second)},
				}
				m.Transact(func(tx pgx.Tx) error {
					_, err := tx.Exec(t.Context(), fmt.Sprintf(`
CREATE OR REPLACE FUNCTION mesh.mesh_now() RETURNS timestamptz LANGUAGE sql STABLE AS $$ SELECT '%s'::timestamptz $$`, now.Format(time.RFC3339)))
					if err != nil {
						return err
					}
					return inventory.Report(t.Context(), m.Host.Context(), tx, report.WithProtocol(schema.Protocol))
				})
			}
			reasons := m.Node("n1").Reasons
			if got := slices.ContainsFunc(reasons, func(r api.Reason) bool { return r.Code == delivery.ClockSkew }); got != c.want {
				t.Errorf("reasons = %v, want ClockSkew: %t", reasons, c.want)
			}
		})
	}
}
