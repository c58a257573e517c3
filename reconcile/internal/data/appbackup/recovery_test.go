package appbackup

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/schema"
)

// backUpForRecovery backs up the modules and the mesh. It returns a function that replaces the first node's machine with an empty
// one, and does the installer's part of a recovery.
func (m *mesh) backUpForRecovery(modules ...string) (lose func(first string)) {
	m.serving = true
	m.tick()
	m.serving = false
	for _, module := range modules {
		m.wantSuccess(do(m, api.BackupStart, api.BackupModuleIn{Module: module}).Runs[0])
	}
	restoreMesh, made := m.backUpMesh(), m.Now()
	m.skip(2 * time.Second)
	return func(first string) {
		restoreMesh()
		m.inTx(func(ctx context.Context, tx pgx.Tx) error {
			return PrepareRecovery(ctx, m.Context(), tx, backupfile.Summary{Node: first, Made: made}, true)
		})
		m.wipe(first)
		m.log = nil
	}
}

func (m *mesh) wipe(node string) {
	h := m.hosts[node]
	h.declared = schema.Declaration{Epoch: m.epoch}
	h.running = parts.Set{Node: node}
	h.data = map[string][]int{}
	h.complete = 0
	h.statuses = nil
}

func recoverLost(nodes string) api.RestoreIn {
	return api.RestoreIn{Module: api.MeshBackups, From: nodes}
}

// wantRecovery lets the recovery go as far as it can, and checks that it has a step with each of the prefixes.
func (m *mesh) wantRecovery(state string, prefixes ...string) {
	m.t.Helper()
	m.tick()
	m.skip(20 * time.Second) // the sweep wakes it
	m.until("the recovery waits or has ended", func() (idle bool) {
		m.check(m.Store.QueryRow(m.t.Context(), `SELECT NOT EXISTS (SELECT FROM mesh.work WHERE kind = $1)`, workRecover).Scan(&idle))
		return idle
	})
	run, steps := do(m, api.BackupRunShow, api.BackupRunRef{Module: api.MeshBackups, ID: recovery.Run}), ""
	for _, s := range run.Steps {
		steps += fmt.Sprintf("\n%s %s", s.State, s.Description)
	}
	if run.State != state || slices.ContainsFunc(prefixes, func(prefix string) bool { return !strings.Contains(steps, "\n"+prefix) }) {
		m.t.Fatalf("the recovery is %s with the steps%s\nwant %s with %q; the hosts did %q", run.State, steps, state, prefixes, m.log)
	}
}

func (m *mesh) wantNotLogged(parts ...string) {
	m.t.Helper()
	for _, part := range parts {
		if log := strings.Join(m.log, ", "); strings.Contains(log, part) {
			m.t.Errorf("the hosts did %s; want no %q", log, part)
		}
	}
}

func withoutDatabase(m *schema.Manifest) { m.Requires, m.Secrets = nil, nil }

