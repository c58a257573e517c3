package retention

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/builds"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// referencedSQL selects every digest that the mesh's records mention. It searches them as text, so new fields
// are covered automatically. $1 is the number of recent manifests to retain per module, and $2 the requester
// name of the installer's builds.
const referencedSQL = `
WITH recent AS (
  SELECT digest, artifacts, row_number() OVER (PARTITION BY module ORDER BY last DESC, digest) AS place
  FROM (SELECT module, digest, min(artifacts::text) AS artifacts, max(requested_at) AS last
    FROM mesh.builds WHERE module <> '' AND digest <> '' GROUP BY module, digest) AS made
), texts (rank, why, text) AS (
  SELECT 1, 'declared', document::text FROM mesh.node_state
  UNION ALL SELECT 1, 'declared', body::text FROM mesh.declarations JOIN mesh.standing_declarations USING (node, epoch, generation)
  UNION ALL SELECT 1, 'declared', document::text FROM mesh.foundation_resources
  UNION ALL SELECT 1, 'declared', settings::text FROM mesh.assignments
  UNION ALL SELECT 1, 'declared', settings::text FROM mesh.drained_assignments
  UNION ALL SELECT 1, 'declared', digest || document::text FROM mesh.manifest_documents
    WHERE (module, digest) IN (SELECT module, pinned FROM mesh.assignments UNION ALL SELECT module, pinned FROM mesh.drained_assignments
      UNION ALL SELECT module, assignment ->> 'at' FROM mesh.reservations WHERE ended_at IS NULL)
  UNION ALL SELECT 2, 'running', body::text FROM mesh.reports
  UNION ALL SELECT 3, 'current', digest || document::text FROM mesh.manifests
  UNION ALL SELECT 4, 'genesis', digest || coalesce(artifacts::text, '') FROM mesh.builds WHERE requested_by = $2
  UNION ALL SELECT 5, 'recent', digest || coalesce(artifacts, '') FROM recent WHERE place <= $1
)
SELECT DISTINCT ON (digest) digest, why
FROM (SELECT 'sha256:' || left(part, 64) AS digest, why, rank FROM texts, string_to_table(text, 'sha256:') AS part WHERE part ~ '^[0-9a-f]{64}') AS found
ORDER BY digest, rank`

// readReferencedDigests maps each referenced digest to the reason for retaining it.
func readReferencedDigests(ctx context.Context, q inventory.Queryer, keep int) (map[string]string, error) {
	rows, err := q.Query(ctx, referencedSQL, keep, inventory.OriginGenesis)
	if err != nil {
		return nil, fmt.Errorf("list referenced digests: %w", err)
	}
	referenced := map[string]string{}
	var digest, reason string
	_, err = pgx.ForEachRow(rows, []any{&digest, &reason}, func() error {
		referenced[digest] = reason
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list referenced digests: %w", err)
	}
	return referenced, nil
}

func readUnneededSince(ctx context.Context, q inventory.Queryer) (map[Place]time.Time, error) {
	rows, err := q.Query(ctx, `SELECT repository, digest, since FROM mesh.unneeded`)
	if err != nil {
		return nil, fmt.Errorf("list unneeded registry content: %w", err)
	}
	since := map[Place]time.Time{}
	var place Place
	var at time.Time
	_, err = pgx.ForEachRow(rows, []any{&place.Repository, &place.Digest, &at}, func() error {
		since[place] = at
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list unneeded registry content: %w", err)
	}
	return since, nil
}

// isRequestFailure reports whether err is a network error or an HTTP error other than 404. Such an error does
// not show whether the content exists.
func isRequestFailure(err error) bool {
	var urlErr *url.Error
	var status *registry.StatusError
	return errors.As(err, &urlErr) || errors.As(err, &status) && status.Status != http.StatusNotFound
}

// readImages returns the images of each module manifest in contents, keyed by manifest digest. It uses the
// build record if there is one, and otherwise fetches the manifest.
func readImages(ctx context.Context, q inventory.Queryer, client *registry.Client, contents []registry.Content) (map[string][]Place, error) {
	module := map[string]string{} // module name by manifest digest
	for _, content := range contents {
		if content.ArtifactType == schema.MediaTypeManifest {
			module[content.Digest] = repositoryModule(content.Repository)
		}
	}
	digests := make([]string, 0, len(module))
	for digest := range module {
		digests = append(digests, digest)
	}
	byDigest, err := builds.Artifacts(ctx, q, digests)
	if err != nil {
		return nil, err
	}
	images := map[string][]Place{}
	for digest, name := range module {
		artifacts, recorded := byDigest[digest]
		if !recorded {
			manifest, err := client.Manifest(ctx, name, digest)
			if isRequestFailure(err) {
				return nil, wrapRegistryError(err)
			}
			artifacts = manifest.Artifacts // nil if it is not a valid Mesh manifest
		}
		for artifact, built := range artifacts {
			repository := registry.ImageRepository(name, artifact)
			images[digest] = append(images[digest], Place{repository, built.Digest}, Place{repository, built.Image})
		}
	}
	return images, nil
}
