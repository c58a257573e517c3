package builds

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/schema"
)

// reasonProvenance is the failure reason of a build whose result is not backed by its builder's signature.
const reasonProvenance = "ProvenanceUnverified"

// enforceProvenance turns a result into a failure unless its provenance verifies, so that no push can send its manifest.
//
// A check during each push would give the same answer, because digests pin the manifest and the provenance, and a key is
// judged as of this moment. It would also make every rollback and recovery depend on the registry.
func (b *Builds) enforceProvenance(ctx context.Context, builder string, result *schema.Result) error {
	if result.Manifest == nil || b.config.VerifyProvenance == nil {
		return nil
	}
	problem, err := b.findProvenanceProblem(ctx, builder, *result)
	if err != nil {
		return fmt.Errorf("verify the provenance of build %s: %w", result.ID, err)
	}
	if problem != "" {
		result.Outcome, result.Manifest, result.Digest, result.Provenance = schema.OutcomeFailed, nil, "", ""
		result.Error = &schema.BuildError{
			Reason: reasonProvenance, Message: "cannot verify the build's provenance: " + problem,
			Remedy: fmt.Sprintf("build again; if the key is at fault, first run mesh builder issue --node %s && mesh push %[1]s", builder),
		}
	}
	return nil
}

func (b *Builds) findProvenanceProblem(ctx context.Context, builder string, result schema.Result) (string, error) {
	if result.Provenance != "" {
		return b.config.VerifyProvenance(ctx, b.host.Store, builder, result)
	}
	// A builder can be started without its key. Once it has signed with that key, it must sign every new manifest.
	var current string
	err := b.host.Store.QueryRow(ctx, `
SELECT coalesce(job->'current'->>'digest', '') FROM mesh.builds WHERE id = $1 AND EXISTS (
  SELECT FROM mesh.builds b JOIN mesh.signing_keys k USING (builder)
  WHERE builder = $2 AND k.withdrawn_at IS NULL AND b.recorded_at >= k.issued_at AND b.result ? 'provenance')`, result.ID, builder).Scan(&current)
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