func TestRecoveryReturnsDeployedVersionsWithTheirData(t *testing.T) {
	m := newEmptyMesh(t)
	m.record(application("shop", "1", withVolume, withJobs))
	m.record(application("worker", "1"))
	m.record(application("site", "1", withoutDatabase))
	m.record(application("unsaved", "1", withoutDatabase, withVolume))
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n2")
	m.assignAndDeploy(api.AssignIn{Module: "worker", Shares: map[string]string{survey.PostgresProvision: "shop"}}, "n3")
	m.assignAndDeploy(api.AssignIn{Module: "site"}, "n2", "n3")
	m.assignAndDeploy(api.AssignIn{Module: "unsaved"}, "n2")
	m.record(application("idle", "1", withoutDatabase, withVolume))
	m.assignAndDeploy(api.AssignIn{Module: "idle"}, "n2")
	do(m, api.AssignmentRemove, api.UnassignIn{Module: "idle", Node: "n2"})
	m.release(api.ReleaseIn{Module: "idle", Kind: api.ReleaseScale})
	m.record(application("shop", "never deployed", withVolume, withJobs))
	m.record(application("site", "never deployed", withoutDatabase))
	wantError(m, api.BackupRestore, recoverLost("n2"), "was not recovered from its backup target")
	m.backUpForRecovery("shop")("n2")
	wantError(m, api.ReleaseStart, api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale, Stopped: new(false)}, "incomplete")

	m.setFault("n3", cutOff)
	do(m, api.BackupRestore, recoverLost("n2"))
	m.wantRecovery(api.RunRunning, "done site: running", "deferred shop: waiting for node n3", "failed unsaved: it has no backup")
	m.wantFix("backup.incomplete", "shop", "let the recovery restore it")
	m.wantFix("backup.incomplete", "unsaved", "the recovery has found no backup of it")
	m.wantFix("backup.incomplete", "idle", "run mesh backup restore idle --to NODE")
	if do(m, api.BackupStatusShow, api.None{}).Next.IsZero() {
		t.Error("the schedule is still paused")
	}

	m.restartController()
	m.setFault("n3", "")
	m.broken = "restore.stage"
	m.wantRecovery(api.RunRunning, "done node n3", "failed shop: download", "deferred worker")
	m.wantNotLogged("start shop", "start worker", "start unsaved")
	wantError(m, api.BackupRestore, recoverLost("n2,n3"), "n3 has reported")

	do(m, api.BackupAdopt, api.AdoptIn{Module: "unsaved"})
	do(m, api.BackupRestore, recoverLost("n2"))
	m.wantRecovery(api.RunSucceeded, "done shop: running, with its data", "done worker: running", "done unsaved: running")
	m.wantNotLogged("migrate", "n3 stop site", "n3 start site")
	for _, module := range []string{"shop", "site"} {
		if got := container(m.hosts["n2"].running.ResourcesOf(module)).Env["VERSION"]; got != "1" {
			t.Errorf("the version of %s = %q, want 1", module, got)
		}
	}
	m.serving = true
	m.wantNoLostWrites()
	m.wantFindings(noBackupYet("unsaved"), "backup.incomplete: a recovery, restore or move has left the files of idle incomplete")
}

func TestRecoveryRestoresOnlyTheNodesThatAreLost(t *testing.T) {
	for name, isLost := range map[string]bool{"lost": true, "named by mistake": false} {
		t.Run(name, func(t *testing.T) {
			m := newMesh(t)
			m.backUpForRecovery("shop")("n1")
			m.setFault("n2", cutOff)
			do(m, api.BackupRestore, recoverLost("n1,n2"))
			m.wantRecovery(api.RunRunning, "deferred node n2: is lost", "deferred shop")
			if isLost {
				m.wipe("n2")
			}
			m.setFault("n2", "")
			m.wantRecovery(api.RunSucceeded, "done shop: running, with its data", "done worker: running")
			if restored := slices.Contains(m.log, "n2 restore.swap"); restored != isLost {
				t.Errorf("the database was restored: %v, want %v", restored, isLost)
			}
			m.serving = true
			m.wantNoLostWrites()
		})
	}
}

func TestRecoverySendsNoNewMachineTheHostOfAnEarlierRelease(t *testing.T) {
	for name, test := range map[string]struct {
		protocol int
		want     string
	}{"earlier release": {0, "2"}, "this release": {schema.Protocol, "1"}} {
		t.Run(name, func(t *testing.T) {
			m := newMesh(t)
			m.record(application("host", "1", withoutDatabase))
			m.assignAndDeploy(api.AssignIn{Module: "host"}, "n2")
			m.backUpForRecovery("shop")("n1")
			m.record(application("host", "2", withoutDatabase)) // as the installer does
			m.inTx(func(ctx context.Context, tx pgx.Tx) error {
				if _, err := tx.Exec(ctx, `UPDATE mesh.nodes SET protocol = $1 WHERE name = 'n2'`, test.protocol); err != nil {
					return err
				}
				return PrepareRecovery(ctx, m.Context(), tx, backupfile.Summary{Node: "n1", Made: m.Now()}, true)
			})
			m.wipe("n2")
			do(m, api.BackupRestore, recoverLost("n1,n2"))
			m.wantRecovery(api.RunSucceeded, "done shop: running, with its data")
			if got := container(m.hosts["n2"].running.ResourcesOf("host")).Env["VERSION"]; got != test.want {
				t.Errorf("the version of host = %q, want %s", got, test.want)
			}
		})
	}
}

