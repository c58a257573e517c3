package retention_test

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/pressure"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/retention"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

func (l *retentionFixture) awaitRun(condition string) {
	l.t.Helper()
	reconciletest.Until(l.t, "a run is done with "+condition, func() (found bool) {
		err := l.pool.QueryRow(l.t.Context(), `SELECT EXISTS (SELECT FROM mesh.retentions WHERE state = 'done' AND `+condition+`)`).Scan(&found)
		return err == nil && found
	})
}

// reportLowDisk stores and handles a report of n1, which runs the registry. It adds the disk's status to the inventory.
func (l *retentionFixture) reportLowDisk(inventory map[string]json.RawMessage) {
	l.t.Helper()
	inventory[pressure.InventoryKey], _ = json.Marshal(pressure.Status{Disks: []pressure.Disk{{Level: pressure.Low, Used: 9 << 30, Free: 1 << 30}}})
	report := schema.Report{Node: "n1", Resources: []schema.ResourceStatus{{ID: "registry/server"}}, Inventory: inventory}
	l.execSQL(`UPDATE mesh.reports SET body = $1, received_at = mesh.mesh_now() + interval '1 hour'`, report) // n1 never becomes silent
	handle := retention.New(retention.Config{Automatic: true}).Extension().StatusHandlers[0]
	l.transact(func(tx pgx.Tx) error { return handle(l.t.Context(), l.host.Context(), tx, report) })
}

func TestAutomaticRetentionFollowsTheDiskAndKeepsRollbacks(t *testing.T) {
	t.Parallel()
	l := newRetentionFixture(t, registrytest.Start(t))
	web := l.buildVersions("web", "1", "2", "3", "4", "5", "6", "7", "8")
	l.addNode("n1")
	l.recordPushedDeclaration("n1", web[0])
	l.reportApplied("n1", l.recordPushedDeclaration("n1", web[1]))
	l.createRetentionPlan(api.RegistryPlanIn{})
	l.execSQL(`UPDATE mesh.unneeded SET since = since - interval '8 days'`)

	l.stopController(l.host)
	l.scanInterval, l.automatic = time.Hour, true
	l.host = l.startController(l.newRegistryClient)
	l.awaitRun("keep = 5")
	l.expectDeleted(web[2])
	if plan := l.createRetentionPlan(api.RegistryPlanIn{}); plan.State != api.RetentionPlanned {
		t.Errorf("state of an operator's plan = %s, want it to wait for confirmation", plan.State)
	}
	l.expectPullable(slices.Concat(web[:2], web[3:])...)

	l.execSQL(`DELETE FROM mesh.unneeded`)
	l.reportLowDisk(map[string]json.RawMessage{"restored": []byte("true")})
	l.awaitRun("keep = 2")
	l.expectPullable(web[3]) // n1 has not reported since a restore

	next := web[7]
	next.ID = "next"
	l.addPendingBuild(next)
	l.reportLowDisk(map[string]json.RawMessage{})
	l.execSQL(`DELETE FROM mesh.retentions`)
	l.awaitRun("keep = 2")
	l.expectPullable(web[3]) // web is being built

	// No report follows the end of the build.
	l.execSQL(`UPDATE mesh.builds SET outcome = 'failed', recorded_at = mesh.mesh_now() WHERE outcome = ''`)
	l.awaitRun("keep = 2 AND deleted_at IS NOT NULL AND (freed->>'bytes')::bigint > 0")
	l.expectDeleted(web[2:6]...)
	l.expectPullable(slices.Concat(web[:2], web[6:])...)
}
