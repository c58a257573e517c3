package controlplane

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestMain(m *testing.M) { testenv.Run(m) }

func TestPushNodeWaitsForTheHostsResult(t *testing.T) {
	for outcome, want := range map[string]string{api.NodeApplied: "<nil>", api.NodeFailed: "it exited"} {
		t.Run(outcome, func(t *testing.T) {
			m := reconciletest.New(t)
			node := m.Join("n1")
			node.Listen(func(d schema.Declaration) {
				node.Report(func(r *schema.Report) {
					reconciletest.Applied(r, d)
					if outcome == api.NodeFailed {
						r.Applied = 0
						r.Outcome = outcome
						r.Cause = "it exited"
					}
				})
			})
			m.Hold(reconciletest.Result(reconciletest.Manifest("shop", "1", nil)))
			reconciletest.Do(m, api.AssignmentAdd, api.AssignIn{Module: "shop", Node: "n1"})
			for _, attempt := range []string{"first", "repeated"} {
				if err := PushNode(t.Context(), m, "n1"); !strings.Contains(fmt.Sprint(err), want) {
					t.Errorf("%s push: error = %v, want %q", attempt, err, want)
				}
			}
			if got := m.Node("n1").Outcome; got != outcome {
				t.Errorf("outcome = %q, want %q", got, outcome)
			}
			if err := apiclient.CheckUpgradable(t.Context(), m); err != nil {
				t.Errorf("this release's controller is not upgradable: %v", err)
			}
		})
	}
}
