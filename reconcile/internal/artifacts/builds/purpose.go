package builds

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/git/gitref"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// purpose specifies whether a build's manifest becomes the module's current one, which a push sends.
type purpose string

const (
	purposePush      purpose = "push"      // it becomes current
	purposeDeploy    purpose = "deploy"    // it becomes current, and is withdrawn if its deploy is cancelled
	purposeCandidate purpose = "candidate" // it is only stored
)

// choosePurpose returns the purpose of a job that no deploy has requested.
func choosePurpose(ctx context.Context, q inventory.Queryer, job schema.Job, m *moduleBuildState) (purpose, error) {
	if m == nil || m.source.State == "" || job.Ref == m.currentRef {
		return purposePush, nil
	}
	var fullRef, head string
	err := q.QueryRow(ctx, `SELECT coalesce(head_ref, ''), coalesce(commit, '') FROM catalogue.repositories WHERE url = $1 AND NOT removed`,
		catalogue.SourceKey(m.repository, m.environment)).Scan(&fullRef, &head)
	if errors.Is(err, pgx.ErrNoRows) {
		return purposePush, nil
	}
	if err != nil {
		return "", fmt.Errorf("read the watched ref of module %s: %w", m.name, err)
	}
	watched := []string{head, m.source.Commit}
	if m.promotedFrom != "" {
		watched = append(watched, m.manifest.Commit)
	}
	if m.ref == "" {
		watched = append(watched, "HEAD")
	}
	if slices.Contains(watched, job.Ref) || slices.Contains(gitref.Candidates(job.Ref), fullRef) {
		return purposePush, nil
	}
	return purposeCandidate, nil
}

// addPurpose makes a build also serve a second request. A purpose never becomes weaker.
func addPurpose(ctx context.Context, tx pgx.Tx, id string, added purpose) error {
	return store.Exec(ctx, tx, "update the purpose of build "+id,
		`UPDATE mesh.builds SET purpose = $2 WHERE id = $1 AND purpose <> 'push' AND $2 <> 'candidate'`, id, added)
}

// offerCandidate lets the builder reuse an earlier candidate of the job's commit in place of the current manifest, so that a
// deploy does not repeat that build. The builder still checks each of its inputs.
func offerCandidate(ctx context.Context, q inventory.Queryer, job *plannedJob) error {
	if job.Current == nil || job.Verify {
		return nil
	}
	var candidate schema.CurrentManifest
	err := q.QueryRow(ctx, `
SELECT digest, tree, recipe FROM mesh.builds
WHERE module = $1 AND purpose = 'candidate' AND outcome = 'built' AND commit IN ($2, $3) AND tree <> $4 AND NOT job ? 'promote'
ORDER BY requested_at DESC LIMIT 1`,
		job.Module, job.Ref, job.commit, job.Current.Tree).Scan(&candidate.Digest, &candidate.Tree, &candidate.Recipe)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("look for an earlier build of module %s: %w", job.Module, err)
	}
	job.Current = &candidate
	return nil
}

// reusesCandidate reports whether the builder found a module unchanged from a candidate, and not from its current manifest.
func reusesCandidate(ctx context.Context, q inventory.Queryer, result schema.Result) (reuses bool, err error) {
	if result.Outcome != schema.OutcomeUnchanged {
		return false, nil
	}
	return store.Value[bool](ctx, q, "look for the build of manifest "+result.Digest,
		`SELECT EXISTS (SELECT FROM mesh.builds WHERE module = $1 AND digest = $2 AND purpose = 'candidate' AND outcome = 'built')`,
		result.Module, result.Digest)
}
