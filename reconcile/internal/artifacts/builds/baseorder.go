package builds

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/build/recipe"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// maxRepeats ends a build whose bases keep changing. Each repeat can discover one more unpublished base.
const maxRepeats = 10

// baseOrder runs the builds of bases before those of their users.
type baseOrder struct {
	loadModules func(context.Context, inventory.Queryer) (*moduleIndex, error)
}

// orderedBuild is a build that has no result yet.
type orderedBuild struct {
	module    string
	bases     []string
	behind    bool // requested with --behind
	requested time.Time
}

// check reports whether a build must wait for that of a base, or else why it is held back.
func (o baseOrder) check(ctx context.Context, q inventory.Queryer, build orderedBuild) (waits bool, held *schema.BuildError, _ error) {
	if len(build.bases) == 0 {
		return false, nil, nil
	}
	pending, err := store.Value[baseGraph](ctx, q, "list the bases of unfinished builds", `
SELECT jsonb_object_agg(module, bases) FROM (
  SELECT module, array_remove(array_agg(base), NULL) AS bases FROM mesh.builds LEFT JOIN unnest(bases) base ON true
  WHERE outcome = '' AND purpose <> 'candidate' GROUP BY module) pending`)
	if err != nil {
		return false, nil, err
	}
	repairing, err := work.Pending(ctx, q, work.Filter{Kinds: map[string][]string{workRepairTag: build.bases}, Ready: true, Retries: 3})
	if err != nil {
		return false, nil, err
	}
	for _, base := range build.bases {
		_, building := pending[base]
		changing := building || slices.Contains(repairing, base)
		if changing && !slices.Contains(pending.closure(base), build.module) { // the builder refuses a cycle
			return true, nil, nil
		}
	}
	failed, err := o.findFailedBase(ctx, q, build)
	if err != nil {
		return false, nil, err
	}
	if failed == "" {
		return false, nil, nil
	}
	return false, &schema.BuildError{
		Reason: reasonBaseFailed, Message: "held back, because the build of its base " + failed + " did not succeed",
		Remedy: fmt.Sprintf("mesh why %s shows the cause; mesh build %s uses the base's last image instead", failed, build.module),
	}, nil
}

// findFailedBase returns a base that has failed since the build was requested, or "". With --behind, an earlier failure of a
// base's current source counts too.
func (o baseOrder) findFailedBase(ctx context.Context, q inventory.Queryer, build orderedBuild) (failed string, _ error) {
	err := q.QueryRow(ctx, `
SELECT coalesce(min(base), '') FROM unnest($1::text[]) base CROSS JOIN LATERAL (
  SELECT outcome, recorded_at FROM mesh.builds WHERE module = base AND purpose <> 'candidate' ORDER BY requested_at DESC LIMIT 1) last
WHERE outcome NOT IN ('', 'built', 'unchanged') AND recorded_at > $2`, build.bases, build.requested).Scan(&failed)
	if err != nil {
		return "", fmt.Errorf("read the last builds of the bases of module %s: %w", build.module, err)
	}
	if failed != "" || !build.behind {
		return failed, nil
	}
	index, err := o.loadModules(ctx, q)
	if err != nil {
		return "", err
	}
	for _, base := range index.bases.closure(build.bases...) {
		m := index.getOrCreate(base)
		state := catalogue.State(m.source, catalogue.Behind(m.source, m.manifest, m.last, m.recipe))
		if state == catalogue.StateFailed && base != build.module {
			return base, nil
		}
	}
	return "", nil
}

// repeatIfEarly queues a build again if its result shows that it ran before a base. The caller must then discard the result.
// The build keeps its ID, so that clients continue to wait for it.
func (o baseOrder) repeatIfEarly(ctx context.Context, c *extension.Context, tx pgx.Tx, result schema.Result) (bool, error) {
	images := baseImagesOfResult(result)
	if len(images) == 0 {
		return false, nil
	}
	var build orderedBuild
	err := tx.QueryRow(ctx, `
SELECT module, behind, requested_at FROM mesh.builds
WHERE id = $1 AND cancelled_at IS NULL AND purpose <> 'candidate' AND NOT job ?| '{verify,promote}' AND repeats < $2`, result.ID, maxRepeats).
		Scan(&build.module, &build.behind, &build.requested)
	if errors.Is(err, pgx.ErrNoRows) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read build %s: %w", result.ID, err)
	}
	if images, err = withEnvironmentBases(ctx, tx, build.module, images); err != nil {
		return false, err
	}
	build.bases = modulesOf(images)
	waits, held, err := o.check(ctx, tx, build)
	if err != nil {
		return false, err
	}
	manifests, err := inventory.Manifests(ctx, tx)
	if err != nil {
		return false, err
	}
	overtaken := slices.ContainsFunc(images, func(image baseImage) bool {
		lacked := image.digest == ""
		return (lacked || image.isOutdated(manifests)) && manifests[image.module].Recorded.After(build.requested)
	})
	if !waits && held == nil && !overtaken {
		return false, nil
	}
	_, err = tx.Exec(ctx, `
UPDATE mesh.builds SET bases = $2, repeats = repeats + 1, published_at = NULL, started_at = NULL, builder = '' WHERE id = $1`, result.ID, build.bases)
	if err != nil {
		return false, fmt.Errorf("queue build %s again: %w", result.ID, err)
	}
	if result.Manifest != nil {
		if err := enqueueTagRepair(ctx, c, tx, result.Module); err != nil {
			return false, err
		}
	}
	return true, c.Work.Enqueue(ctx, tx, workPublish, result.ID, time.Time{})
}

// baseImagesOfResult returns the base images that a build has used or lacked, except those that are updated only on request.
func baseImagesOfResult(result schema.Result) []baseImage {
	if result.Error != nil && result.Error.Base != "" {
		return []baseImage{{module: result.Error.Base}}
	}
	if result.Manifest == nil {
		return nil
	}
	uses := []map[string]string{result.Toolchains}
	for name, built := range result.Manifest.Artifacts {
		if !result.Images[name].OnRequest {
			uses = append(uses, recipe.ImagesOf(built))
		}
	}
	return findBaseImages(uses...)
}

// lacksBase reports whether a build has failed only because of another module.
func lacksBase(reason string) bool {
	return reason == schema.ReasonBaseNotPublished || reason == reasonBaseFailed
}
