package releases_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/release/jobs"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// restartAtEachStep restarts the controller once while a release is new, and again during each step.
func (l *lab) restartAtEachStep(id int64) {
	l.T.Helper()
	for step, done := 0, false; !done; step++ {
		l.Stop()
		l.Start()
		done = l.runUntil(id, step).Done()
	}
}

func TestLongControllerRestartAtEachStep(t *testing.T) {
	l := newDeployedLab(t)
	l.build("shop", "2")
	l.move("n3", "n4")
	l.restartAtEachStep(l.deploy("shop"))
	l.wantLog("n4 grant:n4, migrate, n4 shop=2, n1 shop=2, n2 shop=2, n3 -shop, n4 -grant:n3")

	l.build("shop", "3")
	l.broken = "n4 shop=3"
	l.restartAtEachStep(l.deploy("shop"))
	l.wantLog("migrate, n1 shop=3, n2 shop=3, n4 shop=3 fails, n2 shop=2, n1 shop=2")
}

func TestLongHostLostAtEachStep(t *testing.T) {
	l := newDeployedLab(t)
	from, to := "n3", "n4"
	for i, test := range []struct {
		kind, want string
		runs       int
	}{
		{api.StepProvider, api.ReleaseRolledBack, 0},
		{api.StepJob, api.ReleaseFailed, 1},
		{api.StepReplica, api.ReleaseRolledBack, 1}, // the new version may have cut the node off
		{api.StepReplica, api.ReleaseRolledBack, 1},
		{api.StepReplica, api.ReleaseRolledBack, 1},
		{api.StepRemove, api.ReleaseSucceeded, 1},
		{api.StepRevoke, api.ReleaseSucceeded, 1},
	} {
		version, want, runs := strconv.Itoa(i+2), l.versions("shop"), len(l.runs())
		l.build("shop", version)
		l.move(from, to)
		id := l.deploy("shop")
		step := l.runUntil(id, i).Steps[i]
		if step.Kind != test.kind {
			t.Fatalf("step %d = %s, want kind %s", i, step, test.kind)
		}
		l.powerOff(step.Node)
		l.Transact(func(tx pgx.Tx) error { // saves waiting for the release's next check
			return l.Host.Context().Work.Enqueue(t.Context(), tx, "release", strconv.FormatInt(id, 10), time.Time{})
		})
		l.finish(id, test.want)
		l.powerOff("")
		l.respond()
		if test.want == api.ReleaseSucceeded {
			want = fmt.Sprintf("n1=%s n2=%[1]s %s=%[1]s", version, to)
		}
		l.wantVersions("shop", want)
		if got := len(l.runs()) - runs; got != test.runs {
			t.Errorf("%s: %d migrations, want %d", step, got, test.runs)
		}
		l.finish(l.deploy("shop"), api.ReleaseSucceeded) // a lost node never marks the version as failed
		from, to = to, from
	}
}

func TestDeadNodeBlocksNeitherHealNorDeploy(t *testing.T) {
	l := newDeployedLab(t)
	l.build("shop", "2")
	l.build("db", "2")
	l.powerOff("n2")
	l.move("n2", "n4")
	var id int64
	l.Transact(func(tx pgx.Tx) error {
		heal := api.ReleaseWorkflow{Module: "shop", Kind: api.ReleaseScale, By: "heal", Nodes: []string{"n2", "n4"}}
		key, err := l.Host.Context().Workflows.Start(t.Context(), tx, api.WorkflowRelease, heal)
		id, _ = strconv.ParseInt(key, 10, 64)
		return err
	})
	l.finish(id, api.ReleaseSucceeded)
	l.wantLog("n4 grant:n4, n4 shop=1, n4 -grant:n2")
	l.powerOff("n1")
	l.respond()
	l.wantLog("n2 -shop")

	l.finish(l.deploy("shop"), api.ReleaseSucceeded)
	l.wantLog("migrate, n3 shop=2, n4 shop=2")
	l.powerOff("")
	l.respond()
	l.wantLog("n1 shop=2")
}

