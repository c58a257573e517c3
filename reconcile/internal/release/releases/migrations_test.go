package releases_test

import (
	"os"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func (l *lab) migrate(file string) {
	l.T.Helper()
	migration, err := os.ReadFile(file)
	l.check(err)
	l.exec(string(migration))
}

func TestMigrationFailsUnfinishedReleasesInAnOldForm(t *testing.T) {
	l := newLab(t)
	l.exec(`
INSERT INTO mesh.releases (id, module, locks, versions, status, progress, push, finished_at)
SELECT id, module, '{old}', '{}', jsonb_build_object('id', id, 'module', module, 'kind', kind, 'state', state, 'message', message),
  progress::jsonb, push, CASE WHEN progress IS NULL THEN now() END
FROM (VALUES
  (101, '', 'push', 'running', '', '{"targets": {}, "plan": [{"kind": "push", "node": "n1", "state": "pending"}]}', NULL),
  (102, 'old', 'deploy', 'queued', '', '{"targets": {}}', 101),
  (103, 'old', 'deploy', 'running', '', '{"targets": {}, "part": {"large": true}, "packed": {"targets": [], "plan": []}}', NULL),
  (104, 'old', 'rollback', 'queued', '', '{"targets": {}}', NULL),
  (105, '', 'push', 'succeeded', '', NULL, NULL),
  (106, 'old', 'deploy', 'rolled-back', E'cancelled by ops\ncould not restore old on n1', NULL, NULL),
  (107, '', 'push', 'running', '', '{"targets": null, "pushing": {"wave": 1}}', NULL),
  (108, 'old', 'deploy', 'running', '', '{"targets": {}, "requested": "packed", "large": {"targets": {}}}', 107),
  (109, 'old', 'rollback', 'queued', '', '{"targets": null, "rollback": {}}', NULL)
) AS old (id, module, kind, state, message, progress, push)`)
	l.migrate("migrations/0615_old_forms.sql")

	listed := map[int64]api.Release{}
	for _, r := range reconciletest.Do(l.Mesh, api.ReleaseList, api.ReleaseListIn{}).Releases {
		listed[r.ID] = r
	}
	for _, c := range []struct {
		name        string
		id          int64
		state       string
		cancelledBy string
	}{
		{"push with steps", 101, api.ReleaseFailed, ""},
		{"its release", 102, api.ReleaseFailed, ""},
		{"packed release", 103, api.ReleaseFailed, ""},
		{"rollback without its request", 104, api.ReleaseFailed, ""},
		{"finished push", 105, api.ReleaseSucceeded, ""},
		{"cancelled release", 106, api.ReleaseRolledBack, "ops"},
		{"push of 0.6", 107, api.ReleaseRunning, ""},
		{"large release of 0.6", 108, api.ReleaseRunning, ""},
		{"rollback of 0.6", 109, api.ReleaseQueued, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := listed[c.id]; got.State != c.state || got.CancelledBy != c.cancelledBy {
				t.Errorf("state = %q, cancelled by %q, want %q and %q", got.State, got.CancelledBy, c.state, c.cancelledBy)
			}
		})
	}
}

func TestMigrationPausesARolloutWithoutAPush(t *testing.T) {
	const migration = "migrations/rollout/0615_pause_old_rollouts.sql"
	l := newPushLab(t)
	l.build("blog", "2")
	_, err := l.Pool.Exec(t.Context(), `
WITH rollout AS (INSERT INTO mesh.rollouts (id, by, state, soak) VALUES ('old', 'anna', 'running', '0'))
INSERT INTO mesh.rollout_nodes (rollout, node, wave, hash, state)
SELECT 'old', key, right(key, 1)::int, value, 'waiting' FROM jsonb_each_text($1)`, l.plans("n1", "n2", "n3"))
	l.check(err)
	l.migrate(migration)
	l.awaitRollout(api.RolloutPaused)

	reconciletest.Do(l.Mesh, api.RolloutResume, api.RolloutResumeIn{ID: "old"})
	l.migrate(migration) // it now has the form of 0.6
	l.awaitRollout(api.RolloutDone)
	l.wantLog("n1 blog=2, n2 blog=2, n3 blog=2")
}

func TestOperationOfAnUnknownKindFailsAndBlocksNoOther(t *testing.T) {
	l := newDeployedLab(t)
	l.exec(`
INSERT INTO mesh.operations (id, module, node, revision, status, requester, task, finished_at) VALUES
  (100, 'shop', '', 1, '{"kind": "unknown", "module": "shop", "state": "running"}', '{}', '{"steps": 1}', NULL),
  (101, 'shop', '', 1, '{"kind": "deploy with a change", "module": "shop", "state": "failed"}', '{}', '{}', now())`)
	await := func(id int64) (op api.Operation) {
		l.serveUntil("the operation has ended", func() bool {
			op = reconciletest.Do(l.Mesh, api.OperationWatch, api.OperationWatchIn{ID: id})
			return op.Done()
		})
		return op
	}
	deploy := reconciletest.Do(l.Mesh, api.OperationDeploy, api.DeployIn{Module: "shop", Build: api.DeployedBuild})
	if op := await(deploy.ID); op.State != api.OperationSucceeded {
		t.Errorf("deploy = %+v, want it to succeed", op)
	}
	l.Transact(func(tx pgx.Tx) error {
		return l.Host.Context().Work.Enqueue(t.Context(), tx, "operation", "100", time.Time{})
	})
	if op := await(100); op.State != api.OperationFailed || op.Error.Code != api.CodeUnsupported {
		t.Errorf("unknown operation = %+v, want it to fail as unsupported", op)
	}
	if op := await(101); op.Kind != api.KindDeploy {
		t.Errorf("kind of 0.6's deploy with a change = %q, want %q", op.Kind, api.KindDeploy)
	}
}
