package retention

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// reasonRank ranks the reasons for keeping registry content. If several reasons apply, the highest rank wins.
// Reasons from plugins rank 0. StaysRecent ranks lowest, because it means only that the build is recent, not
// that it is in use.
var reasonRank = map[string]int{api.StaysDeclared: 4, api.StaysRunning: 3, api.StaysCurrent: 2, api.StaysGenesis: 1, api.StaysRecent: -1}

// readReferencedDigests maps each digest that must stay in the registry to the reason for keeping it. A
// digest stays if an extension references it, or if it belongs to one of a module's newest keepCount
// versions.
func readReferencedDigests(ctx context.Context, c *extension.Context, q extension.Queryer, keepCount int) (map[string]string, error) {
	needed, err := c.References(ctx, q)
	if err != nil {
		return nil, err
	}
	recent, err := builds.RecentReferences(ctx, q, keepCount)
	if err != nil {
		return nil, err
	}
	reasons := map[string]string{}
	for _, r := range slices.Concat(needed, recent) {
		if other, ok := reasons[r.Digest]; !ok || reasonRank[r.Reason] > reasonRank[other] {
			reasons[r.Digest] = r.Reason
		}
	}
	return reasons, nil
}

func readWhenContentBecameUnneeded(ctx context.Context, q inventory.Queryer) (map[Place]time.Time, error) {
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
	var status *registry.StatusError
	if _, ok := errors.AsType[*url.Error](err); ok {
		return true
	}
	return errors.As(err, &status) && status.Status != http.StatusNotFound
}

// readImagesByManifest maps the digest of each module manifest in contents to that manifest's images. It
// reads the images from the stored build record. If there is no record, it fetches the module manifest from
// the registry.
func readImagesByManifest(ctx context.Context, q inventory.Queryer, client *registry.Client, contents []registry.Content) (map[string][]Place, error) {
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
			artifacts = manifest.Artifacts // nil if the registry's copy is missing or is not a valid module manifest
		}
		for artifact, built := range artifacts {
			repository := registry.ImageRepository(name, artifact)
			images[digest] = append(images[digest], Place{repository, built.Digest}, Place{repository, built.Image})
		}
	}
	return images, nil
}
