package appbackup

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/simulator"
	"github.com/mesh-control/mesh/schema"
)

// finishAll finishes the last runs, and returns how many backups each module has, such as "shop=2".
func (m *mesh) finishAll() string {
	m.t.Helper()
	m.until("all runs have ended", func() (ended bool) {
		m.check(m.Store.QueryRow(m.t.Context(), `SELECT NOT EXISTS (SELECT FROM mesh.backup_runs WHERE ended_at IS NULL)`).Scan(&ended))
		return ended
	})
	var counts []string
	for _, module := range do(m, api.BackupStatusShow, api.None{}).Modules {
		counts = append(counts, module.Module+"="+strconv.Itoa(module.Count))
	}
	return strings.Join(counts, " ")
}

func TestScheduleCoversModulesWithDataAndTheMesh(t *testing.T) {
	m := newMesh(t)
	for _, step := range []struct {
		after time.Duration
		want  string
	}{
		{2 * time.Hour, "_mesh=0 shop=0"},
		{78 * time.Minute, "_mesh=1 shop=1"},
		{time.Hour, "_mesh=1 shop=1"},
		{5 * 24 * time.Hour, "_mesh=2 shop=2"}, // an outage
	} {
		if m.skip(step.after); m.finishAll() != step.want {
			t.Fatalf("backups at %s = %s, want %s", m.Now(), m.finishAll(), step.want)
		}
		if len(m.stored["shop"]) == 0 {
			m.wantFindings(noBackupYet("shop"))
		} else {
			m.wantFindings()
		}
	}
	if got, want := api.DescribeParts(m.stored["shop"][0].Parts), "database shop, volume files"; got != want {
		t.Errorf("parts = %s, want %s", got, want)
	}
	policy := nightly
	policy.Exclude = []string{"sh*"}
	do(m, api.BackupPolicySet, policy)
	if m.skip(24 * time.Hour); m.finishAll() != "_mesh=3 shop=2" {
		t.Errorf("backups = %s, want no new one of the excluded shop", m.finishAll())
	}
	m.wantFindings()
}

func TestDoctorReportsFailedAndMissedBackups(t *testing.T) {
	m := newMesh(t)
	m.broken = "n2 backup.save"
	m.wantRun(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0], "back up database shop on n2: it is broken", "n2 backup.save, n2 backup.expire")
	m.wantFindings("backup.failed: the last backup of shop failed: back up database shop on n2: it is broken")
	m.backUp()
	m.wantFindings()

	m.setFault("n1", frozen) // so it never finishes these backups
	m.skip(simulator.Start.Add(4 * time.Hour).Sub(m.Now()))
	m.wantFindings()
	m.skip(7 * time.Hour)
	m.wantFindings("backup.missed: the mesh has missed the backup that was due at 2030-01-01T04:00:00Z",
		"backup.missed: shop has missed the backup that was due at 2030-01-01T04:00:00Z")
	m.setFault("n1", "")
	m.finishAll()
	m.wantFindings()

	m.exec(`UPDATE mesh.recovery_key SET recipient = 'age1other'`)
	m.inTx(func(ctx context.Context, tx pgx.Tx) error { return abandonRuns(ctx, nil, tx, extension.Restore{}) })
	m.wantFindings("backup.key: backups at the target still need the previous recovery key",
		"backup.paused: scheduled backups are paused since the mesh was recovered")
}

func TestBackupFailsWhenItsNodeStaysUnreachable(t *testing.T) {
	m := newMesh(t)
	run := do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0]
	m.setFault("n1", poweredOff)
	m.tick()
	m.skip(time.Minute)
	wantError(m, api.BackupTargetRemove, api.None{}, "a backup of shop is in progress")
	m.skip(unreachableTimeout)
	m.wantRun(run, "back up volume files on n1: n1 is unreachable; mesh node show n1", "n2 backup.save, n2 backup.expire")
	if backups := do(m, api.BackupList, api.BackupModuleIn{Module: "shop"}).Backups; len(backups) > 0 {
		t.Errorf("backups = %+v, want none", backups)
	}
}

