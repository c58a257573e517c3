package builds

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/isolation"
	"github.com/mesh-control/mesh/schema"
)

// reasonNotAllowed is the failure reason of a build whose manifest exceeds its environment's permissions.
const reasonNotAllowed = "NotAllowed"

// enforcePermissions turns the result into a refusal if the job's environment may not use its manifest. Such a
// manifest must not become current, because its provisions, requirements and claims would affect other modules
// even while it is held back.
func enforcePermissions(ctx context.Context, tx pgx.Tx, job schema.Job, result *schema.Result) error {
	manifest := result.Manifest
	switch {
	case manifest == nil:
		return nil
	case manifest.Source.Environment != job.Environment, job.Environment != "" && manifest.Module != job.Module:
		return fmt.Errorf("%w: the manifest of build %s does not match the requested environment", errRefused, result.ID)
	case job.Environment == "":
		return nil
	}
	environments, err := inventory.EnvironmentsByModule(ctx, tx)
	if err != nil {
		return err
	}
	environment, known := environments[job.Module]
	message, remedy := isolation.Refusal(environment, isolation.ManifestUses(*manifest))
	if !known || environment.Removed {
		message, remedy = "environment "+job.Environment+" was removed", "mesh env ls"
	}
	if message != "" {
		result.Outcome, result.Manifest, result.Digest, result.Provenance = schema.OutcomeRefused, nil, "", ""
		result.Error = &schema.BuildError{Reason: reasonNotAllowed, Message: message, Remedy: remedy}
	}
	return nil
}

// secretOwner returns the source key of the repository, environment or preview rule whose build secrets a job gets.
func secretOwner(job schema.Job) string {
	if strings.HasPrefix(job.Environment, catalogue.PreviewPrefix) {
		return catalogue.SourceKey(job.Repository, api.Previews)
	}
	return catalogue.SourceKey(job.Repository, job.Environment)
}

// refuseTakenName marks an environment's module as conflicting if its name was built from another source. The
// catalogue cannot detect that for a repository that it does not watch.
func (m *moduleBuildState) refuseTakenName(built schema.Source) {
	if m.environment != "" && built.Environment != m.environment {
		m.source.State = catalogue.StateConflict
		m.problem = fmt.Sprintf("environment %s cannot use the name %s, which was built from %s; rename one of them",
			m.environment, m.name, built.Repository)
	}
}

// ForgetBuilds deletes the finished builds of a module that no longer exists.
func ForgetBuilds(ctx context.Context, tx pgx.Tx, module string) error {
	return store.Exec(ctx, tx, "delete the builds of module "+module, `
WITH toolchains AS (DELETE FROM mesh.toolchain_images WHERE module = $1) DELETE FROM mesh.builds WHERE module = $1 AND outcome <> ''`, module)
}