func TestRecoveryKeepsDataThatMovedAfterTheBackup(t *testing.T) {
	m := newMesh(t)
	lose := m.backUpForRecovery("shop")
	m.serving = true
	m.wantSuccess(do(m, api.BackupMove, api.MoveIn{Module: "shop", To: "n4"}))
	lose("n1")
	for _, node := range nodeNames[1:] { // as they do for a new address
		m.hosts[node].joinedIn = m.epoch
	}
	m.setFault("n4", cutOff)
	do(m, api.BackupRestore, recoverLost("n1"))
	m.wantRecovery(api.RunRunning, "deferred shop")
	m.setFault("n4", "")
	m.wantRecovery(api.RunRunning, "deferred node n4")
	do(m, api.BackupAdopt, api.AdoptIn{Module: "shop"})
	m.wantRecovery(api.RunSucceeded, "done shop: running")
	m.wantNotLogged("restore.", "stop shop", "n1 start shop")
	m.wantNoLostWrites()
}

// newRecoveryBehindADeploy returns a mesh that has lost shop's database with n2. n1 runs a version that the backup lacks,
// and has failed to return its declaration.
func newRecoveryBehindADeploy(t *testing.T) *mesh {
	m := newMesh(t)
	lose := m.backUpForRecovery("shop")
	m.record(application("shop", "2", withVolume))
	m.release(api.ReleaseIn{Module: "shop"})
	lose("n2")
	m.hosts["n1"].joinedIn = m.epoch
	m.broken = command.ReadDeclaration.Name
	do(m, api.BackupRestore, recoverLost("n2"))
	m.wantRecovery(api.RunRunning, "failed node n1: did not return its declaration", "deferred shop")
	m.record(application("shop", "2", withVolume))
	m.settle()
	return m
}

func TestPushDuringARecoveryStopsAModuleThatLacksItsData(t *testing.T) {
	m := newRecoveryBehindADeploy(t)
	plan := do(m, api.DeliveryPlan, api.PlanIn{Nodes: []string{"n1"}}).Nodes[0]
	ahead := fmt.Sprintf("at generation %d instead of", m.hosts["n1"].declared.Generation)
	if !slices.ContainsFunc(plan.Warnings, func(w api.PlanWarning) bool { return strings.Contains(w.Message, ahead) }) {
		t.Errorf("warnings = %+v, want one with %q", plan.Warnings, ahead)
	}
	if len(plan.Blocked) != 1 || !strings.HasPrefix(plan.Blocked[0].Remedy, "mesh doctor") {
		t.Errorf("blocked = %+v, want shop, with no advice to restore it by hand", plan.Blocked)
	}

	m.log = nil
	do(m, api.DeliveryPush, api.PushIn{Plans: map[string]string{"n1": plan.Hash}})
	m.wantRecovery(api.RunSucceeded, "done shop: running, with its data", "done worker: running")
	pushed, err := store.Value[api.Release](t.Context(), m.Store, "read the push's release",
		`SELECT status FROM mesh.releases WHERE module = 'shop' AND status->>'reason' = 'push'`)
	m.check(err)
	if slices.ContainsFunc(pushed.Steps, func(s api.ReleaseStep) bool { return s.Node == "n2" }) {
		t.Errorf("steps = %+v, want none on n2, whose provider would refuse a login for the lost database", pushed.Steps)
	}
	if started := slices.Index(m.log, "n1 start shop"); started < slices.Index(m.log, "n2 restore.swap") {
		t.Errorf("the hosts did %q, want shop to start only after its restore", m.log)
	}
	m.serving = true
	m.wantNoLostWrites()
}

