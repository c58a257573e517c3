package catalogue

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/git/gitref"
)

// readerVersion is the version of the rules for finding and validating module.json files. Increment it when
// those rules change, so that every repository is read again.
const readerVersion = 5

// changeRetention is how long the events in catalogue.changes are retained. A consumer that has missed older
// events must read the current state from the other catalogue tables.
const changeRetention = "90 days"

// stateNew is the state of a repository that has not been polled yet.
const stateNew = "new"

// repository is a row of catalogue.repositories.
type repository struct {
	ID          int64
	URL         string // see [SourceKey]
	Ref         string
	Watch       string
	State       string
	Message     string
	HeadRef     string
	Commit      string
	Reader      int
	ReadAt      time.Time // when the row was read, which for a poll is its start
	LastChecked time.Time // start of the last recorded poll, so a later refresh request is still pending
	LastSuccess time.Time
	Refresh     time.Time
	Suspended   bool
	Removed     bool
	Decides     bool // this repository's mesh.json defines the desired state of the mesh
	Environment string
	Parent      int64 // ID of an environment's repository, or 0
}

// polledRef returns the ref to resolve. A repository that was removed and added again has no commit, and resolves its name again.
func (r repository) polledRef() string {
	if r.Commit == "" {
		return r.Ref
	}
	return gitref.Pinned(r.Ref, r.HeadRef)
}

const repositoryColumns = `id, url, ref, watch, state, message, coalesce(head_ref, ''), coalesce(commit, ''), reader, catalogue.mesh_now(),
  coalesce(last_checked, 'epoch'), coalesce(last_success, 'epoch'), coalesce(refresh_requested, 'epoch'), suspended, removed, decides,
  environment, coalesce(parent_id, 0)`

func scanRepository(r pgx.Row) (repository, error) {
	var x repository
	err := r.Scan(&x.ID, &x.URL, &x.Ref, &x.Watch, &x.State, &x.Message, &x.HeadRef, &x.Commit, &x.Reader, &x.ReadAt,
		&x.LastChecked, &x.LastSuccess, &x.Refresh, &x.Suspended, &x.Removed, &x.Decides, &x.Environment, &x.Parent)
	return x, err
}

// loadRepositories returns the watched repositories. It also returns each removed repository that still has
// modules to be marked as removed.
func (s *Service) loadRepositories(ctx context.Context) ([]repository, error) {
	rows, err := s.pool.Query(ctx, `SELECT `+repositoryColumns+` FROM catalogue.repositories r
WHERE NOT removed OR EXISTS (SELECT FROM catalogue.sources s WHERE s.repository_id = r.id AND s.state <> 'removed')
ORDER BY id`)
	if err != nil {
		return nil, fmt.Errorf("load repositories: %w", err)
	}
	list, err := pgx.CollectRows(rows, func(r pgx.CollectableRow) (repository, error) { return scanRepository(r) })
	if err != nil {
		return nil, fmt.Errorf("load repositories: %w", err)
	}
	return list, nil
}

func (s *Service) loadRepository(ctx context.Context, id int64) (repository, error) {
	r, err := scanRepository(s.pool.QueryRow(ctx, `SELECT `+repositoryColumns+` FROM catalogue.repositories WHERE id = $1`, id))
	if err != nil {
		return r, fmt.Errorf("load repository with ID %d: %w", id, err)
	}
	return r, nil
}

