package inventory

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/schema"
)

// RecordImageFacts stores what a build found out about the images of a recorded manifest.
func RecordImageFacts(ctx context.Context, tx pgx.Tx, result schema.Result) error {
	_, err := tx.Exec(ctx, `UPDATE mesh.manifest_documents SET images = $3, build_variables = $4 WHERE module = $1 AND digest = $2`,
		result.Module, result.Digest, result.Images, result.Variables)
	if err != nil {
		return fmt.Errorf("record the images of module %s: %w", result.Module, err)
	}
	return nil
}

// ImageFacts describes the images of manifests, by digest and artifact name. It omits what an older builder built.
func ImageFacts(ctx context.Context, q Queryer, digests []string) (facts map[string]map[string]schema.ImageFacts, err error) {
	if len(digests) == 0 {
		return nil, nil
	}
	err = q.QueryRow(ctx, `
SELECT jsonb_object_agg(digest, images) FROM mesh.manifest_documents WHERE digest = ANY($1) AND images IS NOT NULL`, digests).Scan(&facts)
	if err != nil {
		return nil, fmt.Errorf("read the images of manifests: %w", err)
	}
	return facts, nil
}

// BuildVariables returns the [schema.Result.Variables] of a manifest.
func BuildVariables(ctx context.Context, q Queryer, module, digest string) (names []string, err error) {
	err = q.QueryRow(ctx, `SELECT (SELECT build_variables FROM mesh.manifest_documents WHERE module = $1 AND digest = $2)`, module, digest).Scan(&names)
	if err != nil {
		return nil, fmt.Errorf("read the build variables of module %s: %w", module, err)
	}
	return names, nil
}