func TestHintedRestoreCreatesTheDatabaseAfterAFailedRecovery(t *testing.T) {
	m := newMesh(t)
	m.backUpForRecovery("shop")("n2")
	do(m, api.BackupRestore, recoverLost("n2"))
	m.wantFix("backup.incomplete", "shop", "let the recovery restore it")
	m.broken = "backup.scan"
	m.wantRecovery(api.RunRunning, "failed shop")
	m.wantFix("backup.incomplete", "shop", "run mesh backup restore shop --only database,")

	m.wantEnd(do(m, api.BackupRestore, restore("", api.OnlyDatabase)), api.RunSucceeded)
	m.wantRecovery(api.RunSucceeded, "done shop: running", "done worker: running")
	m.serving = true
	m.wantNoLostWrites()
}

func TestLongRecoveryReplacesAMemberOfTheCluster(t *testing.T) {
	m := newClusterMesh(t)
	m.backUpForRecovery()("n3")
	m.setFault("n4", cutOff)
	do(m, api.BackupRestore, recoverLost("n3"))
	m.wantRecovery(api.RunRunning, "deferred postgres-cluster: waiting for the other members")
	m.setFault("n4", "")
	m.wantRecovery(api.RunSucceeded, "done postgres-cluster: running", "done shop: running")
	m.wantNotLogged("restore.", "migrate", "stop shop")
	m.serving = true
	m.wantNoLostWrites()
}

func TestLongRecoveryGivesAReplacedNodeTheVersionAndSecretsOfItsData(t *testing.T) {
	m, _ := newVersionedMesh(t)
	lose := m.backUpForRecovery()
	m.record(application("shop", "2", withVolume, withJobs, withSecrets))
	m.setColour("blue")
	m.release(api.ReleaseIn{Module: "shop"})
	m.wantSuccess(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0])
	want := m.shopOn("n1")
	lose("n2")
	do(m, api.BackupRestore, recoverLost("n2,n1"))

	private, public, err := pki.NewSealingKey()
	m.check(err)
	m.wipe("n1")
	m.hosts["n1"].sealingKey = private
	m.inTx(func(ctx context.Context, tx pgx.Tx) error {
		return inventory.Rejoin(ctx, m.Context(), tx, api.NodeAddIn{Name: "n1", Address: "10.0.0.1", Identity: make([]byte, 32), SealingKey: public})
	})
	m.wantRecovery(api.RunRunning, "deferred shop: waiting for the recovery's command to open its secrets")
	run, in := do(m, api.BackupRunShow, api.BackupRunRef{Module: api.MeshBackups, ID: recovery.Run}), recoverLost("n2")
	in.Secrets, err = apiclient.Reseal(recoveryKey, run.Module, run.Secrets)
	m.check(err)
	do(m, api.BackupRestore, in)
	m.wantRecovery(api.RunSucceeded, "done shop: running, with its data")
	m.wantShop("after the recovery", "n1", want)
	m.wantNotLogged("migrate")
}

func TestMeshBackupRecordsItsStateWhenTheImagesFail(t *testing.T) {
	m := newEmptyMesh(t)
	in := api.BackupModuleIn{Module: api.MeshBackups}
	m.wantSuccess(do(m, api.BackupStart, in).Runs[0])
	run := do(m, api.BackupStart, in).Runs[0]
	m.tick()
	m.broken = "backup.save"
	m.wantEnd(run, api.RunFailed, "back up mesh images")
	var got []string
	for _, backup := range do(m, api.BackupList, in).Backups {
		got = append(got, api.DescribeParts(backup.Parts))
	}
	if want := []string{"mesh state", "mesh state, mesh images"}; !slices.Equal(got, want) {
		t.Errorf("backups = %q, want %q", got, want)
	}
	if m.keep.Last != math.MaxInt32 {
		t.Errorf("retention = %+v, want every backup kept", m.keep)
	}
}
