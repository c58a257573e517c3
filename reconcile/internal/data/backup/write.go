package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	database "github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/registry"
)

// modulesSQL selects each module's name, manifest digest and repository, and whether it is a control-plane
// module.
//
// The control-plane modules are on the mesh's first node ($1), or on another member if that has no controller.
// They are the modules that the installer assigned (origin $3), and those named in $2, because changing a setting makes an
// assignment a manual one. A pinned control-plane module yields its pinned digest. Every other module yields its newest digest.
const modulesSQL = `
SELECT m.module, coalesce(a.pinned, m.digest), coalesce(m.document->'source'->>'repository', ''), a.module IS NOT NULL
FROM mesh.manifests m LEFT JOIN mesh.assignments a ON a.module = m.module AND (a.origin = $3 OR a.module = ANY($2))
  AND a.node = coalesce((SELECT node FROM mesh.assignments WHERE module = 'controller' ORDER BY node <> $1, node LIMIT 1), $1)
ORDER BY m.module`

const builderModule = "builder"

// classifyModulesForBackup splits the modules into two lists: those whose artifacts every backup includes,
// and those that can be rebuilt after a restore.
func classifyModulesForBackup(ctx context.Context, q inventory.Queryer, installation Installation) (backedUp, toRebuild []backupfile.Module, err error) {
	required, err := installation.RequiredModules()
	if err != nil {
		return nil, nil, err
	}
	rows, err := q.Query(ctx, modulesSQL, installation.Node, append(required, builderModule), inventory.OriginGenesis)
	if err != nil {
		return nil, nil, fmt.Errorf("list modules for the backup: %w", err)
	}
	backedUp, toRebuild = []backupfile.Module{}, []backupfile.Module{}
	var m backupfile.Module
	var core bool
	_, err = pgx.ForEachRow(rows, []any{&m.Module, &m.Digest, &m.Repository, &core}, func() error {
		if core {
			backedUp = append(backedUp, m)
		} else {
			toRebuild = append(toRebuild, m)
		}
		return nil
	})
	if err != nil {
		return nil, nil, fmt.Errorf("list modules for the backup: %w", err)
	}
	return backedUp, toRebuild, nil
}

// request describes a backup to write.
type request struct {
	by            string // the operator
	recipient     string // the public key to encrypt it to
	includeImages bool
	run           *api.BackupRun // set for a target, which gets a split backup
}

// prepareForCurrentKey is like prepareBackup, with the mesh's recovery key as the recipient.
func (b *Backup) prepareForCurrentKey(ctx context.Context, c *extension.Context, in request) (api.File, error) {
	key, err := readRecoveryKey(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	if key == nil {
		return nil, &api.Error{
			Code: api.CodeConflict, Message: "the mesh has no recovery key to encrypt the backup with",
			Remedy: "create one with: (set -C; mesh backup key > recovery.key)",
		}
	}
	in.recipient = key.Recipient
	return b.prepareBackup(ctx, c, in)
}

// prepareBackup checks that all required content is available, and returns a function that streams the
// backup.
func (b *Backup) prepareBackup(ctx context.Context, c *extension.Context, in request) (api.File, error) {
	installation, err := readInstallerKeysAndConfig(ctx, c.Store, b.config.Key)
	if err == nil && installation.isFromGenesis() {
		err = backupfile.CheckKeys(installation.Files, installation.Identity) // a client learns no cause once the stream has started
	}
	if errors.Is(err, errNoInstallation) || errors.Is(err, backupfile.ErrIncomplete) {
		return nil, &api.Error{Code: api.CodeConflict, Message: err.Error(), Remedy: "run mesh-genesis install again on that node; it changes nothing else"}
	}
	if err != nil {
		return nil, err
	}
	store, err := b.config.Registry(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	defer store.Close()
	held, _, err := classifyModulesForBackup(ctx, c.Store, installation)
	if err != nil {
		return nil, err
	}
	for _, m := range held {
		lacks, err := store.MissingContent(ctx, registry.ManifestRepository(m.Module), m.Digest)
		if err != nil {
			return nil, registryUnavailableError(err)
		}
		if len(lacks) > 0 {
			return nil, &api.Error{
				Code: api.CodeConflict, Message: fmt.Sprintf("the registry is missing artifacts of module %s: %s", m.Module, strings.Join(lacks, ", ")),
				Remedy: "rebuild them with: mesh build " + m.Module,
			}
		}
	}
	if in.includeImages {
		// Check now that the registry has every module version to back up, because errors cannot be reported
		// once streaming has started.
		if _, err := moduleVersionsToBackUp(ctx, c.Store, store); err != nil {
			return nil, err
		}
	}
	return func(ctx context.Context, w io.Writer) error {
		return b.streamBackup(ctx, c, w, in, installation)
	}, nil
}

func (b *Backup) streamBackup(ctx context.Context, c *extension.Context, w io.Writer, in request, installation Installation) error {
	store, err := b.config.Registry(ctx, c.Store)
	if err != nil {
		return err
	}
	defer store.Close()
	now := c.Clock.Now()
	id := strings.ToLower(rand.Text()[:12])
	row := id
	create := backupfile.Create
	if in.run != nil {
		now = in.run.Started
		id = in.run.ID
		row = targetRow
		create = backupfile.CreateSplit
	}
	file, err := create(w, in.recipient, now)
	if err != nil {
		return err
	}
	summary := backupfile.Summary{
		Format: backupfile.Format, ID: id, Mesh: b.config.Mesh, Version: b.config.Version, Made: now.UTC().Truncate(time.Second),
		Node: installation.Node, Address: installation.Address, Epoch: b.config.Epoch, KnowsRehearsals: true,
	}
	err = c.Store.ReadTx(ctx, func(tx pgx.Tx) error {
		if err := database.AllowSlowReader(ctx, tx); err != nil {
			return err
		}
		if err := fillSummary(ctx, tx, installation, &summary); err != nil {
			return err
		}
		if err := addImagesToSummary(ctx, tx, store, &summary, in.includeImages); err != nil {
			return err
		}
		if err := file.AddJSON(backupfile.SummaryName, summary); err != nil {
			return err
		}
		if err := file.AddJSON(backupfile.InstallationName, installation); err != nil {
			return err
		}
		return dumpTables(ctx, tx, file, false)
	})
	if err == nil {
		err = file.EndSecrets()
	}
	if err == nil {
		err = writeArtifacts(ctx, store, file, summary, in.includeImages)
	}
	if err == nil && installation.isFromGenesis() {
		err = file.Check() // before the file's end, so that no client stores it
	}
	if err == nil {
		err = file.Close()
	}
	if err != nil {
		return fmt.Errorf("write a backup: %w", err)
	}
	return c.Transact(ctx, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, `
INSERT INTO mesh.backups (id, written_by, bytes) VALUES ($1, $2, $3)
ON CONFLICT (id) DO UPDATE SET written_by = $2, bytes = $3, written_at = excluded.written_at`, row, in.by, file.Size())
		return err
	})
}