func TestBackupFailsWhenAPartHasDisappeared(t *testing.T) {
	m := newMesh(t)
	m.missing = "files" // a part that has never existed is no loss
	m.backUp()
	m.missing = ""
	m.backUp()
	m.missing = "files"
	m.wantRun(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0],
		"record the backup on n2: volume files on n1 has disappeared since the last backup; restore or recreate it",
		"n2 backup.save, n1 backup.save, n2 backup.expire")
}

func TestHostReceivesOnlyItsModulesPasswordSealed(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	password := backupstore.Password(target.Secret, "shop")
	if m.access.Password != password || m.access.Target != target.Target {
		t.Errorf("access = %+v, want the target and the password of shop", m.access)
	}
	var stored string
	m.check(m.Store.QueryRow(t.Context(), `
SELECT string_agg(query_to_xml(format('SELECT t::text FROM mesh.%I t', tablename), false, false, '')::text, '') FROM pg_tables WHERE schemaname = 'mesh'`).Scan(&stored))
	for _, secret := range []string{password, target.Secret, target.Target.SecretKey} {
		if strings.Contains(stored, secret) || strings.Contains(stored, hex.EncodeToString([]byte(secret))) {
			t.Errorf("the database contains %q in plain text", secret)
		}
	}
}

// startMeshBackup returns once the host has the command that saves the mesh's state.
func (m *mesh) startMeshBackup() api.BackupRun {
	run := do(m, api.BackupStart, api.BackupModuleIn{Module: api.MeshBackups}).Runs[0]
	m.runController()
	var in command.BackupIn
	m.check(m.Store.QueryRow(m.t.Context(), `SELECT payload FROM mesh.commands WHERE ended_at IS NULL`).Scan(&in))
	m.hosts["n1"].open(in.Access, &m.access)
	return run
}

func (m *mesh) download(ticket string) error {
	body, _ := json.Marshal(api.BackupTicket{Ticket: ticket})
	_, err := m.Hosts[0].Invoke(m.t.Context(), extension.Caller{}, "backups/download", body)
	return err
}

func TestTargetKeepsOneKeyUntilItIsReplacedToo(t *testing.T) {
	m := newEmptyMesh(t)
	wantKey := func(want api.BackupTargetIn) {
		t.Helper()
		run := m.startMeshBackup()
		m.check(m.download(m.access.Ticket))
		if m.encryptedTo != want.Recipient {
			t.Errorf("the mesh's backup is encrypted to %s, want %s", m.encryptedTo, want.Recipient)
		}
		if m.access.Password != backupstore.Password(want.Secret, api.MeshBackups) {
			t.Errorf("the repository's password is not derived from %s", want.Recipient)
		}
		m.finish(run)
	}
	next := api.BackupTargetIn{Target: api.BackupTarget{Location: "/mnt/next"}, Secret: strings.Repeat("n", 64), Recipient: "age1next"}
	m.exec(`UPDATE mesh.recovery_key SET recipient = $1`, next.Recipient)
	wantKey(target)
	m.finish(do(m, api.BackupTargetSet, next))
	wantKey(next)
	m.wantFindings()
}

func TestTicketIsValidOnlyDuringItsStep(t *testing.T) {
	m := newMesh(t)
	m.startMeshBackup()
	ticket := m.access.Ticket
	m.check(m.download(ticket))
	wrong, empty := m.download("wrong"), m.download("")
	m.tick()
	m.runController()
	if late := m.download(ticket); wrong == nil || empty == nil || late == nil {
		t.Errorf("errors for a wrong, an empty and a late ticket = %v, %v, %v", wrong, empty, late)
	}
}

