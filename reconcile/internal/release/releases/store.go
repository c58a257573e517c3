package releases

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
)

const (
	maxUnfinished = 20  // releases of one module
	keptReleases  = 100 // finished releases per module
	encodedAtOnce = 50  // releases; it limits the memory of a large push
)

// insert queues a release that belongs to no push.
func (s *service) insert(ctx context.Context, tx pgx.Tx, r *release) error {
	ahead, err := releasesAhead(ctx, tx, r)
	if err != nil {
		return err
	}
	if len(ahead) >= maxUnfinished && !r.WithData {
		return &api.Error{
			Code: api.CodeConflict, Message: fmt.Sprintf("%s already has %d unfinished releases", r.Module, len(ahead)),
			Remedy: "wait for them, or run mesh cancel " + r.Module,
		}
	}
	if err := insertRows(ctx, tx, r); err != nil {
		return err
	}
	return s.ext.Work.Enqueue(ctx, tx, workKind, r.key(), time.Time{})
}

// insertRows numbers and stores releases. The caller's lock on the assignments makes IDs increase in commit order. A trigger
// assigns the version.
func insertRows(ctx context.Context, tx pgx.Tx, all ...*release) error {
	var lastID int64
	var now time.Time
	if err := tx.QueryRow(ctx, `SELECT coalesce(max(id), 0), mesh.mesh_now() FROM mesh.releases`).Scan(&lastID, &now); err != nil {
		return fmt.Errorf("number the release: %w", err)
	}
	for i, r := range all {
		r.ID = lastID + 1 + int64(i)
		r.Created = now
		r.Revision = 1
	}
	return storeEach(ctx, tx, all, func(r *release, encoded encodedRelease) error {
		err := tx.QueryRow(ctx, `
INSERT INTO mesh.releases (id, module, locks, status, versions, progress, parts, awaited, push)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, nullif($9::bigint, 0)) RETURNING coalesce((status->>'version')::bigint, 0)`,
			r.ID, r.Module, r.locks, r.status(), r.versions, encoded.progress, encoded.digests, r.awaitedNodes(), r.Push).
			Scan(&r.Version)
		if err != nil {
			return fmt.Errorf("store release %d: %w", r.ID, err)
		}
		return nil
	})
}

// releasesAhead returns the unfinished releases that r must wait for, oldest first and without their steps.
func releasesAhead(ctx context.Context, q extension.Queryer, r *release) (ahead []api.Release, err error) {
	return store.Value[[]api.Release](ctx, q, "list unfinished releases", `
SELECT to_jsonb(ARRAY(SELECT status - 'steps' FROM mesh.releases WHERE finished_at IS NULL AND locks && $1 AND (id < $2 OR $2 = 0) ORDER BY id))`,
		r.locks, r.ID)
}

func load(ctx context.Context, q extension.Queryer, id int64) (*release, error) {
	found, err := loadReleases(ctx, q, `id = $1`, id)
	if err != nil {
		return nil, err
	}
	if len(found) == 0 {
		return nil, readError(id, pgx.ErrNoRows)
	}
	return found[0], nil
}

// loadUnfinished returns the unfinished releases that match an SQL condition, oldest first.
func loadUnfinished(ctx context.Context, q extension.Queryer, condition string, arg any) ([]*release, error) {
	return loadReleases(ctx, q, `finished_at IS NULL AND `+condition, arg)
}

func loadReleases(ctx context.Context, q extension.Queryer, condition string, arg any) ([]*release, error) {
	// The steps of an unfinished release are in its plan.
	rows, err := store.Rows(ctx, q, pgx.RowToStructByPos[releaseRow], "read releases", `
SELECT CASE WHEN finished_at IS NULL THEN status - 'steps' ELSE status END, locks, versions, coalesce(progress, '{}'),
  CASE WHEN finished_at IS NULL THEN parts END, states
FROM mesh.releases WHERE `+condition+` ORDER BY id`, arg)
	if err != nil {
		return nil, err
	}
	loaded := make([]map[string]*parts.Part, len(rows))
	for i, row := range rows {
		if loaded[i], err = delivery.LoadParts(ctx, q, row.Parts); err != nil {
			return nil, err
		}
	}
	all := make([]*release, len(rows))
	return all, work.InParallel(runtime.GOMAXPROCS(0), len(rows), func(i int) (err error) {
		if all[i], err = rows[i].decode(loaded[i]); err != nil {
			return fmt.Errorf("decode release %d: %w", rows[i].Status.ID, err)
		}
		return nil
	})
}

func loadStatus(ctx context.Context, q extension.Queryer, id int64) (status api.Release, err error) {
	err = q.QueryRow(ctx, `SELECT status FROM mesh.releases WHERE id = $1`, id).Scan(&status)
	return status, readError(id, err)
}

// findVersion returns the ID of a module's release.
func findVersion(ctx context.Context, q extension.Queryer, module string, version int64) (id int64, err error) {
	name := api.Release{Module: module, Version: version}.Name()
	err = q.QueryRow(ctx, `SELECT id FROM mesh.releases WHERE module = $1 AND (status->>'version')::bigint = $2`, module, version).Scan(&id)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return 0, &api.Error{Code: api.CodeNotFound, Message: "there is no release " + name, Remedy: "mesh history " + module}
	case err != nil:
		return 0, fmt.Errorf("find release %s: %w", name, err)
	}
	return id, nil
}

func readError(id int64, err error) error {
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("release %d not found", id), Remedy: "mesh history MODULE"}
	case err != nil:
		return fmt.Errorf("read release %d: %w", id, err)
	}
	return nil
}