func TestQueuedReleaseSurvivesLongControllerOutage(t *testing.T) {
	l := newDeployedLab(t)
	l.build("shop", "2")
	first, second := l.deploy("shop"), l.deploy("shop")
	l.runUntil(first, 0)
	l.Stop()
	pool, err := store.Open(t.Context(), l.Config.Database)
	l.check(err)
	defer pool.Close()
	_, err = pool.Exec(t.Context(), fmt.Sprintf(`
UPDATE mesh.releases SET finished_at = now(), status = status || '{"state": "failed"}' WHERE id = %d;
UPDATE mesh.node_health SET heard = now() - interval '1 minute'`, first))
	l.check(err)
	l.Start()
	reconciletest.Until(t, "the new controller has checked the release", func() bool {
		r := reconciletest.Do(l.Mesh, api.ReleaseWatch, api.ReleaseWatchIn{ID: second})
		return r.Done() || strings.Contains(r.Message, "restart")
	})
	l.respond()
	l.finish(second, api.ReleaseSucceeded)
	l.wantVersions("shop", "n1=2 n2=2 n3=2")
}

func TestBadNodeDoesNotBarRunningVersionFromOthers(t *testing.T) {
	l := newLab(t)
	l.build("blog", "1")
	l.assign("blog", "n1")
	l.finish(l.deploy("blog"), api.ReleaseSucceeded)
	l.assign("blog", "n2")
	l.broken = "n2 blog=1"
	l.finish(l.deploy("blog"), api.ReleaseRolledBack)
	l.wantRefused(api.ReleaseIn{Module: "blog"}, "failed before")

	reconciletest.Do(l.Mesh, api.AssignmentRemove, api.UnassignIn{Module: "blog", Node: "n2"})
	l.assign("blog", "n3")
	l.finish(l.deploy("blog"), api.ReleaseSucceeded)
	l.wantVersions("blog", "n1=1 n3=1")
}

func TestLostMigrationDoesNotDelayTheNextDeploy(t *testing.T) {
	l := newDeployedLab(t)
	l.build("shop", "2")
	id := l.deploy("shop")
	step := l.runUntil(id, 0).Steps[0]
	l.Transact(func(tx pgx.Tx) error {
		return jobs.RecordStatus(t.Context(), l.Host.Context(), tx, step.Node, command.JobStatus{Run: step.Run, State: api.JobRunning})
	})
	l.powerOff(step.Node)
	l.finish(id, api.ReleaseFailed)
	if runs := l.runs(); runs[0].State != api.JobUnknown {
		t.Fatalf("run on the lost node = %+v, want state unknown", runs[0])
	}
	l.wantRefused(api.ReleaseIn{Module: "shop"}, "its outcome is unknown")
	l.finish(l.start(api.ReleaseIn{Module: "shop", Retry: true}), api.ReleaseSucceeded)
	l.wantVersions("shop", "n1=1 n2=2 n3=2")
}

func TestFailedDeployRestoresTheVersionThatRan(t *testing.T) {
	l := newLab(t)
	l.build("blog", "1")
	l.assign("blog", "n1", "n2")
	l.finish(l.deploy("blog"), api.ReleaseSucceeded)
	l.build("blog", "2")
	reconciletest.Do(l.Mesh, api.AssignmentRemove, api.UnassignIn{Module: "shop", Node: "n1"})
	l.broken = "n1 blog=2"
	l.finish(l.pushWith(api.PushIn{Whole: true}, "n1")[0].Release, api.ReleaseFailed) // only the host rolls it back

	l.build("blog", "3")
	l.broken, l.log = "n2 blog=3", nil
	l.finish(l.deploy("blog"), api.ReleaseRolledBack)
	l.wantLog("n1 blog=3, n2 blog=3 fails, n1 blog=1")
}
