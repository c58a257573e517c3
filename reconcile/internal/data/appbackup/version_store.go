package appbackup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduleversion"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/schema"
)

// versionSecret holds a [moduleversion.Record] as JSON. No such name is a prefix of another.
func versionSecret(module, id string) extension.Secret {
	return extension.Secret{Name: "data-backups/versions/" + module + "/" + id + "/record"}
}

func (s *service) storeVersion(ctx context.Context, tx pgx.Tx, id string, record *moduleversion.Record) error {
	encoded, err := json.Marshal(record)
	if err != nil {
		return err
	}
	summary := api.BackupVersion{Manifest: record.Manifest, Commit: record.Manifests[record.Manifest].Source.Commit, Gaps: record.Gaps}
	retained := record.Manifests
	if record.History != nil {
		retained = map[string]schema.Manifest{}
		maps.Copy(retained, record.History.Manifests)
		maps.Copy(retained, record.Manifests)
	}
	_, err = tx.Exec(ctx, `
INSERT INTO mesh.backup_versions (module, id, summary, manifests, source) VALUES ($1, $2, $3, $4, $5)
ON CONFLICT (module, id) DO UPDATE SET summary = $3, manifests = $4, source = $5`, record.Module, id, summary, retained, record.Source.Snapshot.Digest)
	if err != nil {
		return fmt.Errorf("store the version of backup %s: %w", id, err)
	}
	return s.Secrets.Put(ctx, tx, versionSecret(record.Module, id), encoded)
}

