package inventory

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/schema"
)

// RecordImageFacts stores what a build found out about the images of a recorded manifest.
func RecordImageFacts(ctx context.Context, tx pgx.Tx, result schema.Result) error {
	return store.Exec(ctx, tx, "record the images of module "+result.Module,
		`UPDATE mesh.manifest_documents SET images = $3, build_variables = $4 WHERE module = $1 AND digest = $2`,
		result.Module, result.Digest, result.Images, result.Variables)
}

// ImageFacts describes the images of manifests, by digest and artifact name. It omits what an older builder built.
func ImageFacts(ctx context.Context, q Queryer, digests []string) (facts map[string]map[string]schema.ImageFacts, err error) {
	if len(digests) == 0 {
		return nil, nil
	}
	return store.Value[map[string]map[string]schema.ImageFacts](ctx, q, "read the images of manifests", `
SELECT jsonb_object_agg(digest, images) FROM mesh.manifest_documents WHERE digest = ANY($1) AND images IS NOT NULL`, digests)
}

// BuildVariables returns the [schema.Result.Variables] of a manifest.
func BuildVariables(ctx context.Context, q Queryer, module, digest string) (names []string, err error) {
	return store.Value[[]string](ctx, q, "read the build variables of module "+module,
		`SELECT (SELECT build_variables FROM mesh.manifest_documents WHERE module = $1 AND digest = $2)`, module, digest)
}
