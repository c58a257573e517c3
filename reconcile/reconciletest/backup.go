package reconciletest

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/backup"
)

// Backup backs up the test mesh and returns a function that restores it. Restoring stops the controller,
// recreates the database and restarts the controller.
//
// The backup records node as the control-plane node. That node must already have joined.
func (m *Mesh) Backup(node string) (restore func()) {
	m.T.Helper()
	ctx := m.T.Context()
	key, err := backupfile.NewKey()
	if err != nil {
		m.T.Fatal(err)
	}
	Do(m, api.BackupKey, api.RecoveryKeyIn{Recipient: key.Recipient(), Replace: true})
	installation := backup.Installation{Node: node, Address: m.Node(node).Address}
	m.Transact(func(tx pgx.Tx) error { return backup.KeepInstallation(ctx, tx, m.Config.DeclarationKey, installation) })
	var file bytes.Buffer
	out, err := m.Host.Invoke(ctx, extension.Caller{Name: "operator", Actions: []string{api.BackupWrite.Action}}, "backups/write", []byte("{}"))
	if write, ok := out.(api.File); ok && err == nil {
		err = write(ctx, &file)
	}
	if err != nil {
		m.T.Fatalf("write backup: %v", err)
	}
	return func() {
		m.T.Helper()
		m.Stop()
		if err := restoreDatabase(ctx, m.Config, file.Bytes(), key); err != nil {
			m.T.Fatalf("restore backup: %v", err)
		}
		m.Start()
	}
}

func restoreDatabase(ctx context.Context, config reconcile.Config, file []byte, key backupfile.Key) error {
	config.Plugins = nil // the real installer is built without plugins
	entries, err := backupfile.Open(bytes.NewReader(file), key)
	if err != nil {
		return err
	}
	defer entries.Close()
	summary, err := entries.ReadSummary()
	if err != nil {
		return err
	}
	databases := reconcile.Databases{Controller: config.Database, Catalogue: config.Database, Superuser: config.Database}
	err = reconcile.LoadBackup(ctx, databases, summary, func(ctx context.Context, tx pgx.Tx) error { return backup.Load(ctx, tx, entries) })
	if err != nil {
		return err
	}
	_, err = reconcile.Resume(ctx, reconcile.ResumeInput{
		Config: config, Backup: summary, Epoch: reconcile.NextEpoch(summary, time.Now()), Address: summary.Address, Registry: placeholderRegistry,
	})
	return err
}

// EnableBackups configures backups and returns the recovery key.
func (m *Mesh) EnableBackups() backupfile.Key {
	m.T.Helper()
	key, err := backupfile.NewKey()
	if err != nil {
		m.T.Fatal(err)
	}
	Do(m, api.BackupKey, api.RecoveryKeyIn{Recipient: key.Recipient()})
	m.Transact(func(tx pgx.Tx) error {
		return backup.KeepInstallation(m.T.Context(), tx, m.Config.DeclarationKey, backup.Installation{
			Node: "n1", Address: "10.0.0.1", Files: map[string][]byte{"genesis/keys/ca.pem": []byte("authority")},
			Identity: map[string][]byte{"identity.key": []byte("mine")},
		})
	})
	return key
}

// LoadIntoNewDatabase loads a backup into a new database and returns its URL.
func LoadIntoNewDatabase(t testing.TB, file []byte, key backupfile.Key) (string, backupfile.Summary) {
	t.Helper()
	summary, err := backupfile.Verify(bytes.NewReader(file), key)
	if err != nil {
		t.Fatal(err)
	}
	url := testenv.Database(t)
	for range 2 { // the second load simulates a retry after an interruption
		entries, err := backupfile.Open(bytes.NewReader(file), key)
		if err != nil {
			t.Fatal(err)
		}
		databases := reconcile.Databases{Controller: url, Catalogue: url, Superuser: url}
		err = reconcile.LoadBackup(t.Context(), databases, summary, func(ctx context.Context, tx pgx.Tx) error { return backup.Load(ctx, tx, entries) })
		entries.Close()
		if err != nil {
			t.Fatal(err)
		}
	}
	return url, summary
}
