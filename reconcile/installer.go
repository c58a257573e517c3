package reconcile

import (
	"context"
	"crypto/ed25519"
	"io"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/data/backup"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/registry"
)

// The installer uses these while no controller runs. Each tx is a transaction of the controller's database.

type (
	// Registry is the address of one of the mesh's registries, and how to trust it.
	Registry = inventory.Registry
	// Installation is the installer's keys and configuration, which each backup contains.
	Installation = backup.Installation
)

const (
	// RegistryModule is the name of the registry's module.
	RegistryModule = inventory.RegistryModule
	// CheckMissingPin is the finding for a pinned manifest that a backup lacks.
	CheckMissingPin = backup.CheckMissingPin
)

// CheckNodeName validates the name of a node.
func CheckNodeName(name string) error { return inventory.CheckName(name) }

// CheckPublicAddress validates a node's public address, which may be empty.
func CheckPublicAddress(address string) error { return inventory.CheckPublicAddress(address) }

// StoreInstallation replaces the copy that the controller backs up.
func StoreInstallation(ctx context.Context, tx pgx.Tx, declaration ed25519.PrivateKey, in Installation) error {
	return backup.KeepInstallation(ctx, tx, declaration, in)
}

// StoreInstallationFile replaces one file of that copy.
func StoreInstallationFile(ctx context.Context, tx pgx.Tx, declaration ed25519.PrivateKey, name string, content []byte) error {
	backups := backup.New(backup.Config{Key: declaration})
	installation, err := backups.Installation(ctx, tx)
	if err != nil {
		return err
	}
	installation.Files[name] = content
	return backups.ReplaceInstallation(ctx, tx, installation)
}

// DumpDatabase writes every table in the form that [LoadTables] reads.
func DumpDatabase(ctx context.Context, tx pgx.Tx, file *backupfile.Writer) (backupfile.Summary, error) {
	return backup.Dump(ctx, tx, file)
}

// LoadTables loads a backup's rows, within [LoadBackup].
func LoadTables(ctx context.Context, tx pgx.Tx, file *backupfile.Reader) error {
	return backup.Load(ctx, tx, file)
}

// LoadExistingTables is like [LoadTables], but skips the tables that the database lacks, and returns their names.
func LoadExistingTables(ctx context.Context, tx pgx.Tx, file *backupfile.Reader) (skipped []string, _ error) {
	return backup.LoadExisting(ctx, tx, file)
}

// UploadArtifacts copies a backup's artifacts to a registry. spool saves a blob, and returns a function that opens the copy.
func UploadArtifacts(
	ctx context.Context, file *backupfile.Reader, to *registry.Client, spool func(io.Reader) (func() (io.ReadCloser, error), error),
) error {
	return backup.Artifacts(ctx, file, to, spool)
}

// ResetRecoveryKey sets the mesh's public recovery key, and reports whether the mesh had another.
func ResetRecoveryKey(ctx context.Context, tx pgx.Tx, recipient string) (changed bool, _ error) {
	return backup.ResetRecipient(ctx, tx, recipient)
}

// RewritePasswordURLs keeps the protection of previews with their repositories, when the URLs of those get another prefix.
func RewritePasswordURLs(ctx context.Context, tx pgx.Tx, from, to string) error {
	return inventory.RewritePasswordURLs(ctx, tx, from, to)
}

// AdoptInstallerSigningKey lets the key of the installer's builder verify the builds that are already recorded.
func AdoptInstallerSigningKey(ctx context.Context, tx pgx.Tx, public ed25519.PublicKey) error {
	return builds.AdoptSigningKey(ctx, tx, inventory.OriginGenesis, public)
}

// GiveRegistrySecret seals a secret of the registry's module to a node.
func GiveRegistrySecret(ctx context.Context, tx pgx.Tx, mesh, node, name string, value []byte) error {
	return secrets.New(secrets.Config{Mesh: mesh}).Give(ctx, tx, node, RegistryModule, name, value)
}
