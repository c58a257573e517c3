// Package keychange replaces the keys in a mesh's database, and then gives the modules new credentials.
//
// All keys are in each backup, so they leak together and are replaced together. The old key signs no handover, because a thief could
// sign one too. Root on each machine installs the new key instead: the installer on the first node, and a rejoin on the others.
//
// The installer stops the controller and runs [Switch] in one transaction, which is the commit point. The restarted controller then
// updates each node that trusts the new key. Modules keep their deployed versions, because a push would release pending changes.
// A provider revokes the old logins when it gets the new ones, even those of a node that has not rejoined: the backup has them too.
package keychange

import (
	"context"
	"crypto/ed25519"
	"embed"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/desired"
)

//go:embed migrations/*.sql
var migrations embed.FS

// Config configures the extension.
type Config struct {
	Delivery       *delivery.Delivery
	Composer       desired.Composer
	ReissueBuilder func(ctx context.Context, c *extension.Context, tx pgx.Tx, node string) error

	started time.Time
}

// Extension returns the extension to register with the controller.
func Extension(config Config) extension.Extension {
	config.started = time.Now()
	return extension.Extension{
		Name:       "keys",
		Requires:   []string{"iam", "releases", "commands", "data-backups"},
		Migrations: extension.Migrations(migrations, "keys"),
		API: func(*extension.Context) []extension.Method {
			return []extension.Method{extension.Handle(api.KeysShow, extension.Options{}, showStatus)}
		},
		Reconcilers:  []extension.Reconciler{{Name: inventory.NewKeysWork, Run: config.updateNodes}},
		SelfCheck:    checkNodes,
		Start:        resume,
		AfterRestore: abandonUpdates,
	}
}

func resume(ctx context.Context, c *extension.Context) error {
	updates, err := readUpdates(ctx, c.Store)
	if err != nil {
		return err
	}
	if len(updates) == 0 {
		return nil
	}
	return c.Transact(ctx, func(tx pgx.Tx) error {
		return c.Work.Enqueue(ctx, tx, inventory.NewKeysWork, inventory.NewKeysWork, time.Time{})
	})
}

// abandonUpdates leaves the nodes to the pushes that follow a restore, which check that a node is not ahead of the backup.
func abandonUpdates(ctx context.Context, _ *extension.Context, tx pgx.Tx, _ extension.Restore) error {
	var exists bool // the backup may be older than the table
	if err := tx.QueryRow(ctx, `SELECT to_regclass('mesh.key_updates') IS NOT NULL`).Scan(&exists); err != nil {
		return fmt.Errorf("look for unfinished updates of credentials: %w", err)
	}
	if !exists {
		return nil
	}
	return store.Exec(ctx, tx, "drop the unfinished updates of credentials", `DELETE FROM mesh.key_updates`)
}

type change struct {
	fingerprint string
	time        time.Time
}

// readLastChange returns the zero value if the mesh has its first keys. It works before the migrations.
func readLastChange(ctx context.Context, q extension.Queryer) (last change, _ error) {
	var exists bool
	if err := q.QueryRow(ctx, `SELECT to_regclass('mesh.key_changes') IS NOT NULL`).Scan(&exists); err != nil {
		return last, fmt.Errorf("look for replaced keys: %w", err)
	}
	if !exists {
		return last, nil
	}
	err := q.QueryRow(ctx, `SELECT fingerprint, changed_at FROM mesh.key_changes ORDER BY position DESC LIMIT 1`).Scan(&last.fingerprint, &last.time)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return last, fmt.Errorf("read when the keys were replaced: %w", err)
	}
	return last, nil
}

func fingerprint(key ed25519.PrivateKey) string {
	return pki.KeyFingerprint(key.Public().(ed25519.PublicKey))
}

// HasSwitchedTo reports whether [Switch] has committed the declaration key.
func HasSwitchedTo(ctx context.Context, q extension.Queryer, key ed25519.PrivateKey) (bool, error) {
	last, err := readLastChange(ctx, q)
	return last.fingerprint == fingerprint(key), err
}

// CheckKey refuses a declaration key that has been replaced. A controller with that would store secrets that nobody can read.
func CheckKey(ctx context.Context, q extension.Queryer, key ed25519.PrivateKey) error {
	last, err := readLastChange(ctx, q)
	if err != nil {
		return err
	}
	if last.fingerprint != "" && last.fingerprint != fingerprint(key) {
		return errors.New("the mesh has new keys, but this controller has the old ones: run mesh-genesis repair on the first node")
	}
	return nil
}
