package appbackup

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

func TestModuleAdministratorRestoresOnlyInPlace(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	m.exec(`INSERT INTO mesh.operators (name, token_sha256, actions) VALUES ('owner', sha256('token'), '{}')`)
	m.exec(`INSERT INTO mesh.grants (operator, role, scope, granted_by) VALUES ('owner', 'admin', 'module/shop', '')`)
	owner := m.As(extension.Caller{Name: "owner"})
	for _, c := range []struct {
		name, refusal string
		in            api.RestoreIn
	}{
		{"on another node", "this restore moves the module", restore("n4", api.OnlyFiles)},
		{"of a shared database", "this restore stops another module", restore("", "")},
	} {
		if _, err := api.BackupRestore.Do(t.Context(), owner, c.in); !strings.Contains(fmt.Sprint(err), c.refusal) {
			t.Errorf("restore %s: error = %v, want %q", c.name, err, c.refusal)
		}
	}
	run, err := api.BackupRestore.Do(t.Context(), owner, restore("", api.OnlyFiles))
	m.check(err)
	m.wantRun(run, "", "n1 restore.stage, n1 stop shop, n1 restore.swap, n1 start shop, n1 restore.commit")
}

func TestModuleAdministratorRestoresAMissingDatabaseOnlyOnItsServer(t *testing.T) {
	m := newReplicatedMesh(t)
	m.wantSuccess(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0])
	m.inTx(func(ctx context.Context, tx pgx.Tx) error {
		return PrepareRecovery(ctx, m.Context(), tx, backupfile.Summary{Node: "n2"}, false)
	})
	m.exec(`INSERT INTO mesh.operators (name, token_sha256, actions) VALUES ('owner', sha256('token'), '{}')`)
	m.exec(`INSERT INTO mesh.grants (operator, role, scope, granted_by) VALUES ('owner', 'admin', 'module/shop', '')`)
	owner := m.As(extension.Caller{Name: "owner"})

	elsewhere := restoreOf("")
	elsewhere.Provider = "postgres@n4"
	if _, err := api.BackupRestore.Do(t.Context(), owner, elsewhere); !strings.Contains(fmt.Sprint(err), "this restore moves the module") {
		t.Errorf("restore on another server: error = %v, want a refusal", err)
	}
	run, err := api.BackupRestore.Do(t.Context(), owner, restoreOf(""))
	m.check(err)
	m.wantEnd(run, api.RunSucceeded)
}
