package keychange

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/protocol/newkeys"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/audit"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/registries"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup"
	"github.com/mesh-control/mesh/reconcile/internal/data/backup"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduleversion"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/reconcile/internal/network/routing"
)

// Keys holds a controller's keys, and the secret store that uses them.
type Keys struct {
	Declaration, Registry ed25519.PrivateKey
	Secrets               *secrets.Secrets
}

// Switch describes a replacement of the keys.
type Switch struct {
	Old, New      Keys
	Node          api.NodeAddIn // the first node, with its new public keys
	OldSealingKey []byte        // the first node's private one
	BackupKey     newkeys.BackupKey
}

// Run replaces the keys in the database. No controller may be running. An [api.Error] is a refusal.
func (s Switch) Run(ctx context.Context, tx pgx.Tx) error {
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return err
	}
	nodes, err := readNodes(ctx, tx)
	if err != nil {
		return err
	}
	if err := checkCanSwitch(ctx, tx, nodes); err != nil {
		return err
	}
	if err := inventory.RequireRejoin(ctx, tx, s.Node); err != nil {
		return err
	}
	first := moduleversion.KeyChange{Node: s.Node.Name, OldPrivate: s.OldSealingKey, NewPublic: s.Node.SealingKey}
	if err := s.New.Secrets.TakeOver(ctx, tx, s.Old.Secrets, first); err != nil {
		return err
	}
	if err := appbackup.ResealVersions(ctx, tx, s.New.Secrets, first); err != nil {
		return err
	}
	if err := s.replaceRecoveryKey(ctx, tx); err != nil {
		return err
	}
	if err := routing.ReplaceKeys(ctx, tx, s.New.Secrets); err != nil {
		return err
	}
	if err := registries.New(registries.Config{Key: s.New.Registry, Secrets: s.New.Secrets}).ReplaceKeys(ctx, tx, s.Node.Name); err != nil {
		return err
	}
	if err := audit.SignAgain(ctx, tx, s.Old.Declaration, s.New.Declaration); err != nil {
		return err
	}
	if err := extension.RevokeAllTokens(ctx, tx); err != nil {
		return err
	}
	return s.record(ctx, tx, nodes)
}

func checkCanSwitch(ctx context.Context, q extension.Queryer, nodes []nodeState) error {
	if err := (api.KeyStatus{Obstacles: findObstacles(nodes)}).Refusal(); err != nil {
		return err
	}
	busy, err := findUnfinished(ctx, q)
	if err != nil {
		return err
	}
	if len(busy) > 0 {
		return &api.Error{Code: api.CodeConflict, Message: "still in progress: " + strings.Join(busy, ", ")}
	}
	return nil
}

// replaceRecoveryKey is part of the switch, because one backup for the old recovery key would leak the new keys.
func (s Switch) replaceRecoveryKey(ctx context.Context, tx pgx.Tx) error {
	old, err := backup.Recipient(ctx, tx)
	switch {
	case err != nil:
		return err
	case old == "":
		return nil
	case s.BackupKey.Recipient == "" || s.BackupKey.Recipient == old:
		return &api.Error{Code: api.CodeInvalidInput, Message: "the mesh has a recovery key, so it needs a new one"}
	}
	if err := backupfile.CheckRecipient(s.BackupKey.Recipient); err != nil {
		return &api.Error{Code: api.CodeInvalidInput, Message: err.Error()}
	}
	if _, err := backup.ResetRecipient(ctx, tx, s.BackupKey.Recipient); err != nil {
		return err
	}
	return appbackup.RetireTarget(ctx, tx, s.New.Secrets, s.BackupKey, time.Now().UTC())
}

func (s Switch) record(ctx context.Context, tx pgx.Tx, nodes []nodeState) error {
	if _, err := tx.Exec(ctx, `INSERT INTO mesh.key_changes (fingerprint) VALUES ($1)`, fingerprint(s.New.Declaration)); err != nil {
		return fmt.Errorf("record the new keys: %w", err)
	}
	for _, node := range nodes {
		update := nodeUpdate{Unsent: node.pushed.Modules()}
		if err := update.save(ctx, tx, node.Name); err != nil {
			return err
		}
	}
	return nil
}
