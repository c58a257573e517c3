package builds

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// usedImages holds the digests that image references had when a module was built.
type usedImages struct {
	digests  map[string]string
	recorded time.Time
}

// recordToolchainImages stores the toolchain images of a result whose manifest is, or becomes, the current one. The same
// images keep their time: a later one would hide a move that the controller has seen and the builder could not look up.
func recordToolchainImages(ctx context.Context, tx pgx.Tx, result schema.Result) (err error) {
	switch {
	case len(result.Toolchains) > 0:
		_, err = tx.Exec(ctx, `
INSERT INTO mesh.toolchain_images AS t (module, manifest, digests, recorded_at) VALUES ($1, $2, $3, mesh.mesh_now())
ON CONFLICT (module) DO UPDATE SET manifest = $2, digests = $3, recorded_at = excluded.recorded_at
WHERE t.manifest <> excluded.manifest OR t.digests <> excluded.digests`, result.Module, result.Digest, result.Toolchains)
	case result.Outcome == schema.OutcomeBuilt:
		_, err = tx.Exec(ctx, `DELETE FROM mesh.toolchain_images WHERE module = $1`, result.Module)
	}
	if err != nil {
		return fmt.Errorf("record the toolchain images of module %s: %w", result.Module, err)
	}
	return nil
}

// readToolchainImages returns the toolchain images of the current manifests, by module.
func readToolchainImages(ctx context.Context, q inventory.Queryer, manifests map[string]inventory.ManifestRow) (map[string]usedImages, error) {
	found := map[string]usedImages{}
	rows, err := q.Query(ctx, `SELECT module, manifest, digests, recorded_at FROM mesh.toolchain_images`)
	if err == nil {
		var module, manifest string
		var used usedImages
		_, err = pgx.ForEachRow(rows, []any{&module, &manifest, &used.digests, &used.recorded}, func() error {
			if manifests[module].Digest == manifest {
				found[module] = used
			}
			used = usedImages{}
			return nil
		})
	}
	if err != nil {
		return nil, fmt.Errorf("read the modules' toolchain images: %w", err)
	}
	return found, nil
}

// mayHaveBases reports whether a module's build uses toolchains or images, which other modules may provide.
func mayHaveBases(module *schema.Module) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(module.Artifacts)), func(a schema.Artifact) bool {
		return a.Kind == schema.KindBundle || a.Kind == schema.KindImage || a.Kind == schema.KindUpstream
	})
}

// addToolchainImagesToJob sets [schema.Job.Toolchains].
func addToolchainImagesToJob(ctx context.Context, q inventory.Queryer, job *schema.Job) error {
	job.Toolchains = map[string]string{}
	if job.Current == nil {
		return nil
	}
	err := q.QueryRow(ctx, `SELECT digests FROM mesh.toolchain_images WHERE module = $1 AND manifest = $2`, job.Module, job.Current.Digest).Scan(&job.Toolchains)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return fmt.Errorf("read the toolchain images of module %s: %w", job.Module, err)
	}
	return nil
}
