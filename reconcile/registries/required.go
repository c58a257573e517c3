package registries

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/schema"
)

// neededSQL selects the content that the mesh must be able to pull. $1 is the requester name of the
// installer's builds, and $2 the placeholder registry host in image references.
const neededSQL = `
WITH declared AS (
  SELECT document -> 'modules' AS modules FROM mesh.node_state
  UNION ALL SELECT body -> 'modules' FROM mesh.declarations JOIN mesh.standing_declarations USING (node, epoch, generation)
), found (rank, repository, digest, why) AS (
  SELECT 1, 'modules/' || module, digest, '(latest build)' FROM mesh.manifests
  UNION ALL SELECT 2, 'modules/' || key, value, '(declared for a node or needed for rollback)'
    FROM declared, jsonb_each_text(CASE jsonb_typeof(modules) WHEN 'object' THEN modules END)
  UNION ALL SELECT 2, 'modules/' || module, pinned, '(pinned on ' || node || ')' FROM mesh.assignments WHERE pinned IS NOT NULL
  UNION ALL SELECT 3, 'modules/' || module, digest, '(built by the installer)' FROM mesh.builds WHERE requested_by = $1 AND module <> '' AND digest <> ''
  UNION ALL SELECT 4, part[1], part[2], '(deployed by the installer)'
    FROM mesh.foundation_resources, regexp_matches(document::text, '"' || $2 || '/([^"@]+)@(sha256:[0-9a-f]{64})"', 'g') AS part
)
SELECT DISTINCT ON (repository, digest) repository || '@' || digest, why FROM found ORDER BY repository, digest, rank`

// readRequiredContent maps each "repository@digest" that the mesh must be able to pull to the reason it is
// required.
func readRequiredContent(ctx context.Context, q inventory.Queryer) (map[string]string, error) {
	rows, err := q.Query(ctx, neededSQL, inventory.OriginGenesis, schema.RegistryName)
	if err != nil {
		return nil, fmt.Errorf("list required registry content: %w", err)
	}
	needed := map[string]string{}
	var reference, reason string
	_, err = pgx.ForEachRow(rows, []any{&reference, &reason}, func() error {
		needed[reference] = reason
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list required registry content: %w", err)
	}
	return needed, nil
}

// findMissingContent returns one line for each entry of needed that is missing or incomplete in a registry.
func (r *Registries) findMissingContent(ctx context.Context, target inventory.Registry, needed map[string]string) ([]string, error) {
	client, err := r.newClient(target, pullAccess())
	if err != nil {
		return nil, err
	}
	defer client.Close()
	var lines []string
	for _, reference := range slices.Sorted(maps.Keys(needed)) {
		repository, digest, _ := strings.Cut(reference, "@")
		missing, err := client.MissingContent(ctx, repository, digest)
		if err != nil {
			return nil, fmt.Errorf("check content of %s: %w", target.Name(), err)
		}
		if len(missing) > 0 {
			lines = append(lines, fmt.Sprintf("%s %s, missing %s", repository, needed[reference], strings.Join(missing, ", ")))
		}
	}
	return lines, nil
}