// loadModuleTreeHashes returns the recorded tree hash of each module in a repository, by path.
func (s *Service) loadModuleTreeHashes(ctx context.Context, repositoryID int64) (map[string]string, error) {
	rows, err := s.pool.Query(ctx, `SELECT path, tree FROM catalogue.sources WHERE repository_id = $1 AND state <> 'removed'`, repositoryID)
	if err != nil {
		return nil, fmt.Errorf("load module tree hashes for repository ID %d: %w", repositoryID, err)
	}
	trees := map[string]string{}
	var path, tree string
	_, err = pgx.ForEachRow(rows, []any{&path, &tree}, func() error {
		trees[path] = tree
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("load module tree hashes for repository ID %d: %w", repositoryID, err)
	}
	return trees, nil
}

// errRepositoryChanged means that the repository's row changed during a poll, which must be retried.
var errRepositoryChanged = errors.New("the repository's database row changed during the poll")

// lockRepository takes two locks until tx ends: first the repository's row, then the global lock for module
// names. It returns errRepositoryChanged if the row has changed since repo was read.
func lockRepository(ctx context.Context, tx pgx.Tx, repo repository) error {
	current, err := scanRepository(tx.QueryRow(ctx, `SELECT `+repositoryColumns+` FROM catalogue.repositories WHERE id = $1 FOR NO KEY UPDATE`, repo.ID))
	if err != nil {
		return err
	}
	if current.Commit != repo.Commit || current.Ref != repo.Ref || current.Removed != repo.Removed ||
		current.Suspended != repo.Suspended || current.Decides != repo.Decides || current.Reader != repo.Reader {
		return errRepositoryChanged
	}
	_, err = tx.Exec(ctx, `SELECT pg_advisory_xact_lock(hashtext('catalogue.names'))`)
	return err
}

// recordCommit stores a git commit's hash, modules, module name conflicts and change event. It uses one
// transaction, so the stored hash always matches the stored modules.
func (s *Service) recordCommit(ctx context.Context, repo repository, head commitDescription, diff commitDiff) (changeSummary, error) {
	var changes changeSummary
	err := s.pool.Tx(ctx, func(tx pgx.Tx) error {
		if err := lockRepository(ctx, tx, repo); err != nil {
			return err
		}
		now, err := databaseNow(ctx, tx)
		if err != nil {
			return err
		}
		c := commit{Repository: repo.ID, URL: repo.URL, Hash: head.Commit, CommittedAt: head.committedAt, Now: now}
		if changes, err = writeSourceChanges(ctx, tx, c, diff); err != nil {
			return err
		}
		if err := head.store(ctx, tx); err != nil {
			return err
		}
		if err := head.storeReleaseTag(ctx, tx, repo); err != nil {
			return err
		}
		if err := recordMeshFile(ctx, tx, c, diff.meshFile); err != nil {
			return err
		}
		if _, err := tx.Exec(ctx, `UPDATE catalogue.repositories SET state = 'ok', message = $9, head_ref = $2, commit = $3,
committed_at = $4, reader = $5, last_checked = $6, last_success = $7, modules = $8 WHERE id = $1`,
			repo.ID, head.Ref, head.Commit, head.committedAt, readerVersion, repo.ReadAt, now, diff.modules, describeUnorderedTags(head.Head)); err != nil {
			return err
		}
		return publishChange(ctx, tx, "sources", repo.URL, struct {
			From   string `json:"from,omitempty"`
			Commit string `json:"commit"`
			Ref    string `json:"ref"`
			changeSummary
		}{repo.Commit, head.Commit, head.Ref, changes})
	})
	if err != nil {
		return changes, fmt.Errorf("record commit %s from repository %s: %w", shortHash(head.Commit), repo.URL, err)
	}
	return changes, nil
}

// markRepositoryModulesRemoved sets the state of all of repo's modules to "removed", once the catalogue has
// stopped watching repo. Modules that are running on nodes keep running.
func (s *Service) markRepositoryModulesRemoved(ctx context.Context, repo repository) error {
	trees, err := s.loadModuleTreeHashes(ctx, repo.ID)
	if err != nil {
		return err
	}
	all := commitDiff{changedPaths: slices.Collect(maps.Keys(trees))}
	err = s.pool.Tx(ctx, func(tx pgx.Tx) error {
		if err := lockRepository(ctx, tx, repo); err != nil {
			return err
		}
		now, err := databaseNow(ctx, tx)
		if err != nil {
			return err
		}
		changes, err := writeSourceChanges(ctx, tx, commit{Repository: repo.ID, URL: repo.URL, Now: now, Unwatched: true}, all)
		if err != nil {
			return err
		}
		if _, err := tx.Exec(ctx, `UPDATE catalogue.repositories SET modules = 0 WHERE id = $1`, repo.ID); err != nil {
			return err
		}
		return publishChange(ctx, tx, "sources", repo.URL, changes)
	})
	if err != nil {
		return fmt.Errorf("record removal of repository %s: %w", repo.URL, err)
	}
	return nil
}

// recordRepositoryState stores a repository's state and timestamps. It also publishes a change event, unless
// timestampsOnly is set.
func (s *Service) recordRepositoryState(ctx context.Context, repo repository, state, message string, timestampsOnly bool) error {
	err := s.pool.Tx(ctx, func(tx pgx.Tx) error {
		tag, err := tx.Exec(ctx, `UPDATE catalogue.repositories SET state = $2, message = $3, last_checked = $5,
last_success = CASE WHEN $2 = 'ok' THEN catalogue.mesh_now() ELSE last_success END
WHERE id = $1 AND ref = $4 AND NOT removed`, repo.ID, state, message, repo.Ref, repo.ReadAt)
		if err != nil || timestampsOnly || tag.RowsAffected() == 0 {
			return err
		}
		return publishChange(ctx, tx, "repository", repo.URL, map[string]string{"state": state, "message": message})
	})
	if err != nil {
		return fmt.Errorf("record poll result for repository %s: %w", repo.URL, err)
	}
	return nil
}

// publishChange appends an event to catalogue.changes. It also sends a PostgreSQL NOTIFY, which only reduces
// latency and may be lost.
func publishChange(ctx context.Context, tx pgx.Tx, kind, subject string, data any) error {
	encoded, err := json.Marshal(data)
	if err != nil {
		return err
	}
	_, err = tx.Exec(ctx, `INSERT INTO catalogue.changes (kind, subject, data) VALUES ($1, $2, $3);`, kind, subject, encoded)
	if err != nil {
		return err
	}
	_, err = tx.Exec(ctx, `SELECT pg_notify('catalogue_changes', $1)`, kind)
	return err
}

func databaseNow(ctx context.Context, tx pgx.Tx) (time.Time, error) {
	var now time.Time
	err := tx.QueryRow(ctx, `SELECT catalogue.mesh_now()`).Scan(&now)
	return now, err
}

const sourceColumns = `s.id, s.module, s.holder, s.repository_id, r.url, s.path, s.commit, s.tree, s.blob, s.document, s.error, s.state,
  coalesce(s.committed_at, 'epoch'), s.seen_at`

// loadAffectedSources loads the catalogue.sources rows that [planSources] needs for diff. Their number grows
// with the size of the diff, not with the size of the repository.
func loadAffectedSources(ctx context.Context, tx pgx.Tx, repositoryID int64, diff commitDiff) ([]*sourceRow, error) {
	names := []string{}
	for _, r := range diff.files {
		if r.Module != "" {
			names = append(names, r.Module)
		}
	}
	rows, err := tx.Query(ctx, `
WITH places AS (SELECT id, module FROM catalogue.sources WHERE repository_id = $1 AND path = ANY ($2) AND state <> 'removed'),
wanted AS (
  SELECT id FROM places
  UNION SELECT id FROM catalogue.sources WHERE module = ANY ($3)
  UNION SELECT namesake.id FROM places p JOIN catalogue.sources namesake ON namesake.module = p.module AND p.module <> '')
SELECT `+sourceColumns+` FROM wanted JOIN catalogue.sources s USING (id) JOIN catalogue.repositories r ON r.id = s.repository_id
ORDER BY s.id`, repositoryID, diff.changedPaths, names)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, func(r pgx.CollectableRow) (*sourceRow, error) {
		var x sourceRow
		err := r.Scan(&x.ID, &x.Module, &x.Holder, &x.Repository, &x.URL, &x.Path, &x.Commit, &x.Tree, &x.Blob,
			(*[]byte)(&x.Document), &x.Error, &x.State, &x.CommittedAt, &x.SeenAt)
		return &x, err
	})
}

