package builds

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// HoldRequests blocks new build requests until tx ends.
func HoldRequests(ctx context.Context, tx pgx.Tx) error {
	return store.Exec(ctx, tx, "lock build requests", `SELECT pg_advisory_xact_lock(hashtext('mesh.builds'))`)
}

// LockRequestsShared takes the build request lock in shared mode until tx ends. Call it before recording a
// build request. It waits while [HoldRequests] holds the lock to block new requests.
func LockRequestsShared(ctx context.Context, tx pgx.Tx) error {
	return store.Exec(ctx, tx, "acquire the database lock for recording a build request",
		`SELECT pg_advisory_xact_lock_shared(hashtext('mesh.builds'))`)
}

// ModulesBeingBuilt returns the modules that have an unfinished build, or build output that is not yet in the
// active registry. A non-zero since also includes builds that finished at or after that time.
//
// A build's module name is unknown until the builder reads module.json. Such a build appears in the list as
// "". To be safe, each build also adds every module ever built from its repository and path.
func ModulesBeingBuilt(ctx context.Context, q inventory.Queryer, since time.Time) ([]string, error) {
	var after *time.Time
	if !since.IsZero() {
		after = &since
	}
	building, err := store.Rows(ctx, q, pgx.RowTo[string], "list builds in progress", `
WITH picked AS (SELECT module, repository, path FROM mesh.builds WHERE outcome = '' OR recorded_at >= $1)
SELECT module FROM picked
UNION SELECT b.module FROM mesh.builds b JOIN picked p ON p.repository = b.repository AND p.path = b.path WHERE b.module <> ''`, after)
	if err != nil {
		return nil, err
	}
	// Read the pending registry copies only after the running builds. A finishing build can queue a copy of
	// its artifacts to another registry, which moves its module from the first list to the second. Reading in
	// the opposite order could miss the module in both lists.
	copying, err := work.Pending(ctx, q, work.Filter{Kinds: map[string][]string{extension.FollowKind: nil}})
	if err != nil {
		return nil, err
	}
	modules := slices.Concat(building, copying)
	slices.Sort(modules)
	return slices.Compact(modules), nil
}

// Artifacts returns the artifacts of the given manifests, keyed by manifest digest. Manifests without a
// recorded build are omitted.
func Artifacts(ctx context.Context, q inventory.Queryer, digests []string) (map[string]map[string]schema.Built, error) {
	rows, err := q.Query(ctx, `
SELECT DISTINCT ON (digest) digest, artifacts FROM mesh.builds WHERE digest = ANY($1) AND artifacts IS NOT NULL`, digests)
	if err != nil {
		return nil, fmt.Errorf("read build artifacts by manifest digest: %w", err)
	}
	byDigest := map[string]map[string]schema.Built{}
	var digest string
	var artifacts map[string]schema.Built
	_, err = pgx.ForEachRow(rows, []any{&digest, &artifacts}, func() error {
		byDigest[digest], artifacts = artifacts, nil
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("load each manifest's built artifacts from the database: %w", err)
	}
	return byDigest, nil
}
