package builds

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/build/recipe"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

const (
	// upstreamTimeout limits one request to an external registry.
	upstreamTimeout = time.Minute
	// upstreamConcurrency is the number of tags resolved in parallel, so that a slow registry does not delay
	// the rest.
	upstreamConcurrency = 4
	// localTagInterval is how often the tags in the mesh's own registry are polled. The installer and the builders
	// move them without the controller.
	localTagInterval = time.Minute
)

// Upstreams resolves an image reference to its current digest. The image may be in an external registry or
// have been imported into the mesh's own.
type Upstreams interface {
	ResolveUpstream(ctx context.Context, reference string) (digest string, err error)
	Close()
}

// baseImages returns the digests that a manifest was built on, by the references that its next build will use.
func baseImages(row inventory.ManifestRow, manifests map[string]inventory.ManifestRow) usedImages {
	digests := map[string]string{}
	for reference, digest := range recipe.BaseImages(&row.Document) {
		digests[nextReference(reference, &row.Document, manifests)] = digest
	}
	return usedImages{digests: digests, recorded: row.Recorded}
}

// tags returns the sorted references that have no digest, and can therefore move.
func (u usedImages) tags() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(u.digests)), func(reference string) bool { return strings.Contains(reference, "@") })
}

// isLocalTag reports whether the mesh's own registry resolves a tag, because a module builds the image or it was imported.
func isLocalTag(ctx context.Context, resolver Upstreams, reference string) bool {
	if strings.HasPrefix(reference, schema.RegistryName+"/") {
		return true
	}
	mappings, ok := resolver.(interface {
		IsCarried(ctx context.Context, name string) (bool, error)
	})
	if !ok {
		return false
	}
	imported, _ := mappings.IsCarried(ctx, reference) // the poll of all tags records any error
	return imported
}

// pollUpstreams resolves every upstream tag that a current manifest uses and stores the results.
func (b *Builds) pollUpstreams(ctx context.Context, run *extension.Run, key string) (string, error) {
	manifests, err := inventory.Manifests(ctx, run.Store)
	if err != nil {
		return "", err
	}
	toolchains, err := readToolchainImages(ctx, run.Store, manifests)
	if err != nil {
		return "", err
	}
	var references []string
	for name, row := range manifests {
		references = append(append(references, baseImages(row, manifests).tags()...), toolchains[name].tags()...)
	}
	slices.Sort(references)
	references = slices.Compact(references)
	var now time.Time
	err = run.Tx(ctx, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, `DELETE FROM mesh.upstreams WHERE reference <> ALL(coalesce($1::text[], '{}'))`, references)
		return errors.Join(err, tx.QueryRow(ctx, `SELECT mesh.mesh_now()`).Scan(&now))
	})
	if err != nil || len(references) == 0 {
		return extension.Done, err
	}
	resolver, err := b.config.Upstreams(ctx, run.Store)
	if err != nil {
		return "", err
	}
	defer resolver.Close()
	access, err := b.loadRegistryLoginsAndMirrors(ctx, run.Store)
	if err != nil {
		return "", err
	}
	group, groupCtx := errgroup.WithContext(registry.WithUpstream(ctx, registry.UpstreamOptions{Access: access}))
	group.SetLimit(upstreamConcurrency)
	for _, reference := range references {
		group.Go(func() error {
			ctx, cancel := context.WithTimeout(groupCtx, upstreamTimeout)
			defer cancel()
			if key == extension.LocalTagsKey && !isLocalTag(ctx, resolver, reference) {
				return nil
			}
			digest, err := resolver.ResolveUpstream(ctx, reference)
			if groupCtx.Err() != nil {
				return groupCtx.Err()
			}
			return run.Tx(groupCtx, func(tx pgx.Tx) error {
				if key == extension.LocalTagsKey {
					if err := commitAsynchronously(groupCtx, tx); err != nil {
						return err
					}
				}
				return recordUpstreamTagLookup(groupCtx, tx, reference, digest, now, err)
			})
		})
	}
	return extension.Done, group.Wait()
}

