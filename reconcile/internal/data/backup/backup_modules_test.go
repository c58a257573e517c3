package backup_test

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/data/backup"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// Changing a setting of the control plane makes its assignment a manual one.
func TestBackupHoldsManuallyAssignedControlPlane(t *testing.T) {
	m := newMesh(t)
	m.AddNode("n1")
	for _, module := range []string{"controller", "catalogue", "broker", "postgres", "registry", "web"} {
		m.RecordBuilds(newManifest(module, "1", nil))
		m.Transact(func(tx pgx.Tx) error {
			return inventory.PutAssignment(t.Context(), tx, api.Assignment{Module: module, Node: "n1", Origin: inventory.OriginHand})
		})
	}
	for _, test := range []struct{ foundation, external, want string }{
		{"processes", "", "catalogue controller"},
		{"containers", "", "broker catalogue controller postgres registry"},
		{"containers", `{"broker": {"url": "amqps://broker.example"}}`, "catalogue controller postgres registry"},
		{"containers", `{"database": {"url": "postgres://db.example"}}`, "broker catalogue controller registry"},
	} {
		files := map[string][]byte{"genesis/foundation": []byte(test.foundation), external.File: []byte(test.external)}
		m.Transact(func(tx pgx.Tx) error {
			return backup.KeepInstallation(t.Context(), tx, m.Config.DeclarationKey, backup.Installation{Node: "n1", Files: files})
		})
		if got := strings.Join(reconciletest.Do(m.Mesh, api.BackupShow, api.None{}).Held, " "); got != test.want {
			t.Errorf("%s %s: held modules = %q, want %q", test.foundation, test.external, got, test.want)
		}
	}
}

func TestClearLostPinKeepsRestoredVersion(t *testing.T) {
	m := newMesh(t)
	m.AddNode("n1")
	m.RecordBuilds(newManifest("controller", "1", nil))
	m.Assign("controller", "n1")
	var pin string
	m.Transact(func(tx pgx.Tx) error {
		return tx.QueryRow(t.Context(), `UPDATE mesh.assignments a SET pinned = digest FROM mesh.manifests m WHERE m.module = a.module RETURNING pinned`).Scan(&pin)
	})
	for _, step := range []struct{ restored, want string }{{pin, pin}, {"sha256:other", ""}} {
		m.Transact(func(tx pgx.Tx) error {
			return inventory.ClearLostPin(t.Context(), tx, "n1", "controller", []string{step.restored})
		})
		if got := mustCall(m, api.AssignmentList, api.None{}).Assignments[0].At; got != step.want {
			t.Errorf("with %s restored: pin = %q, want %q", step.restored, got, step.want)
		}
	}
}
