package backup

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/registry"
)

// PrepareFor returns the content of [api.BackupWrite] as a split backup, encrypted to the given public key. A backup target keeps
// its key when the mesh's is replaced, and a recovery must need only one. The backup has the ID and time under which the target lists it.
func (b *Backup) PrepareFor(ctx context.Context, c *extension.Context, run api.BackupRun, recipient string) (api.File, error) {
	return b.prepareBackup(ctx, c, request{by: run.By, recipient: recipient, run: &run})
}

// WriteImages writes the imported images, and each module's newest, deployed, pinned and rollback versions, as a tar archive. It is
// not encrypted, so that a backup target can store unchanged images once. A version that the registry lacks is skipped.
// The result names the modules of which that was a deployed or pinned one.
func (b *Backup) WriteImages(ctx context.Context, q extension.Queryer, w io.Writer) (lacking []string, _ error) {
	client, err := b.config.Registry(ctx, q)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	versions, err := store.Rows(ctx, q, pgx.RowToStructByPos[struct {
		Module, Digest string
		Required       bool
	}], "list the module versions to back up", `
SELECT module, digest, required IS TRUE FROM (`+releasesSQL+`) used (module, digest, newest, required)
FULL JOIN mesh.manifests USING (module, digest) ORDER BY 1, 2`)
	if err != nil {
		return nil, err
	}
	mappings, err := client.Mappings(ctx)
	if err != nil {
		return nil, err
	}
	err = client.WriteArchive(w, func(packer *registry.Packer) error {
		for _, mapping := range mappings {
			if err := packer.Mapping(ctx, mapping.Name); err != nil {
				return err
			}
		}
		for _, v := range versions {
			missing, err := client.MissingContent(ctx, registry.ManifestRepository(v.Module), v.Digest)
			if err != nil {
				return err
			}
			if len(missing) > 0 {
				if v.Required {
					lacking = append(lacking, v.Module)
				}
				continue
			}
			if err := packer.Module(ctx, v.Module, v.Digest); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return slices.Compact(lacking), nil
}

// Recipient returns the public recovery key, or "" if the mesh has none.
func Recipient(ctx context.Context, q extension.Queryer) (string, error) {
	key, err := readRecoveryKey(ctx, q)
	if err != nil {
		return "", err
	}
	if key == nil {
		return "", nil
	}
	return key.Recipient, nil
}

// ResetRecipient makes recipient the public recovery key of a restored database or of new keys, and reports whether the mesh
// had another.
func ResetRecipient(ctx context.Context, tx pgx.Tx, recipient string) (changed bool, _ error) {
	updated, err := tx.Exec(ctx, `
UPDATE mesh.recovery_key SET recipient = $1, made_by = 'mesh-genesis', made_at = mesh.mesh_now() WHERE recipient <> $1`, recipient)
	if err != nil {
		return false, fmt.Errorf("store public recovery key: %w", err)
	}
	return updated.RowsAffected() > 0, nil
}
