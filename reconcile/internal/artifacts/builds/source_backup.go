package builds

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduleversion"
)

// ExportSource describes the source of a module's commit, for a backup.
func ExportSource(ctx context.Context, q inventory.Queryer, module, commit string) (out moduleversion.Source, _ error) {
	source, err := SourceOf(ctx, q, module)
	if err != nil {
		return out, err
	}
	if source.URL == "" {
		return out, nil
	}
	if upload.ModuleOf(source.URL) == module {
		out.Snapshot, err = exportSnapshot(ctx, q, module, commit)
		return out, err
	}
	err = q.QueryRow(ctx, `SELECT url, ref, watch FROM catalogue.repositories r WHERE url = $1 AND parent_id IS NULL`, source.URL).
		Scan(&out.URL, &out.Ref, &out.Watch)
	if errors.Is(err, pgx.ErrNoRows) { // an environment
		return out, nil
	}
	if err != nil {
		return out, fmt.Errorf("look up the repository of %s: %w", module, err)
	}
	out.Generated, err = generatedFiles(ctx, q, out.URL)
	return out, err
}

// exportSnapshot falls back to the newest snapshot, which is the only one that earlier releases retained.
func exportSnapshot(ctx context.Context, q inventory.Queryer, module, commit string) (s moduleversion.Snapshot, _ error) {
	err := q.QueryRow(ctx, `
SELECT commit, digest, origin, stored_by, stored_at, checkout FROM catalogue.snapshot_versions WHERE (module, commit) = ($1, $2) AND retained
UNION ALL SELECT '', digest, origin, stored_by, stored_at, NULL FROM catalogue.snapshots WHERE module = $1 ORDER BY 1 DESC LIMIT 1`, module, commit).
		Scan(&s.Commit, &s.Digest, &s.Origin, &s.By, &s.Stored, (*[]byte)(&s.Checkout))
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return s, fmt.Errorf("look up the snapshot of %s: %w", module, err)
	}
	return s, nil
}

// ImportSource gives a module the source of a backup, unless it has another. archive is the snapshot's. It reports whether
// a git repository is watched again.
func ImportSource(ctx context.Context, tx pgx.Tx, module string, source moduleversion.Source, archive io.Reader) (added bool, _ error) {
	current, err := SourceOf(ctx, tx, module)
	if err != nil {
		return false, err
	}
	if source.Snapshot.Digest != "" && (current.URL == "" || upload.ModuleOf(current.URL) == module) {
		return false, importSnapshot(ctx, tx, module, source.Snapshot, archive)
	}
	if current.URL != "" || source.URL == "" {
		return false, nil
	}
	var watched bool
	if err := tx.QueryRow(ctx, `SELECT EXISTS (SELECT FROM catalogue.repositories WHERE url = $1 AND NOT removed)`, source.URL).Scan(&watched); err != nil {
		return false, fmt.Errorf("look up the repository of %s: %w", module, err)
	}
	if watched {
		return false, nil
	}
	if _, err := AddRepository(ctx, tx, api.RepositoryAddIn{URL: source.URL, Ref: source.Ref, Watch: source.Watch}); err != nil {
		return false, err
	}
	if len(source.Generated) == 0 {
		return true, nil
	}
	return true, RequestRepository(ctx, tx, "request_generate_files", source.URL, source.Generated)
}

func importSnapshot(ctx context.Context, tx pgx.Tx, module string, s moduleversion.Snapshot, archive io.Reader) error {
	url, err := snapshotURL(ctx, tx, module)
	if err != nil {
		return err
	}
	err = upload.Split(archive, s.Digest, func(position int, part []byte) error {
		_, err := tx.Exec(ctx, `SELECT catalogue.request_put_snapshot_part($1, $2, $3, $4)`, module, s.Digest, position, part)
		return err
	})
	if errors.Is(err, upload.ErrDamaged) {
		return &api.Error{Code: api.CodeConflict, Message: err.Error(), Remedy: "mesh launch in the module's directory uploads it again"}
	}
	if err == nil {
		_, err = tx.Exec(ctx, `SELECT catalogue.request_restore_snapshot($1, $2, $3, $4, $5, $6, $7)`,
			module, s.Commit, s.Digest, s.Origin, s.By, s.Stored, []byte(s.Checkout))
	}
	if err != nil {
		return fmt.Errorf("restore the snapshot of %s: %w", module, err)
	}
	_, err = AddRepository(ctx, tx, api.RepositoryAddIn{URL: url})
	return err
}
