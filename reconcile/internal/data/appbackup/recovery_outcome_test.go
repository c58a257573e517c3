package appbackup

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// newRecoveredMesh returns a mesh that has lost shop and its database with n2. change runs after the mesh's backup.
func newRecoveredMesh(t *testing.T, change func(*mesh)) *mesh {
	m := newEmptyMesh(t)
	m.record(application("shop", "1", withVolume))
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n2")
	m.wantSuccess(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0])
	m.wantSuccess(do(m, api.BackupRestore, restoreOf(""))) // writes a restore point
	lose := m.backUpForRecovery("shop")
	change(m)
	lose("n2")
	do(m, api.BackupRestore, recoverLost("n2"))
	m.wantRecovery(api.RunSucceeded, "done shop: running, with its data")
	return m
}

func TestRecoveryLeavesNoFalseStatement(t *testing.T) {
	m := newRecoveredMesh(t, func(*mesh) {})
	for _, module := range do(m, api.BackupStatusShow, api.None{}).Modules {
		if module.LastRun != nil && module.LastRun.Message != "" {
			t.Errorf("the last run of %s says %q, want nothing", module.Module, module.LastRun.Message)
		}
	}
	if points := do(m, api.BackupList, api.BackupModuleIn{Module: "shop"}).Points; len(points) > 0 {
		t.Errorf("restore points = %+v, want none of the lost machine", points)
	}
	messages, err := store.Value[[]string](t.Context(), m.Store, "read the recovery's events",
		`SELECT ARRAY(SELECT data->>'message' FROM mesh.outbox WHERE type = 'backup.succeeded' AND data->>'kind' = 'recovery')`)
	m.check(err)
	if len(messages) != 1 || !strings.Contains(messages[0], "shop: running, with its data of") {
		t.Errorf("events of the recovery = %q, want one that names shop and its data", messages)
	}
}

func TestRecoveryListsOnlyTheSurvivingPartsOfARestorePoint(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	m.wantSuccess(do(m, api.BackupRestore, restoreOf(""))) // writes a restore point
	m.recoverWithSurvivors(m.backUpForRecovery("shop"), "n1")
	m.wantRecovery(api.RunSucceeded, "done shop: running, with its data")

	points := do(m, api.BackupList, api.BackupModuleIn{Module: "shop"}).Points
	if len(points) != 1 || len(points[0].Parts) != 1 || points[0].Parts[0].Node != "n2" {
		t.Fatalf("restore points = %+v, want one with only the database on n2", points)
	}
	m.wantSuccess(do(m, api.BackupRestore, restoreOf(points[0].ID)))
}

func TestRecoveredNewerBuildDoesNotCountAsRolledBack(t *testing.T) {
	m := newRecoveredMesh(t, func(m *mesh) {
		m.record(application("shop", "2", withVolume))
		m.release(api.ReleaseIn{Module: "shop"})
		m.wantSuccess(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0])
	})
	if got := container(m.hosts["n2"].running.ResourcesOf("shop")).Env["VERSION"]; got != "2" {
		t.Errorf("the version of shop = %q, want 2", got)
	}
	if plan := do(m, api.DeliveryPlan, api.PlanIn{Nodes: []string{"n2"}}); len(plan.RolledBack) > 0 {
		t.Errorf("rolled back = %q, want none", plan.RolledBack)
	}
	manifests, err := inventory.Manifests(t.Context(), m.Store)
	m.check(err)
	if got := manifests["shop"].Build; got != builds.RecoveredBuild {
		t.Errorf("the build of the newest manifest = %q, want %q", got, builds.RecoveredBuild)
	}
}

func TestStatusAdvisesAStartOnlyWhileTheModuleIsStopped(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	wantAdvice := func(want string) {
		t.Helper()
		if got := do(m, api.BackupStatusShow, api.None{}).Modules[1].LastRun.Message; got != want {
			t.Errorf("message = %q, want %q", got, want)
		}
	}
	m.release(api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale, Stopped: new(true)})
	m.finish(do(m, api.BackupRestore, restoreOf("")))
	wantAdvice("shop is stopped, and mesh start shop starts it")
	m.release(api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale, Stopped: new(false)})
	wantAdvice("")
}

func TestRecoveryKeepsALaterBuildIfTheDataFits(t *testing.T) {
	for name, test := range map[string]struct {
		later         schema.Manifest
		version, note string
	}{
		"without a job": {application("shop", "2", withVolume), "2", "it keeps the build that was deployed since"},
		"with a job":    {application("shop", "2", withVolume, withJobs), "1", "the release job of its later build has not run"},
	} {
		t.Run(name, func(t *testing.T) {
			m := newEmptyMesh(t)
			m.record(application("shop", "1", withVolume))
			m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n2")
			m.wantSuccess(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0])
			m.record(test.later)
			m.release(api.ReleaseIn{Module: "shop"})
			m.backUpForRecovery()("n2")

			do(m, api.BackupRestore, recoverLost("n2"))
			m.wantRecovery(api.RunSucceeded, "done shop: running, with its data")
			if got := container(m.hosts["n2"].running.ResourcesOf("shop")).Env["VERSION"]; got != test.version {
				t.Errorf("the version of shop = %q, want %s", got, test.version)
			}
			steps := do(m, api.BackupRunShow, api.BackupRunRef{Module: api.MeshBackups, ID: recovery.Run}).Steps
			if summary := describeOutcomes(steps); !strings.Contains(summary, test.note) {
				t.Errorf("summary = %q, want %q in it", summary, test.note)
			}
			m.wantNotLogged("migrate")
		})
	}
}