// fillSummary adds the migrations, nodes and modules to summary.
func fillSummary(ctx context.Context, tx pgx.Tx, installation Installation, summary *backupfile.Summary) (err error) {
	if summary.Migrations, err = appliedMigrations(ctx, tx); err != nil {
		return err
	}
	if err := addPluginMigrationsToSummary(ctx, tx, summary); err != nil {
		return err
	}
	if summary.Nodes, err = inventory.NodeNames(ctx, tx); err != nil {
		return err
	}
	summary.Held, summary.Rebuilt, err = classifyModulesForBackup(ctx, tx, installation)
	return err
}

// writeArtifacts copies manifests and blobs from the registry into the backup. For each, it writes an archive
// entry with JSON metadata, followed by an entry with the content, if any.
func writeArtifacts(
	ctx context.Context, client *registry.Client, file *backupfile.Writer, summary backupfile.Summary, includeImages bool,
) error {
	n := 0
	packer := client.NewPacker(func(piece registry.Piece, content io.Reader) error {
		n++
		if err := file.AddJSON(backupfile.PieceName+strconv.Itoa(n), piece); err != nil || content == nil {
			return err
		}
		return file.Add(backupfile.ContentName+strconv.Itoa(n), piece.Size, content)
	})
	for _, m := range summary.Held {
		if err := packer.Module(ctx, m.Module, m.Digest); err != nil {
			return err
		}
	}
	if !includeImages {
		return nil
	}
	for _, release := range summary.Releases {
		if err := packer.Module(ctx, release.Module, release.Digest); err != nil {
			return err
		}
	}
	for _, name := range summary.Mappings {
		if err := packer.Mapping(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// Artifacts uploads the backup's blobs and OCI manifests to a registry. An upload may need to read a blob
// more than once. The spool callback must therefore save a copy of the blob and return a function that opens
// the copy.
func Artifacts(ctx context.Context, r *backupfile.Reader, to *registry.Client, spool func(io.Reader) (func() (io.ReadCloser, error), error)) error {
	name, _, err := r.Next()
	for err == nil {
		if !strings.HasPrefix(name, backupfile.PieceName) {
			name, _, err = r.Next()
			continue
		}
		var piece registry.Piece
		if err := r.JSON(&piece); err != nil {
			return err
		}
		var open func() (io.ReadCloser, error)
		name, _, err = r.Next()
		if err == nil && strings.HasPrefix(name, backupfile.ContentName) {
			if open, err = spool(r); err != nil {
				return err
			}
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if err := to.Unpack(ctx, piece, open); err != nil {
			return err // return here: a failed upload can yield io.EOF, which the code after the loop treats as success
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
