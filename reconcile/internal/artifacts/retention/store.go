package retention

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// maxStoredRuns is the number of retention runs kept in the database, for operators and for the controller each.
const maxStoredRuns = 10

// createRetentionRun stores a new retention run, queues its scan and prunes old runs.
func createRetentionRun(ctx context.Context, c *extension.Context, tx pgx.Tx, by string, in api.RegistryPlanIn) (string, error) {
	id := rand.Text()
	_, err := tx.Exec(ctx, `INSERT INTO mesh.retentions (id, keep, grace, carried, asked_by) VALUES ($1, $2, $3, $4, $5)`,
		id, in.Keep, secondsToDuration(in.Grace), in.Carried, by)
	if err == nil {
		_, err = tx.Exec(ctx, `
DELETE FROM mesh.retentions WHERE state NOT IN ('deleting', 'collecting') AND (asked_by = '') = $2 AND
  id NOT IN (SELECT id FROM mesh.retentions WHERE (asked_by = '') = $2 ORDER BY asked_at DESC, id LIMIT $1)`, maxStoredRuns, by == "")
	}
	if err != nil {
		return "", fmt.Errorf("create retention run: %w", err)
	}
	return id, c.Work.Enqueue(ctx, tx, workRetain, id, time.Time{})
}

func secondsToDuration(n int64) time.Duration { return time.Duration(n) * time.Second }

// retentionRun is a stored retention run, without its list of planned deletions.
type retentionRun struct {
	api.Retention
	started time.Time
	erases  []string // see [StartErasure]
}

// gracePeriod returns how long unneeded content is retained.
func (r *retentionRun) gracePeriod() time.Duration { return secondsToDuration(r.Grace) }

// readRetentionRun returns a retention run, or nil if it does not exist.
func readRetentionRun(ctx context.Context, q inventory.Queryer, id string) (*retentionRun, error) {
	var r retentionRun
	var started *time.Time
	err := q.QueryRow(ctx, `
SELECT id, state, keep, extract(epoch FROM grace)::bigint, carried, asked_by, asked_at, plan, trouble, freed, begun_at, erases,
  (SELECT count(*) FROM mesh.retention_items WHERE retention = id AND state = 'deleted'),
  (SELECT count(*) FROM mesh.retention_items WHERE retention = id AND state = 'left'),
  (SELECT count(*) FROM mesh.retention_items WHERE retention = id AND state = 'failed')
FROM mesh.retentions WHERE id = $1`, id).Scan(&r.ID, &r.State, &r.Keep, &r.Grace, &r.Carried, &r.AskedBy, &r.AskedAt, &r.Plan,
		&r.Trouble, &r.Freed, &started, &r.erases, &r.Deleted, &r.Left, &r.Failed)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("load retention run %s: %w", id, err)
	}
	if started != nil {
		r.started = *started
	}
	return &r, nil
}

func readPlanItems(ctx context.Context, q inventory.Queryer, id string) ([]api.RetentionItem, error) {
	return store.Rows(ctx, q, pgx.RowToStructByPos[api.RetentionItem], "load planned deletions for retention run "+id,
		`SELECT repository, digest, bytes, since FROM mesh.retention_items WHERE retention = $1 ORDER BY position`, id)
}

// saveRetentionPlan stores what a retention run plans to delete, if the run still exists. It always updates
// mesh.unneeded, the table of unreferenced registry content.
func saveRetentionPlan(ctx context.Context, tx pgx.Tx, id string, plan Plan, summary api.RetentionPlan) error {
	summary.Items = nil
	updated, err := tx.Exec(ctx, `UPDATE mesh.retentions SET state = $2, plan = $3 WHERE id = $1`, id, api.RetentionPlanned, summary)
	if err != nil {
		return fmt.Errorf("store retention plan %s: %w", id, err)
	}
	if updated.RowsAffected() > 0 {
		if err := storePlannedDeletions(ctx, tx, id, plan); err != nil {
			return fmt.Errorf("store planned deletions for retention run %s: %w", id, err)
		}
	}
	var repositories, digests []string
	for _, e := range plan {
		if e.Unneeded {
			repositories, digests = append(repositories, e.Repository), append(digests, e.Digest)
		}
	}
	_, err = tx.Exec(ctx, `
DELETE FROM mesh.unneeded u WHERE NOT EXISTS (
  SELECT FROM unnest($1::text[], $2::text[]) AS now (repository, digest) WHERE now.repository = u.repository AND now.digest = u.digest)`,
		repositories, digests)
	if err == nil {
		_, err = tx.Exec(ctx, `
INSERT INTO mesh.unneeded (repository, digest) SELECT * FROM unnest($1::text[], $2::text[]) ON CONFLICT DO NOTHING`, repositories, digests)
	}
	if err != nil {
		return fmt.Errorf("mark registry content as no longer needed: %w", err)
	}
	return nil
}

func storePlannedDeletions(ctx context.Context, tx pgx.Tx, id string, plan Plan) error {
	var rows [][]any
	for _, e := range plan {
		if e.State != Goes {
			break // deletions are sorted first in the plan, so there are no more
		}
		earlier := e.Earlier
		if earlier == nil {
			earlier = []string{}
		}
		rows = append(rows, []any{id, len(rows), e.Repository, e.Digest, earlier, e.Bytes, e.Since})
	}
	_, err := tx.CopyFrom(ctx, pgx.Identifier{"mesh", "retention_items"},
		[]string{"retention", "position", "repository", "digest", "earlier", "bytes", "since"}, pgx.CopyFromRows(rows))
	return err
}
