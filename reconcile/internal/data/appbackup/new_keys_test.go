package appbackup

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/internal/protocol/newkeys"
	"github.com/mesh-control/mesh/reconcile/api"
)

// retireTarget returns the target for a new recovery key, which has no backups yet.
func (m *mesh) retireTarget(recipient string) api.BackupTargetIn {
	key := newkeys.BackupKey{Recipient: recipient, Secret: strings.Repeat(recipient, 8)}
	m.inTx(func(ctx context.Context, tx pgx.Tx) error {
		return RetireTarget(ctx, tx, m.config.Secrets, key, m.Now())
	})
	m.exec(`UPDATE mesh.recovery_key SET recipient = $1`, recipient)
	clear(m.stored)
	next := api.BackupTargetIn{Target: target.Target, Secret: key.Secret}
	next.Target.Location = backupstore.LocationForKey(target.Target.Location, recipient)
	return next
}

func (m *mesh) backupIDs(module string) (ids []string) {
	for _, backup := range do(m, api.BackupList, api.BackupModuleIn{Module: module}).Backups {
		ids = append(ids, backup.ID)
	}
	return ids
}

func (m *mesh) wantAccess(want api.BackupTargetIn) {
	m.t.Helper()
	if m.access.Target != want.Target || m.access.Password != backupstore.Password(want.Secret, "shop") {
		m.t.Errorf("the host was sent %+v, want the password for %+v", m.access, want.Target)
	}
}

func TestOldBackupsRestoreFromTheirOwnLocationAfterNewKeys(t *testing.T) {
	m := newMesh(t)
	do(m, api.BackupPolicySet, api.BackupPolicy{Keep: api.BackupRetention{Last: 3, Daily: 7}})
	m.backUp()
	second := m.retireTarget("age1second")
	m.backUp()
	m.wantAccess(second)
	third := m.retireTarget("age1third")
	m.backUp()
	ids := m.backupIDs("shop")
	if len(ids) != 3 {
		t.Fatalf("backups = %q, want one for each key", ids)
	}
	for i, want := range []api.BackupTargetIn{third, second, target} {
		in := restore("", api.OnlyFiles)
		in.Backup = ids[i]
		m.log = nil
		run := do(m, api.BackupRestore, in)
		m.untilLogged("n1 restore.stage")
		m.wantAccess(want)
		m.wantRun(run, "", "n1 restore.stage, n1 stop shop, n1 restore.swap, n1 start shop, n1 restore.commit")
	}

	m.skip(8 * 24 * time.Hour)
	m.backUp()
	if left := m.backupIDs("shop"); len(left) != 3 || !slices.Equal(left[1:], ids[:2]) {
		t.Errorf("backups = %q, want the last three, of which %s is for an earlier key", left, ids[1])
	}
	m.backUp()
	if left := m.backupIDs("shop"); len(left) != 3 || left[2] != ids[0] {
		t.Errorf("backups = %q, want only those for the present key", left)
	}
}

func TestOldBackupsAreListedBeforeTheFirstOneForNewKeys(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	old := m.backupIDs("shop")
	m.retireTarget("age1second")
	shop := api.BackupModuleIn{Module: "shop"}
	m.wantRun(do(m, api.BackupScan, shop), "", "n1 backup.prepare, n1 backup.scan")
	if got := m.backupIDs("shop"); !slices.Equal(got, old) {
		t.Errorf("backups = %q, want %q", got, old)
	}
	m.backUp()
	m.wantRun(do(m, api.BackupScan, shop), "", "n1 backup.scan")
}
