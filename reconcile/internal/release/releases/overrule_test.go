package releases_test

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestRollbackOverrulesARunningRelease(t *testing.T) {
	l := newDeployedLab(t)
	rollback := api.ReleaseIn{Module: "shop", Kind: api.ReleaseRollback}
	t.Run("after its migration has ended", func(t *testing.T) {
		l.build("shop", "2")
		l.holdJobs = true
		deploy := l.deploy("shop")
		l.runUntil(deploy, 0)
		if plan := reconciletest.Do(l.Mesh, api.ReleasePreview, rollback); len(plan.Steps) == 0 {
			t.Error("the plan has no steps, so a client would not start it")
		}
		queued := reconciletest.Do(l.Mesh, api.ReleaseStart, rollback)
		if want := "waiting for shop v2"; queued.Message != want {
			t.Errorf("message = %q, want %q", queued.Message, want)
		}
		l.holdJobs = false
		if job := l.finish(deploy, api.ReleaseFailed).Steps[0]; job.State != api.StepDone {
			t.Errorf("job = %+v, want it done", job)
		}
		l.finish(queued.ID, api.ReleaseSucceeded)
		l.wantLog("migrate")
	})
	t.Run("before its last replica", func(t *testing.T) {
		l.build("shop", "3")
		deploy := l.deploy("shop")
		l.runUntil(deploy, 2)
		id := l.start(rollback)
		if last := l.finish(deploy, api.ReleaseRolledBack).Steps[3]; last.State != api.StepSkipped {
			t.Errorf("last replica = %+v, want it skipped", last)
		}
		l.finish(id, api.ReleaseSucceeded)
		l.wantVersions("shop", "n1=1 n2=1 n3=1")
		l.wantBehind()
	})
}
