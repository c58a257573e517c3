package appbackup

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/release/restorepoint"
)

func TestChooseByTime(t *testing.T) {
	minute := func(n int) time.Time { return time.Date(2027, 1, 9, 14, n, 0, 0, time.UTC) }
	volume := api.BackupPart{Kind: api.PartVolume, Name: "files", Node: "n1"}
	databases, written, other := volume, volume, volume
	databases.DatabasesOnly = true
	written.Snapshot = "written-0"
	other.Name = "other"
	saved := func(id string, at int, part api.BackupPart) api.DataBackup {
		return api.DataBackup{ID: id, Time: minute(at), Parts: []api.BackupPart{part}}
	}
	states := []savedState{
		{DataBackup: saved("running", 57, volume), run: &run{}},
		{DataBackup: saved("slow", 50, volume), run: &run{Ended: minute(55)}},
		{DataBackup: saved("leftover", 45, volume), point: &storedPoint{Leftover: true}},
		{DataBackup: saved("written", 40, written), point: &storedPoint{}},
		{DataBackup: saved("other", 35, other), point: &storedPoint{}},
		{DataBackup: saved("databases", 30, databases), point: &storedPoint{}},
		{DataBackup: saved("point", 20, volume), point: &storedPoint{}},
		{DataBackup: saved("first", 10, volume)},
	}
	for name, test := range map[string]struct {
		path string
		at   int
		want string
	}{
		"the last backup":                {"/data/a.pdf", 55, "slow "},
		"not one that was being written": {"/data/a.pdf", 52, "point slow"},
		"not one that is being written":  {"/data/a.pdf", 58, "slow running"},
		"no point that lacks the file":   {"/data/a.pdf", 49, "point "},
		"a point with only databases":    {"/data/a.db", 49, "databases "},
		"no later point":                 {"/data/a.pdf", 19, "first "},
		"nothing before the first":       {"/data/a.pdf", 9, "the oldest is of 2027-01-09T14:10:00Z; to use it, pass --at first"},
	} {
		t.Run(name, func(t *testing.T) {
			needed := neededFiles{node: "n1", replicas: 1, place: command.FileCopy{Path: test.path, Volume: "files"}}
			found, err := chooseByTime("shop", states, needed, minute(test.at))
			got := found.ID + " " + found.Unfinished
			if err != nil {
				got = err.(*api.Error).Remedy //nolint:errorlint // it is not wrapped
			}
			if got != test.want {
				t.Errorf("choice = %q, want %q", got, test.want)
			}
		})
	}
}

func TestTimeSelectsOnlyAStateWithTheNeededData(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	backup := do(m, api.BackupList, api.BackupModuleIn{Module: "shop"}).Backups[0].ID
	m.skip(time.Minute)
	var beforeCopy string
	m.inTx(func(ctx context.Context, tx pgx.Tx) (err error) {
		beforeCopy, err = Points{&m.config}.Start(ctx, m.Context(), tx, restorepoint.Request{Module: "shop", Reason: "before a copy", Only: api.OnlyFiles})
		return err
	})
	m.finish(api.BackupRun{Module: "shop", ID: beforeCopy})
	for name, test := range map[string]struct {
		in   api.BackupFindIn
		want string
	}{
		"a file":           {api.BackupFindIn{File: &api.NeededPath{Path: "/data/a"}}, beforeCopy},
		"the database":     {api.BackupFindIn{Database: &api.NeededDatabase{}}, backup},
		"a restore":        {api.BackupFindIn{}, backup},
		"a files' restore": {api.BackupFindIn{Only: api.OnlyFiles}, backup},
	} {
		test.in.Module = "shop"
		test.in.At = m.Now()
		if got := do(m, api.BackupFind, test.in).ID; got != test.want {
			t.Errorf("choice for %s = %s, want %s", name, got, test.want)
		}
	}
	wantError(m, api.BackupFind, api.BackupFindIn{Module: "shop", Backup: beforeCopy, Database: &api.NeededDatabase{}}, "lacks the postgresql database")
	wantError(m, api.BackupFind, api.BackupFindIn{Module: "shop", At: m.Now(), Database: &api.NeededDatabase{Extra: "queue"}}, "extra postgresql database")
	wantError(m, api.BackupFind, api.BackupFindIn{Module: "shop", At: m.Now(), File: &api.NeededPath{Path: "/cache/a"}}, "not in a volume")
	wantError(m, api.BackupFind, api.BackupFindIn{Module: "worker", At: m.Now(), Database: &api.NeededDatabase{}}, "run the command for shop")
	wantError(m, api.BackupFind, api.BackupFindIn{Module: "shop"}, "either a time or the ID")

	restore := m.finish(do(m, api.BackupRestore, restoreOf(backup)))
	if got := do(m, api.BackupFind, api.BackupFindIn{Module: "shop", At: m.Now()}).ID; got != restore.RestorePoint {
		t.Errorf("choice after a restore = %s, want its point %s", got, restore.RestorePoint)
	}
}

// A host that ignored the field Past would otherwise serve the present data.
func TestGrantOnThePastNamesNoPresentData(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	backup := do(m, api.BackupList, api.BackupModuleIn{Module: "shop"}).Backups[0].ID
	point := m.finish(do(m, api.BackupRestore, restoreOf(backup))).RestorePoint
	past := Past{&m.config}
	for id, password := range map[string]string{backup: backupstore.Password(target.Secret, "shop"), point: ""} {
		m.inTx(func(ctx context.Context, tx pgx.Tx) error {
			database, databaseNode, err := past.GrantDatabase(ctx, tx, api.TunnelDatabaseIn{Module: "shop", Backup: id}, command.DatabaseConnect)
			m.check(err)
			files, filesNode, err := past.GrantFiles(ctx, tx, api.TunnelCopyIn{Module: "shop", Path: "/data/a", Backup: id})
			m.check(err)
			if got := fmt.Sprint(databaseNode, " ", filesNode); got != "n2 n1" {
				t.Errorf("nodes = %s, want n2 n1", got)
			}
			for _, grant := range []command.TunnelGrant{database, files} {
				if grant.Database != nil || grant.Copy != nil || !strings.HasPrefix(grant.Resource, "shop/") || grant.Past.Access.Password != password {
					t.Errorf("grant = %+v with %+v, want only the past of shop, and the password %q", grant, grant.Past, password)
				}
			}
			return nil
		})
	}
}

func TestTimeSelectsNoBackupOfAnEarlierModuleOfTheSameName(t *testing.T) {
	m := newRemovableMesh(t)
	backUp := func() api.BackupFindIn {
		m.wantSuccess(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0])
		m.skip(time.Minute)
		return api.BackupFindIn{Module: "shop", At: m.Now()}
	}
	remove := func() {
		m.skip(time.Minute)
		m.finishOperation(do(m, api.OperationRemove, removeWithData), api.OperationSucceeded)
	}
	first := backUp()
	remove()
	backup := do(m, api.BackupFind, first).ID
	m.wantEnd(do(m, api.BackupRestore, restoreOf(backup)), api.RunSucceeded)
	if got := do(m, api.BackupFind, first).ID; got != backup {
		t.Errorf("choice after the removal was undone = %s, want %s", got, backup)
	}

	remove()
	m.record(application("shop", "2", withVolume))
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n1")
	wantError(m, api.BackupFind, api.BackupFindIn{Module: "shop", At: m.Now()}, "no backup or restore point of shop")
	do(m, api.BackupFind, api.BackupFindIn{Module: "shop", Backup: backup})
	second := backUp()
	do(m, api.BackupFind, second)
	wantError(m, api.BackupFind, first, "from before")
}