// awaitedNodes returns the nodes whose reports wake the release, or nil for all.
func (r *release) awaitedNodes() []string {
	if !r.RoutingSince.IsZero() || !r.UnreadySince.IsZero() || r.isPart() || r.Pushing != nil {
		return nil
	}
	awaited := []string{}
	for _, current := range r.currentSteps() {
		awaited = append(awaited, current.Node)
	}
	return awaited
}

// save stores changed releases and wakes their watchers.
func (s *service) save(ctx context.Context, tx pgx.Tx, all ...*release) error {
	return storeEach(ctx, tx, all, func(r *release, encoded encodedRelease) error { return s.updateRow(ctx, tx, r, encoded) })
}

// storeEach encodes the releases, and calls write for each in order.
func storeEach(ctx context.Context, tx pgx.Tx, all []*release, write func(*release, encodedRelease) error) error {
	for batch := range slices.Chunk(all, encodedAtOnce) {
		encoded, err := encodeAll(ctx, tx, batch)
		if err != nil {
			return err
		}
		for i, r := range batch {
			if err := write(r, encoded[i]); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *service) updateRow(ctx context.Context, tx pgx.Tx, r *release, encoded encodedRelease) error {
	r.Revision++
	var changedVersions *versionChange
	if !r.planned {
		changedVersions = &r.versions
	}
	err := work.QueueExec(ctx, tx, "store release "+r.key(), `
UPDATE mesh.releases SET status = $2, versions = coalesce($3, versions), awaited = $4,
  progress = $5, finished_at = CASE WHEN $6 THEN mesh.mesh_now() END,
  parts = CASE WHEN NOT $6 THEN coalesce($7, parts) END, states = NULL
WHERE id = $1`, r.ID, r.status(), changedVersions, r.awaitedNodes(), encoded.progress, r.Done(), encoded.digests)
	if err != nil {
		return err
	}
	s.ext.AfterCommit(tx, s.changed.Notify)
	if r.Kind == api.ReleasePush {
		return s.delivery.UpdateDeferredPush(ctx, s.ext, tx, r.status())
	}
	return nil
}

// listReferences protects the content of unfinished releases, and the versions before and after each module's last
// deploy. A module that is no longer assigned keeps those for 30 days.
func listReferences(ctx context.Context, _ *extension.Context, q extension.Queryer) ([]extension.Reference, error) {
	return extension.QueryReferences(ctx, q, `
WITH latest AS (
  SELECT DISTINCT ON (module, status->>'kind' = 'scale') module, versions FROM mesh.releases
  WHERE status->>'state' IN ('succeeded', 'pushed') AND versions->'before' <> versions->'after'
    AND (module IN (SELECT module FROM mesh.assignments) OR finished_at > mesh.mesh_now() - interval '30 days')
  ORDER BY module, status->>'kind' = 'scale', id DESC
)
SELECT '', concat(progress, convert_from(states, 'UTF8')), 'declared', 'used by an unfinished release' FROM mesh.releases WHERE finished_at IS NULL
UNION ALL SELECT '', body, 'declared', 'used by an unfinished release' FROM mesh.parts
  WHERE digest IN (SELECT unnest(parts) FROM mesh.releases WHERE finished_at IS NULL)
UNION ALL SELECT '', m.digest || m.document::text, 'declared', 'needed for rollback'
  FROM latest JOIN mesh.manifest_documents m ON m.module = latest.module AND strpos(latest.versions::text, m.digest) > 0`)
}

// abandonUnfinished ends the releases that were in progress at the backup. Their jobs may have run since.
func abandonUnfinished(ctx context.Context, _ *extension.Context, tx pgx.Tx, _ extension.Restore) error {
	_, err := tx.Exec(ctx, `
UPDATE mesh.releases SET progress = NULL, parts = NULL, states = NULL, finished_at = mesh.mesh_now(), status = status || jsonb_build_object(
  'state', 'failed', 'message', 'the mesh was recovered from a backup', 'finished', mesh.mesh_now())
WHERE finished_at IS NULL`)
	if err != nil {
		return fmt.Errorf("end unfinished releases after the restore: %w", err)
	}
	return store.Exec(ctx, tx, "end the runs of releases after the restore",
		`UPDATE mesh.releases SET status = jsonb_set(status, '{run,state}', '"failed"') WHERE status->'run'->>'state' = 'running'`)
}

func prune(ctx context.Context, _ *extension.Context, tx pgx.Tx, limits extension.PruneLimits) (bool, error) {
	if err := inventory.LockAssignments(ctx, tx); err != nil { // no release may take up a part meanwhile
		return false, err
	}
	pruned, err := tx.Exec(ctx, `
DELETE FROM mesh.releases WHERE id IN (
  SELECT id FROM (SELECT id, finished_at, row_number() OVER (PARTITION BY module ORDER BY id DESC) AS place FROM mesh.releases) AS ranked
  WHERE place > $2 AND finished_at < mesh.mesh_now() - interval '7 days' LIMIT $1)`, limits.Batch, keptReleases)
	if err != nil {
		return false, fmt.Errorf("prune releases: %w", err)
	}
	more, err := pruneParts(ctx, tx, limits.Batch)
	return more || pruned.RowsAffected() == int64(limits.Batch), err
}

func pruneParts(ctx context.Context, tx pgx.Tx, batch int) (more bool, _ error) {
	used, err := store.Value[[]string](ctx, tx, "list the parts of unfinished releases",
		`SELECT ARRAY(SELECT DISTINCT unnest(parts) FROM mesh.releases WHERE finished_at IS NULL)`)
	if err != nil {
		return false, err
	}
	return delivery.PruneParts(ctx, tx, used, batch)
}
