package backup

import (
	"context"
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// Installation holds the installer's keys and configuration files. Outside a backup, they exist only on the
// node where the mesh was installed.
type Installation struct {
	Node    string `json:"node"`
	Address string `json:"address"`
	// Files holds the installer's keys, passwords and ports, by path relative to the installation directory.
	Files map[string][]byte `json:"files"`
	// Identity holds the node's key files, by name. They are required to decrypt the node's sealed secrets.
	Identity map[string][]byte `json:"identity"`
}

// RequiredModules returns the modules without which a restored mesh cannot start. A server is not among them if it is
// external or runs as a process.
func (in Installation) RequiredModules() ([]string, error) {
	modules := []string{"controller", "catalogue"}
	if string(in.Files["genesis/foundation"]) != "containers" {
		return modules, nil
	}
	services, err := external.Decode(in.Files[external.File])
	if err != nil {
		return nil, err
	}
	modules = append(modules, inventory.RegistryModule)
	if !services.HasDatabase() {
		modules = append(modules, "postgres")
	}
	if !services.HasBroker() {
		modules = append(modules, "broker")
	}
	return modules, nil
}

// isFromGenesis is false for a controller that another program embeds. That program has its own keys and restores with [Load].
func (in Installation) isFromGenesis() bool {
	_, found := in.Files[backupfile.PortsFile]
	return found
}

const installationInfo = "mesh-installation/1"

// deriveSealingKey returns the key that encrypts the [Installation] in the database. It is derived from the
// declaration signing key, so that no additional key has to be stored.
func deriveSealingKey(declarationKey ed25519.PrivateKey) (*ecdh.PrivateKey, error) {
	seed, err := hkdf.Key(sha256.New, declarationKey.Seed(), nil, installationInfo, 32)
	if err != nil {
		return nil, err
	}
	return ecdh.X25519().NewPrivateKey(seed)
}

// KeepInstallation stores the installer's keys and configuration in the database, encrypted, so that a
// controller on any node can back them up. It replaces any earlier copy. It does nothing if the database is
// too old to have the mesh.installation table.
func KeepInstallation(ctx context.Context, tx pgx.Tx, declaration ed25519.PrivateKey, in Installation) error {
	if ready, err := tableExists(ctx, tx, "mesh.installation"); err != nil || !ready {
		return err
	}
	text, err := json.Marshal(in)
	if err != nil {
		return err
	}
	key, err := deriveSealingKey(declaration)
	if err != nil {
		return err
	}
	sealed, err := pki.Seal(key.PublicKey().Bytes(), installationInfo, text)
	if err != nil {
		return err
	}
	return store.Exec(ctx, tx, "store installer keys and configuration in the database", `
INSERT INTO mesh.installation (node, info, sealed) VALUES ($1, $2, $3)
ON CONFLICT (one) DO UPDATE SET node = excluded.node, info = excluded.info, sealed = excluded.sealed, kept_at = excluded.kept_at`,
		in.Node, sealed.Info, sealed.Data)
}

// errNoInstallation means that the installer has not saved its keys and configuration (see [Installation]) in
// the database.
var errNoInstallation = errors.New("the first node's installation keys are not in the database")

// Installation returns the installer's keys and configuration.
func (b *Backup) Installation(ctx context.Context, q inventory.Queryer) (Installation, error) {
	return readInstallerKeysAndConfig(ctx, q, b.config.Key)
}

// ReplaceInstallation stores a changed copy of the result of [Backup.Installation].
func (b *Backup) ReplaceInstallation(ctx context.Context, tx pgx.Tx, in Installation) error {
	return KeepInstallation(ctx, tx, b.config.Key, in)
}

func readInstallerKeysAndConfig(ctx context.Context, q inventory.Queryer, declarationKey ed25519.PrivateKey) (Installation, error) {
	var in Installation
	sealed := schema.Sealed{}
	err := q.QueryRow(ctx, `SELECT info, sealed FROM mesh.installation`).Scan(&sealed.Info, &sealed.Data)
	if errors.Is(err, pgx.ErrNoRows) {
		return in, errNoInstallation
	}
	if err != nil {
		return in, fmt.Errorf("read installer keys and configuration from the database: %w", err)
	}
	key, err := deriveSealingKey(declarationKey)
	if err != nil {
		return in, err
	}
	sealed.Recipient = pki.KeyFingerprint(key.PublicKey().Bytes())
	text, err := pki.Open(key.Bytes(), sealed)
	if err != nil {
		return in, fmt.Errorf("decrypt installer keys and configuration: %w", err)
	}
	return in, json.Unmarshal(text, &in)
}

func tableExists(ctx context.Context, q inventory.Queryer, table string) (bool, error) {
	var ready bool
	err := q.QueryRow(ctx, `SELECT to_regclass($1) IS NOT NULL`, table).Scan(&ready)
	return ready, err
}

// FirstEpoch is the declaration epoch of a mesh that has never been restored.
const FirstEpoch = 1

// Epoch returns the current declaration epoch.
func Epoch(ctx context.Context, q inventory.Queryer) (int64, error) {
	ready, err := tableExists(ctx, q, "mesh.epochs")
	epoch := int64(FirstEpoch)
	if err == nil && ready {
		err = q.QueryRow(ctx, `SELECT coalesce(max(epoch), $1) FROM mesh.epochs`, FirstEpoch).Scan(&epoch)
	}
	if err != nil {
		return 0, fmt.Errorf("read the mesh's restore epoch from the database: %w", err)
	}
	return epoch, nil
}
