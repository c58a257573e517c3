package builds

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// pendingBuild is a build that has no result yet.
type pendingBuild struct {
	id      string
	job     schema.Job
	started time.Time
}

// lockPendingBuilds returns the pending builds with the job's repository, path, ref and environment, oldest first.
// It takes a lock so that two concurrent requests cannot both see no pending build and queue duplicates.
func lockPendingBuilds(ctx context.Context, tx pgx.Tx, job schema.Job) ([]pendingBuild, error) {
	source := job.Repository + "\n" + job.Path + "\n" + job.Ref
	if _, err := tx.Exec(ctx, `SELECT pg_advisory_xact_lock(hashtextextended('build ' || $1, 0))`, source); err != nil {
		return nil, fmt.Errorf("acquire the database lock for pending builds: %w", err)
	}
	rows, err := tx.Query(ctx, `
SELECT id, job, started_at FROM mesh.builds
WHERE outcome = '' AND cancelled_at IS NULL AND repository = $1 AND path = $2 AND ref = $3
  AND coalesce(job->>'environment', '') = $4 ORDER BY requested_at, id`, job.Repository, job.Path, job.Ref, job.Environment)
	if err != nil {
		return nil, fmt.Errorf("list pending builds: %w", err)
	}
	pending, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (pendingBuild, error) {
		var b pendingBuild
		var document []byte
		var started *time.Time
		if err := row.Scan(&b.id, &document, &started); err != nil {
			return b, err
		}
		if started != nil {
			b.started = *started
		}
		return b, json.Unmarshal(document, &b.job)
	})
	if err != nil {
		return nil, fmt.Errorf("list pending builds: %w", err)
	}
	return pending, nil
}

// queueOrReusePendingBuild returns an unfinished build that will produce the same result as job. If there is
// none, it queues a new build, which supersedes any that have not started.
//
// A build is reusable if it has the same options and will include the module's latest commit. A build fetches
// its source when it starts, so it must either still be queued or have started after that commit was
// detected.
func (b *Builds) queueOrReusePendingBuild(ctx context.Context, c *extension.Context, tx pgx.Tx, caller string, job plannedJob) (api.Build, error) {
	pending, err := lockPendingBuilds(ctx, tx, job.Job)
	if err != nil {
		return api.Build{}, err
	}
	var superseded []string
	for _, other := range pending {
		if other.job.Promote != nil || job.Promote != nil { // the same commit gives other artifacts
			continue
		}
		same := other.job.Verify == job.Verify && (other.job.NoCache || !job.NoCache) && other.job.Recipe == job.Recipe &&
			other.job.UpdateImages == job.UpdateImages && slices.Equal(requiredPlatforms(other.job), requiredPlatforms(job.Job))
		current := other.started.IsZero() || (!job.seen.IsZero() && other.started.After(job.seen))
		switch {
		case same && current:
			if err := addPurpose(ctx, tx, other.id, job.purpose); err != nil {
				return api.Build{}, err
			}
			build, err := findBuild(ctx, tx, extension.Scope{}, other.id, false)
			if err != nil {
				return api.Build{}, err
			}
			build.Joined = true
			return build, nil
		case other.started.IsZero() && other.job.UpdateImages == job.UpdateImages:
			superseded = append(superseded, other.id)
		}
	}
	if err := b.supersedeBuilds(ctx, c, tx, job.ID, superseded); err != nil {
		return api.Build{}, err
	}
	return b.queueBuild(ctx, c, tx, caller, job)
}

// cancelOlderPendingBuilds cancels unfinished builds once a newer build of the same repository, path and ref
// has succeeded. The older builds' manifests would be ignored anyway.
func (b *Builds) cancelOlderPendingBuilds(ctx context.Context, c *extension.Context, tx pgx.Tx, result schema.Result, requested time.Time) error {
	if result.Outcome != schema.OutcomeBuilt && result.Outcome != schema.OutcomeUnchanged {
		return nil
	}
	older, err := store.Rows(ctx, tx, pgx.RowTo[string], "list older pending builds to cancel", `
SELECT o.id FROM mesh.builds o JOIN mesh.builds n ON n.id = $1
WHERE o.outcome = '' AND o.repository = n.repository AND o.path = n.path AND o.ref = n.ref AND o.requested_at < $2 AND o.id <> n.id
  AND (n.purpose <> 'candidate' OR o.purpose = 'candidate') AND o.job->'environment' IS NOT DISTINCT FROM n.job->'environment'
  AND NOT o.job ? 'promote'`, result.ID, requested)
	if err != nil {
		return err
	}
	return b.supersedeBuilds(ctx, c, tx, result.ID, older)
}