// readVersion returns the version of a backup or restore point, or nil if it has none.
func (s *service) readVersion(ctx context.Context, q extension.Queryer, module, id string) (record *moduleversion.Record, _ error) {
	encoded, err := s.Secrets.ResolveIn(ctx, q, versionSecret(module, id))
	if api.HasCode(err, api.CodeNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(encoded, &record); err != nil {
		return nil, fmt.Errorf("decode the version of backup %s: %w", id, err)
	}
	return record, nil
}

// requireVersion is like readVersion, but refuses a backup without one.
func (s *service) requireVersion(ctx context.Context, q extension.Queryer, module, id string) (*moduleversion.Record, error) {
	record, err := s.readVersion(ctx, q, module, id)
	if err != nil {
		return nil, err
	}
	if record == nil {
		return nil, noVersionError(module, id)
	}
	return record, nil
}

func noVersionError(module, id string) error {
	return &api.Error{
		Code: api.CodeBlocked, Message: fmt.Sprintf("backup %s has only the data of %s, and not its version", id, module),
		Remedy: "deploy the module, and then restore without --with-version; or choose a backup with a version from mesh backup ls " + module,
	}
}

// readSummaries returns the versions of a module's backups and restore points, by ID.
func readSummaries(ctx context.Context, q extension.Queryer, module string) (summaries map[string]*api.BackupVersion, _ error) {
	return store.Value[map[string]*api.BackupVersion](ctx, q, "list the backed-up versions of "+module,
		`SELECT jsonb_object_agg(id, summary) FROM mesh.backup_versions WHERE module = $1`, module)
}

// listWithVersions implements [api.BackupList].
func listWithVersions(ctx context.Context, c *extension.MethodContext, in api.BackupModuleIn) (api.DataBackups, error) {
	out, err := listBackups(ctx, c, in)
	if err != nil {
		return out, err
	}
	summaries, err := readSummaries(ctx, c.Tx, in.Module)
	if err != nil {
		return out, err
	}
	if out.Stale, err = readStaleBackups(ctx, c.Tx, in.Module); err != nil {
		return out, err
	}
	out.Versions = map[string]*api.BackupVersion{}
	for _, backup := range slices.Concat(out.Backups, out.Stale) {
		out.Versions[backup.ID] = summaries[backup.ID]
	}
	for _, point := range out.Points {
		out.Versions[point.ID] = summaries[point.ID]
	}
	maps.DeleteFunc(out.Versions, func(_ string, version *api.BackupVersion) bool { return version == nil })
	return out, nil
}

// versionInUseSQL holds for a version v whose images and source must stay in the mesh. Those of the others are at the target.
// A removal captures the version some time before it has a run.
const versionInUseSQL = `(
  v.stored_at > mesh.mesh_now() - interval '1 day'
  OR EXISTS (SELECT FROM mesh.restore_points p WHERE (p.module, p.id) = (v.module, v.id) AND expires_at > mesh.mesh_now())
  OR v.module IN (SELECT module FROM mesh.backup_runs WHERE ended_at IS NULL UNION ALL SELECT module FROM mesh.module_holds))`

// listReferences implements [extension.Extension.References].
func listReferences(ctx context.Context, _ *extension.Context, q extension.Queryer) ([]extension.Reference, error) {
	return extension.QueryReferences(ctx, q, `SELECT '', manifests::text, 'restorable', '' FROM mesh.backup_versions v WHERE `+versionInUseSQL)
}

// eraseVersions deletes at once the versions of a module whose restore points have been erased, except those of its backups.
func eraseVersions(ctx context.Context, tx pgx.Tx, module string) error {
	if _, err := tx.Exec(ctx, `UPDATE mesh.backup_versions SET stored_at = '-infinity' WHERE module = $1`, module); err != nil {
		return fmt.Errorf("erase the versions of %s: %w", module, err)
	}
	return deleteUnusedVersions(ctx, tx)
}

// deleteUnusedVersions deletes the versions whose backup or restore point is gone.
func deleteUnusedVersions(ctx context.Context, tx pgx.Tx) error {
	deleted, err := store.Rows(ctx, tx, pgx.RowToStructByPos[struct{ Module, ID string }], "delete the versions of expired backups", `
WITH sources AS (DELETE FROM mesh.backup_sources WHERE (module, digest) NOT IN (SELECT module, source FROM mesh.backup_versions v WHERE `+versionInUseSQL+`))
DELETE FROM mesh.backup_versions v WHERE NOT `+versionInUseSQL+`
  AND NOT EXISTS (SELECT FROM mesh.backup_lists l WHERE l.module = v.module AND (backups || stale) @> jsonb_build_array(jsonb_build_object('id', v.id)))
RETURNING module, id`)
	if err != nil {
		return err
	}
	for _, version := range deleted {
		if err := secrets.DeleteByPrefix(ctx, tx, versionSecret(version.Module, version.ID).Name); err != nil {
			return err
		}
	}
	return nil
}

func hasSource(ctx context.Context, q extension.Queryer, module, digest string) (has bool, _ error) {
	return store.Value[bool](ctx, q, "look up the saved source of "+module,
		`SELECT EXISTS (SELECT FROM mesh.backup_sources WHERE (module, digest) = ($1, $2))`, module, digest)
}

// storeSource stores a snapshot's archive once, and atomically.
func storeSource(ctx context.Context, tx pgx.Tx, module, digest string, archive io.Reader) error {
	stored, err := hasSource(ctx, tx, module, digest)
	if err != nil {
		return err
	}
	if stored {
		return nil
	}
	return pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error {
		return upload.Split(archive, digest, func(position int, part []byte) error {
			_, err := tx.Exec(ctx, `INSERT INTO mesh.backup_sources (module, digest, position, data) VALUES ($1, $2, $3, $4) ON CONFLICT DO NOTHING`,
				module, digest, position, part)
			return err
		})
	})
}

// readSource returns a reader of a stored archive. It is empty if there is none.
func readSource(ctx context.Context, q extension.Queryer, module, digest string) io.Reader {
	return upload.Join(func(position int) (data []byte, err error) {
		err = q.QueryRow(ctx, `SELECT data FROM mesh.backup_sources WHERE (module, digest, position) = ($1, $2, $3)`, module, digest, position).Scan(&data)
		if errors.Is(err, pgx.ErrNoRows) {
			return nil, io.EOF
		}
		return data, err
	})
}
