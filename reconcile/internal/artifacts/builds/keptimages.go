package builds

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/build/recipe"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// An image that is updated on request keeps the digest that is deployed, and not that of the last build. An update
// that was declined, held back or rolled back therefore does not return with the next commit.

// readUsedImages lists the outside images of manifests. The first manifest that has a reference decides its digest.
func readUsedImages(ctx context.Context, q inventory.Queryer, digests ...string) ([]schema.UsedImage, error) {
	manifests, err := inventory.Documents(ctx, q, digests)
	if err != nil {
		return nil, err
	}
	facts, err := inventory.ImageFacts(ctx, q, digests)
	if err != nil {
		return nil, err
	}
	all := []schema.UsedImage{}
	for _, digest := range digests {
		all = append(all, slices.DeleteFunc(listUsedImages(manifests[digest], facts[digest]), func(used schema.UsedImage) bool {
			return slices.ContainsFunc(all, func(earlier schema.UsedImage) bool { return earlier.Reference == used.Reference })
		})...)
	}
	return all, nil
}

func listUsedImages(m schema.Manifest, facts map[string]schema.ImageFacts) (all []schema.UsedImage) {
	for _, name := range slices.Sorted(maps.Keys(m.Artifacts)) {
		images := recipe.ImagesOf(m.Artifacts[name])
		own, known := facts[name]
		for _, reference := range slices.Sorted(maps.Keys(images)) {
			all = append(all, schema.UsedImage{
				Artifact: name, Reference: reference, Digest: images[reference], OnRequest: own.OnRequest, NoVolumes: known && len(own.Volumes) == 0,
			})
		}
	}
	return all
}

// imagesForJob returns the value of [schema.Job.Images], or nil for a module without images.
func (b *Builds) imagesForJob(ctx context.Context, q inventory.Queryer, job schema.Job, module *schema.Module) ([]schema.UsedImage, error) {
	manifests, err := inventory.Manifests(ctx, q)
	if err != nil {
		return nil, err
	}
	newest := manifests[job.Module]
	if len(recipe.BaseImages(&newest.Document)) == 0 && !slices.ContainsFunc(module.Resources, schema.Resource.RunsImage) {
		return nil, nil
	}
	deployed := newest.Digest
	if b.config.Deployed != nil && deployed != "" {
		if deployed, err = b.config.Deployed(ctx, q, job.Module); err != nil {
			return nil, err
		}
	}
	return readUsedImages(ctx, q, deployed, newest.Digest)
}

// MovesKeptImage reports whether replacing one manifest by another changes an image that is updated only on request,
// although its reference stays the same.
func MovesKeptImage(ctx context.Context, q inventory.Queryer, deployed, next string) (bool, error) {
	before, err := readUsedImages(ctx, q, deployed)
	if err != nil {
		return false, err
	}
	after, err := readUsedImages(ctx, q, next)
	return slices.ContainsFunc(after, func(is schema.UsedImage) bool {
		return is.OnRequest && slices.ContainsFunc(before, func(was schema.UsedImage) bool {
			return was.OnRequest && was.Reference == is.Reference && was.Digest != is.Digest
		})
	}), err
}

// recordImages stores what a build reports about its images. Its lookups count as polls at the time of its request.
func recordImages(ctx context.Context, tx pgx.Tx, result schema.Result, requested time.Time) error {
	if len(result.Images) == 0 {
		return nil
	}
	for _, reference := range slices.Sorted(maps.Keys(result.Tags)) {
		if err := recordUpstreamTagLookup(ctx, tx, reference, result.Tags[reference], requested, nil); err != nil {
			return err
		}
	}
	return inventory.RecordImageFacts(ctx, tx, result)
}

// markNewerImages lists the moved tags of images that are updated on request, which do not make a module behind.
func markNewerImages(
	ctx context.Context, q inventory.Queryer, index *moduleIndex, manifests map[string]inventory.ManifestRow, tags map[string]resolvedTag,
) error {
	hasMoved := func(used schema.UsedImage) bool {
		seen, polled := tags[used.Reference]
		return polled && seen.digest != used.Digest
	}
	listImages := func(m schema.Manifest, facts map[string]schema.ImageFacts) []schema.UsedImage {
		images := listUsedImages(m, facts)
		for i := range images {
			images[i].Reference = nextReference(images[i].Reference, &m, manifests)
		}
		return images
	}
	var digests []string
	for _, row := range manifests {
		if len(tags) > 0 && slices.ContainsFunc(listImages(row.Document, nil), hasMoved) {
			digests = append(digests, row.Digest)
		}
	}
	facts, err := inventory.ImageFacts(ctx, q, digests)
	if err != nil {
		return err
	}
	for name, row := range manifests {
		if facts[row.Digest] == nil {
			continue
		}
		m := index.modules[name]
		for _, used := range listImages(row.Document, facts[row.Digest]) {
			if used.OnRequest && hasMoved(used) && !slices.Contains(m.newerImages, used.Reference) {
				m.newerImages = append(m.newerImages, used.Reference)
			}
		}
		m.manifest.Moved = slices.DeleteFunc(m.manifest.Moved, func(tag catalogue.Moved) bool { return slices.Contains(m.newerImages, tag.Reference) })
	}
	return nil
}