// commitAsynchronously lets the lookups of local tags share one flush of the WAL. A poll whose results a crash loses is
// repeated: a periodic one after localTagInterval, and a requested one because its key leaves the queue in a later commit.
func commitAsynchronously(ctx context.Context, tx pgx.Tx) error {
	return work.QueueExec(ctx, tx, "turn off synchronous commit", `SET LOCAL synchronous_commit = off`)
}

// recordUpstreamTagLookup stores the digest that an image tag resolved to. If the lookup failed, it stores
// the error and keeps the previous digest.
//
// polledAt must be the start of the poll, not its end. A build during the poll may already use a newer
// digest. With the end time, the poll's older digest would appear to supersede the build's.
func recordUpstreamTagLookup(ctx context.Context, tx pgx.Tx, reference, digest string, polledAt time.Time, lookupErr error) error {
	var err error
	if lookupErr != nil {
		_, err = tx.Exec(ctx, `
INSERT INTO mesh.upstreams AS u (reference, error, failing_since) VALUES ($1, $2, $3)
ON CONFLICT (reference) DO UPDATE SET error = $2, failing_since = coalesce(u.failing_since, $3)`, reference, store.SanitizeText(lookupErr.Error()), polledAt)
	} else {
		_, err = tx.Exec(ctx, `
INSERT INTO mesh.upstreams (reference, digest, looked_at) VALUES ($1, $2, $3)
ON CONFLICT (reference) DO UPDATE SET digest = $2, looked_at = $3, error = '', failing_since = NULL`, reference, digest, polledAt)
	}
	if err != nil {
		return fmt.Errorf("store the lookup result for upstream image %s: %w", reference, err)
	}
	return nil
}

// resolvedTag is the digest that a tag pointed to when it was last polled.
type resolvedTag struct {
	digest   string
	polledAt time.Time
}

func readUpstreamTagDigests(ctx context.Context, q inventory.Queryer) (map[string]resolvedTag, error) {
	rows, err := q.Query(ctx, `SELECT reference, digest, looked_at FROM mesh.upstreams WHERE digest <> ''`)
	if err != nil {
		return nil, fmt.Errorf("read stored digests of upstream image tags: %w", err)
	}
	found := map[string]resolvedTag{}
	var reference string
	var seen resolvedTag
	_, err = pgx.ForEachRow(rows, []any{&reference, &seen.digest, &seen.polledAt}, func() error {
		found[reference] = seen
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read stored digests of upstream image tags: %w", err)
	}
	return found, nil
}

// movedTags returns the tags whose digest has changed since a build used them.
func movedTags(current map[string]resolvedTag, uses ...usedImages) (found []catalogue.Moved) {
	for _, used := range uses {
		for _, reference := range used.tags() {
			seen, ok := current[reference]
			moved := catalogue.Moved{Reference: reference, Was: used.digests[reference], Now: seen.digest}
			if ok && moved.Now != moved.Was && seen.polledAt.After(used.recorded) && !slices.Contains(found, moved) {
				found = append(found, moved)
			}
		}
	}
	return found
}

// findUnresolvableUpstreamTags reports upstream image tags that have failed to resolve for over a day. While
// a tag does not resolve, Mesh cannot tell whether the modules that use it need a rebuild.
func findUnresolvableUpstreamTags(ctx context.Context, q inventory.Queryer) ([]api.Finding, error) {
	var count int
	var reference, lastError string
	err := q.QueryRow(ctx, `
SELECT count(*), coalesce(min(reference), ''), coalesce((array_agg(error ORDER BY reference))[1], '')
FROM mesh.upstreams WHERE failing_since < mesh.mesh_now() - interval '1 day'`).Scan(&count, &reference, &lastError)
	if err != nil {
		return nil, fmt.Errorf("count upstream image tags that fail to resolve: %w", err)
	}
	if count == 0 {
		return nil, nil
	}
	return []api.Finding{{
		Check: "builds.upstreams", Severity: extension.SeverityInfo, Count: count,
		Message: fmt.Sprintf("upstream tags have failed to resolve for over a day, including %s: %s", reference, lastError),
		Fix:     "give the controller's node access to that registry, or use mesh registry login or mesh registry import",
	}}, nil
}
