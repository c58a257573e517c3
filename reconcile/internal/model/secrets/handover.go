package secrets

import (
	"context"
	"crypto/ecdh"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

const (
	// handoverKind names the reconciler that fetches a generated secret from its node when it becomes shared. Its keys are MODULE/NAME.
	handoverKind = "secrets.handover"
	// handoverWindow is how long one request to the node lasts. A later composition repeats it.
	handoverWindow = 10 * time.Minute
	handoverSender = "extension secrets"
)

// commandOutcomes is implemented by the built-in command queue.
type commandOutcomes interface {
	Status(ctx context.Context, q extension.Queryer, id, requester string) (api.Command, error)
}

// findValueInUse returns the oldest generated value of a secret that a node runs the module with, or nil. It may encrypt data.
func findValueInUse(ctx context.Context, q extension.Queryer, module, name string) (*secretRow, error) {
	r := secretRow{module: module, name: name}
	err := q.QueryRow(ctx, `
SELECT s.node, s.recipient, s.info, s.sealed, s.version FROM mesh.secrets s
JOIN mesh.nodes n ON (n.name, n.fingerprint) = (s.node, s.recipient) JOIN mesh.reports r ON r.node = s.node
WHERE (s.module, s.name, s.origin, s.variant) = ($1, $2, $3, '') AND r.body->'inventory'->$4::text ? $1 ORDER BY s.made_at, s.node LIMIT 1`,
		module, name, OriginGenerated, schema.InventoryReleases).Scan(&r.node, &r.sealed.Recipient, &r.sealed.Info, &r.sealed.Data, &r.version)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("find the value of secret %s that %s runs with: %w", name, module, err)
	}
	return &r, nil
}

// requestHandover reports whether a shared secret must wait for its value from a node, instead of getting a new one.
func (s *Secrets) requestHandover(ctx context.Context, tx pgx.Tx, module, name string) (waits bool, _ error) {
	if ownmodules.IsShipped(module) {
		return false, nil
	}
	inUse, err := findValueInUse(ctx, tx, module, name)
	if err != nil {
		return false, err
	}
	if inUse == nil || s.host == nil { // the installer has no work queue
		return inUse != nil, nil
	}
	return true, s.host.Work.Enqueue(ctx, tx, handoverKind, module+"/"+name, time.Time{})
}

// handOver implements the reconciler. It runs again when its command ends.
func (s *Secrets) handOver(ctx context.Context, run *extension.Run, workKey string) (string, error) {
	outcomes, ok := run.Commands.(commandOutcomes)
	if !ok {
		return extension.Done, nil
	}
	module, name, _ := strings.Cut(workKey, "/")
	key, err := s.handoverKey()
	if err != nil {
		return "", err
	}
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error {
		if err := inventory.LockAssignments(ctx, tx); err != nil {
			return err
		}
		shared, err := s.pushedValue(ctx, tx, sharedKey{module, name, OriginGenerated})
		if err != nil || shared != nil {
			return err
		}
		inUse, err := findValueInUse(ctx, tx, module, name)
		if err != nil || inUse == nil {
			return err
		}
		window := run.Clock.Now().Truncate(handoverWindow)
		id, err := run.Commands.Enqueue(ctx, tx, extension.Command{
			Node: inUse.node, Kind: command.ShareSecret.Name, By: handoverSender, NotAfter: window.Add(2 * handoverWindow),
			Key:     fmt.Sprintf("%s:%s:%d-%d", handoverKind, workKey, inUse.version, window.Unix()),
			Payload: command.ShareSecretIn{Secret: inUse.sealed, PublicKey: key.PublicKey().Bytes()},
		})
		if err != nil {
			return err
		}
		status, err := outcomes.Status(ctx, tx, id, handoverSender)
		if err != nil || status.State != command.StateSucceeded {
			return err
		}
		var sealed schema.Sealed
		if err := json.Unmarshal(status.Result, &sealed); err != nil {
			return fmt.Errorf("decode secret %s from node %s: %w", workKey, inUse.node, err)
		}
		value, err := pki.Open(key.Bytes(), sealed)
		if err != nil {
			return fmt.Errorf("decrypt secret %s from node %s: %w", workKey, inUse.node, err)
		}
		if err := s.storeHandedOver(ctx, tx, *inUse, value); err != nil {
			return err
		}
		return inventory.InvalidateUsers(ctx, run.Context, tx, module)
	})
}

// storeHandedOver makes a node's value the shared one. The node keeps its sealed copy, so that its containers are not replaced.
func (s *Secrets) storeHandedOver(ctx context.Context, tx pgx.Tx, from secretRow, value []byte) error {
	if err := s.storeShared(ctx, tx, sharedKey{from.module, from.name, OriginGenerated}, value, true); err != nil {
		return err
	}
	return store.Exec(ctx, tx, "record the copy of secret "+from.name+" on node "+from.node, `
INSERT INTO mesh.shared_secret_copies (node, module, name, origin, version, sealed, pushed_at)
SELECT $4::text, module, name, origin, version, $5::jsonb, mesh.mesh_now() FROM mesh.shared_secrets
WHERE (module, name, origin) = ($1, $2, $3) ORDER BY version DESC LIMIT 1`,
		from.module, from.name, OriginGenerated, from.node, from.sealed)
}

func (s *Secrets) handoverKey() (*ecdh.PrivateKey, error) {
	seed, err := hkdf.Key(sha256.New, s.config.Key, nil, "mesh-secret-handover/1", 32)
	if err != nil {
		return nil, fmt.Errorf("derive the key for secrets from nodes: %w", err)
	}
	return ecdh.X25519().NewPrivateKey(seed)
}
