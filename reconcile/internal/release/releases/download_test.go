package releases_test

import (
	"encoding/json"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/release/jobs"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestFailedDownloadHoldsNoVersionBack(t *testing.T) {
	eachWay(t, func(t *testing.T, l *lab, start func(string, int) int64) {
		l.broken = "n2 blog=2"
		l.editReport = func(r *schema.Report) {
			if r.Outcome != api.NodeRolledBack {
				return
			}
			fault := schema.Fault{Reason: schema.FaultDownloadFailed}
			reconciletest.Failed(r, api.NodeFailed, "blog/run", "no space left on device", fault)
			r.Inventory[schema.InventoryModules], _ = json.Marshal(map[string]schema.ModuleStatus{
				"blog": {Outcome: r.Outcome, Cause: r.Cause, Fault: fault, Ready: true},
			})
		}
		l.build("blog", "2")
		l.serve(start("blog", 0), api.ReleaseRolledBack)
		l.wantVersions("blog", "n1=1 n2=1 n3=1")
		l.wantHeldBack("blog")

		l.broken = ""
		l.serve(start("blog", 0), api.ReleaseSucceeded)
		l.wantVersions("blog", "n1=2 n2=2 n3=2")
	})
}

func TestFailedDownloadOfAJobHoldsNoVersionBack(t *testing.T) {
	eachWay(t, func(t *testing.T, l *lab, start func(string, int) int64) {
		l.holdJobs = true
		l.build("shop", "2")
		id := start("shop", 0)
		l.serveUntil("the job is pending", func() bool { return !l.runs()[0].Done() })
		run := l.runs()[0]
		status := command.JobStatus{Run: run.ID, State: api.JobFailed, Message: "not started", DownloadFailed: true}
		l.Transact(func(tx pgx.Tx) error { return jobs.RecordStatus(t.Context(), l.Host.Context(), tx, run.Node, status) })
		l.serve(id, api.ReleaseFailed)
		l.wantHeldBack("shop")

		l.holdJobs = false
		l.serve(start("shop", 0), api.ReleaseSucceeded)
		l.wantVersions("shop", "n1=2 n2=2 n3=2")
	})
}