// writeSourceChanges updates catalogue.sources to match a git commit.
//
// It deletes and reinserts changed rows, keeping their IDs. An UPDATE could violate a unique index when two
// directories swap module names.
func writeSourceChanges(ctx context.Context, tx pgx.Tx, c commit, diff commitDiff) (changeSummary, error) {
	rows, err := loadAffectedSources(ctx, tx, c.Repository, diff)
	if err != nil {
		return changeSummary{}, err
	}
	planned := planSources(c, rows, diff.files)
	ids := planned.Delete
	for _, r := range planned.Write {
		if r.ID != 0 {
			ids = append(ids, r.ID)
		}
	}
	if len(ids) > 0 {
		if _, err := tx.Exec(ctx, `DELETE FROM catalogue.sources WHERE id = ANY ($1)`, ids); err != nil {
			return changeSummary{}, err
		}
	}
	for rows := range slices.Chunk(planned.Write, insertBatchSize) {
		if err := insertModuleSourceRows(ctx, tx, rows); err != nil {
			return changeSummary{}, err
		}
	}
	return planned.Report, nil
}

// insertBatchSize limits the rows in one batch of INSERTs, to bound memory use when a repository has
// thousands of modules.
const insertBatchSize = 500

func insertModuleSourceRows(ctx context.Context, tx pgx.Tx, rows []*sourceRow) error {
	batch := &pgx.Batch{}
	for _, r := range rows {
		batch.Queue(`INSERT INTO catalogue.sources
(id, module, holder, repository_id, path, commit, tree, blob, document, error, state, committed_at, seen_at)
VALUES (coalesce(nullif($1::bigint, 0), nextval(pg_get_serial_sequence('catalogue.sources', 'id'))),
  $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13)`,
			r.ID, r.Module, r.Holder, r.Repository, r.Path, r.Commit, r.Tree, r.Blob, []byte(r.Document), r.Error, r.State, r.CommittedAt, r.SeenAt)
	}
	return tx.SendBatch(ctx, batch).Close()
}

func (s *Service) pruneEventsAndWebhookCounts(ctx context.Context) error {
	_, err := s.pool.Exec(ctx, `DELETE FROM catalogue.changes WHERE at < catalogue.mesh_now() - $1::interval`, changeRetention)
	if err != nil {
		return fmt.Errorf("delete expired rows of catalogue.changes: %w", err)
	}
	if _, err = s.pool.Exec(ctx, `DELETE FROM catalogue.hooks WHERE last_at < catalogue.mesh_now() - $1::interval`, webhookCountRetention); err != nil {
		return fmt.Errorf("delete expired counters of incoming webhooks: %w", err)
	}
	return s.pruneCommits(ctx)
}
