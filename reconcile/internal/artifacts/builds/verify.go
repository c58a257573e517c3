package builds

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/schema"
)

// reasonProvenance is the failure reason of a build whose result is not backed by its builder's signature.
const reasonProvenance = "ProvenanceUnverified"

// A result whose provenance cannot be read is requeued until it has reached both limits.
const (
	provenanceAttempts  = 20
	provenanceRetryTime = 10 * time.Minute
)

// enforceProvenance turns a result into a failure unless its provenance verifies, so that no push can send its manifest.
//
// A check during each push would give the same answer, because digests pin the manifest and the provenance, and a key is
// judged as of this moment. It would also make every rollback and recovery depend on the registry.
func (b *Builds) enforceProvenance(ctx context.Context, builder string, result *schema.Result, attempts int64) error {
	if result.Manifest == nil || b.config.VerifyProvenance == nil {
		return nil
	}
	problem, err := b.findProvenanceProblem(ctx, builder, *result)
	remedy := fmt.Sprintf("run mesh builder issue --node %s && %s, and build again", builder, hint.Apply(builderModule))
	switch {
	case err != nil:
		if attempts < provenanceAttempts || time.Since(result.Ended).Abs() < provenanceRetryTime {
			return fmt.Errorf("verify the provenance of build %s: %w", result.ID, err)
		}
		problem, remedy = err.Error(), "check that the controller reaches the registry, and build again"
	case problem == "":
		return nil
	}
	if err := b.config.RestoreNewest(ctx, b.host.Store, result.Manifest.Module); err != nil {
		problem += fmt.Sprintf("; until the next build succeeds, other modules may be built on this one: %v", err)
	}
	result.Outcome, result.Manifest, result.Digest, result.Provenance = schema.OutcomeFailed, nil, "", ""
	result.Error = &schema.BuildError{Reason: reasonProvenance, Message: "cannot verify the build's provenance: " + problem, Remedy: remedy}
	return nil
}

func (b *Builds) findProvenanceProblem(ctx context.Context, builder string, result schema.Result) (string, error) {
	if result.Provenance != "" {
		return b.config.VerifyProvenance(ctx, b.host.Store, builder, result)
	}
	// A builder can be started without its key. Once it has signed a build, it must sign every new manifest.
	var current string
	err := b.host.Store.QueryRow(ctx, `
SELECT coalesce(job->'current'->>'digest', '') FROM mesh.builds WHERE id = $1 AND EXISTS (
  SELECT FROM mesh.builds WHERE builder = $2 AND result ? 'provenance')`, result.ID, builder).Scan(&current)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return "", nil
	case err != nil:
		return "", err
	case result.Outcome == schema.OutcomeUnchanged && result.Digest == current:
		return "", nil
	}
	return "builder " + builder + " signed its earlier builds, but not this one", nil
}
