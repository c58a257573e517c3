package appbackup

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/backup/archive"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

func TestScheduleResumesForEachModuleAfterARestoreFromAFile(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	m.inTx(func(ctx context.Context, tx pgx.Tx) error {
		return PrepareRecovery(ctx, m.Context(), tx, archive.Summary{Node: "n1"}, false)
	})
	m.inTx(func(ctx context.Context, tx pgx.Tx) error { return abandonRuns(ctx, nil, tx, extension.Restore{}) })
	m.skip(time.Hour)
	wantNextDay := func(want string) {
		t.Helper()
		if m.skip(24 * time.Hour); m.finishAll() != want {
			t.Fatalf("backups = %s, want %s", m.finishAll(), want)
		}
	}
	wantNextDay("_mesh=1 shop=1")

	otherData := restoreOf("")
	otherData.Only = api.OnlyDatabase
	m.wantSuccess(do(m, api.BackupRestore, otherData))
	m.wantFindings("backup.paused: scheduled backups of shop wait for the data that was lost with its machine")
	m.wantFix("backup.paused", "shop", "mesh backup restore shop --only files;")

	m.wantSuccess(do(m, api.BackupRestore, restoreOf("")))
	m.wantFindings()
	wantNextDay("_mesh=2 shop=2")

	m.inTx(func(ctx context.Context, tx pgx.Tx) error {
		return awaitReplacedNode(ctx, nil, tx, schema.Report{Node: "n2"})
	})
	wantNextDay("_mesh=3 shop=2")
	m.log = nil
	m.backUp()
	m.wantFindings()
}

func TestRestoreAfterARestoreFromAFileRecreatesTheDatabaseAndImages(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	m.inTx(func(ctx context.Context, tx pgx.Tx) error {
		return PrepareRecovery(ctx, m.Context(), tx, archive.Summary{Node: "n2"}, false)
	})
	m.wantFix("backup.paused", "shop", "mesh backup restore shop --only database;")
	delete(m.hosts["n2"].data, "database shop")
	m.registryLost = true

	m.wantSuccess(do(m, api.BackupRestore, restore("", api.OnlyDatabase)))
	if m.registryLost {
		t.Errorf("the hosts did %q, want a download of the images", m.log)
	}
	m.wantFindings()
	m.serving = true
	m.wantNoLostWrites()
}

func TestDoctorNamesTheLostDataOfAModuleThatIsNotDeployedAgain(t *testing.T) {
	m := newMesh(t)
	m.inTx(func(ctx context.Context, tx pgx.Tx) error {
		return PrepareRecovery(ctx, m.Context(), tx, archive.Summary{Node: "n1"}, false)
	})
	current, err := readSettings(t.Context(), m.Store)
	m.check(err)
	p, err := newPlanner(t.Context(), m.Store, current)
	m.check(err)

	clear(p.Deployed) // as after the installer's first declaration
	if got := p.checkAwaited(); len(got) != 1 || !strings.HasPrefix(got[0].Fix, "mesh backup restore shop --only files;") {
		t.Errorf("findings = %+v, want the restore of shop's files", got)
	}
	clear(p.Assigned)
	if got := p.checkAwaited(); len(got) > 0 {
		t.Errorf("findings after its removal = %+v, want none", got)
	}
}
