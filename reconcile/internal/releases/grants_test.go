package releases_test

import (
	"encoding/json"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// refuseGrant has the provider on n4 apply a generation, but refuse the login of one consumer.
func (l *lab) refuseGrant(generation int64, consumer string) {
	l.T.Helper()
	modules, err := json.Marshal(map[string]schema.ModuleStatus{
		"db": {Outcome: api.NodeApplied, RefusedGrants: map[string]string{consumer: "no such database"}},
	})
	l.check(err)
	l.seen["n4"] = generation
	l.report("n4", schema.Report{
		Seen: generation, Outcome: api.NodeFailed, Inventory: map[string]json.RawMessage{schema.InventoryModules: modules},
	})
}

func TestRefusedGrantFailsOnlyItsConsumer(t *testing.T) {
	l := newDeployedLab(t)
	reconciletest.Do(l.Mesh, api.SecretRotate, api.SecretRotateIn{Module: "shop", Name: "sql"})
	for _, c := range []struct{ refused, want string }{{"shop", api.ReleaseRolledBack}, {"blog", api.ReleaseSucceeded}} {
		id := l.deploy("shop")
		l.refuseGrant(l.runUntil(id, 0).Steps[0].Generation, c.refused)
		l.finish(id, c.want)
	}

	l.refuseGrant(l.seen["n4"], "shop") // a grant that the next release does not send
	l.build("shop", "2")
	id := l.deploy("shop")
	l.refuseGrant(l.runUntil(id, 0).Steps[0].Generation, "shop")
	l.finish(id, api.ReleaseRolledBack)
	l.wantVersions("shop", "n1=1 n2=1 n3=1")
}