func TestFailedTargetLeavesThePreviousOne(t *testing.T) {
	m := newMesh(t)
	other := target
	other.Target, other.Recipient = api.BackupTarget{Location: "/mnt/other"}, "age1other"
	wantError(m, api.BackupTargetSet, other, "not this mesh's recovery key")
	other.Recipient, m.broken = target.Recipient, "n1 backup.prepare"
	m.wantRun(do(m, api.BackupTargetSet, other), "open the target on n1: it is broken", "n1 backup.prepare")
	if m.backUp(); m.access.Target != target.Target {
		t.Errorf("target = %+v, want %+v", m.access.Target, target.Target)
	}
}

func TestInvalidRequestsAreRefused(t *testing.T) {
	m := newMesh(t)
	wantError(m, api.BackupPolicySet, api.BackupPolicy{Schedule: "nightly", Keep: defaultPolicy.Keep}, "not a valid schedule")
	wantError(m, api.BackupPolicySet, api.BackupPolicy{}, "keep the last 1 to 1000")
	wantError(m, api.BackupScan, api.BackupModuleIn{Module: "../other"}, "neither a module's name")
	wantError(m, api.BackupStart, api.BackupModuleIn{Module: "unknown"}, "no deployed volume")
	wantError(m, api.BackupRestore, api.RestoreIn{Module: "shop"}, "shop has no backup")
	for in, want := range map[api.MoveIn]string{
		{Module: "shop"}:                        "--to",
		{Module: "shop", To: "n1"}:              "already there",
		{Module: "shop", To: "n9"}:              "node n9 not found",
		{Module: "shop", From: "n2", To: "n3"}:  "not assigned to n2",
		{Module: "shop", Provider: "worker@n3"}: "worker does not provide postgresql",
		{Module: "postgres", To: "n3"}:          "with the modules that own them",
	} {
		wantError(m, api.BackupMove, in, want)
	}
	m.exec(`UPDATE mesh.nodes SET protocol = 0 WHERE name = 'n1'`)
	wantError(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}, "mesh-host on n1 is from an earlier release")
	m.wantLayout(original)
}

func TestBackupsFollowTheDeployedVersions(t *testing.T) {
	m := newMesh(t)
	m.record(application("shop", "2")) // without the volume
	m.record(schema.Manifest{
		Module: "postgres", Provides: []schema.Provision{{Name: survey.PostgresProvision, Scope: "mesh", Port: 5432, Grants: "/pg/grants"}},
		Resources: []schema.Resource{
			{ID: "db", Type: schema.TypeContainer, Image: "postgres"}, {ID: "receipts", Type: schema.TypeDirectory, Path: "/pg/grants/receipts"},
		},
	})
	if m.skip(4 * time.Hour); m.finishAll() != "_mesh=1 shop=1" {
		t.Fatalf("backups = %s, want one of each", m.finishAll())
	}
	if got, want := api.DescribeParts(m.stored["shop"][0].Parts), "database shop, volume files"; got != want {
		t.Errorf("parts = %s, want %s", got, want)
	}
	m.wantFindings()

	do(m, api.VolumeDiscard, api.PathRulesIn{Module: "shop", Container: "server", Paths: []string{"/data"}})
	m.release(api.ReleaseIn{Module: "shop"})
	m.release(api.ReleaseIn{Module: "postgres"})
	m.wantFindings("backup.uncovered: the backups of shop no longer include database shop of n2, volume files of n1")
}

func TestEventOfACancelledBackupNamesTheOperator(t *testing.T) {
	m := newMesh(t)
	do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"})
	run := do(m, api.BackupCancel, api.BackupModuleIn{Module: "shop"})
	m.wantEnd(run, api.RunFailed, "cancelled")
	var got string
	m.inTx(func(ctx context.Context, tx pgx.Tx) error {
		return tx.QueryRow(ctx, `SELECT data->>'cancelledBy' FROM mesh.outbox WHERE type = 'backup.failed'`).Scan(&got)
	})
	if got != "anna" {
		t.Errorf("cancelledBy = %v, want anna", got)
	}
}
