package inventory

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
)

// SupportsEnvironments reports whether the catalogue, which may be older than the controller, has environments.
func SupportsEnvironments(ctx context.Context, q Queryer) (supported bool, err error) {
	err = q.QueryRow(ctx, `
SELECT EXISTS (SELECT FROM pg_proc WHERE proname = 'request_put_environment' AND has_function_privilege(oid, 'EXECUTE'))`).Scan(&supported)
	return supported, err
}

// environmentsSQL selects the fields of [api.Environment]. A name that already has a manifest from outside the
// environment does not count as one of its modules.
const environmentsSQL = `
SELECT e.id, parent.url, e.environment, e.ref, e.rule_id IS NOT NULL,
  CASE WHEN e.deleting THEN 'deleting' WHEN e.removed THEN 'removed' WHEN e.suspended THEN 'suspended' ELSE e.state END,
  e.message, coalesce(e.commit, ''),
  NOT e.removed AND NOT e.suspended AND coalesce(e.refresh_requested > e.last_checked, true),
  ARRAY(SELECT s.module FROM catalogue.sources s LEFT JOIN mesh.manifests m USING (module)
    WHERE s.repository_id = e.id AND s.holder AND (m.module IS NULL OR m.document->'source'->>'environment' = e.environment) ORDER BY 1),
  policy.allow, policy.auto, e.preview_limit, e.preview_grace, e.removed, e.delete_after,
  NULL::jsonb, '' -- package environments adds the state of the restore points
FROM catalogue.repositories e
JOIN catalogue.repositories parent ON parent.id = e.parent_id
JOIN catalogue.repositories policy ON policy.id = coalesce(e.rule_id, e.id)
WHERE NOT (e.removed AND e.environment = $1) ORDER BY parent.url, e.environment`

// Environments returns the preview rules and the environments, including removed ones whose data still exists.
func Environments(ctx context.Context, q Queryer) ([]api.Environment, error) {
	if supported, err := SupportsEnvironments(ctx, q); err != nil || !supported {
		return []api.Environment{}, err
	}
	return store.Rows(ctx, q, pgx.RowToStructByPos[api.Environment], "list environments", environmentsSQL, api.Previews)
}

// ListEnvironments implements [extension.Environments].
func (*Inventory) ListEnvironments(ctx context.Context, q Queryer) ([]api.Environment, error) {
	return Environments(ctx, q)
}

// EnvironmentsByModule returns the environment of each module that belongs to one.
func EnvironmentsByModule(ctx context.Context, q Queryer) (map[string]api.Environment, error) {
	all, err := Environments(ctx, q)
	if err != nil {
		return nil, err
	}
	byModule := map[string]api.Environment{}
	for _, environment := range all {
		for _, module := range environment.Modules {
			byModule[module] = environment
		}
	}
	return byModule, nil
}

// IsPreview reports whether a module belongs to a preview.
func IsPreview(ctx context.Context, q Queryer, module string) (bool, error) {
	environments, err := EnvironmentsByModule(ctx, q)
	return environments[module].Preview, err
}

// addEnvironments fills mesh.Environments. A mesh without environments needs no query.
func addEnvironments(ctx context.Context, q Queryer, mesh *compose.Mesh) (err error) {
	for _, manifest := range mesh.Manifests {
		if manifest.Document.Source.Environment != "" {
			mesh.Environments, err = EnvironmentsByModule(ctx, q)
			break
		}
	}
	return err
}

// ForgetManifest deletes an unassigned module's current manifest, so that retention can delete its images.
func ForgetManifest(ctx context.Context, tx pgx.Tx, module string) error {
	if _, err := tx.Exec(ctx, `DELETE FROM mesh.manifests WHERE module = $1`, module); err != nil {
		return fmt.Errorf("delete the manifest of module %s: %w", module, err)
	}
	if err := forgetPathRules(ctx, tx, module); err != nil {
		return err
	}
	if err := forgetCounts(ctx, tx, module); err != nil {
		return err
	}
	if err := ForgetHomes(ctx, tx, module); err != nil {
		return err
	}
	_, err := DeleteHandovers(ctx, tx, module)
	return err
}
