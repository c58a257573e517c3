package builds

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// baseImage is another module's image that a build has used through [registry.NewestTag].
type baseImage struct{ reference, module, artifact, digest string }

// findBaseImages selects the base images from maps of digests by image reference.
func findBaseImages(uses ...map[string]string) (found []baseImage) {
	for _, digests := range uses {
		for _, reference := range slices.Sorted(maps.Keys(digests)) {
			if !strings.HasPrefix(reference, schema.RegistryName+"/") {
				continue
			}
			parsed, err := registry.ParseReference(reference)
			if err != nil {
				continue
			}
			if module, artifact, own := parsed.Own(); own && parsed.Digest == "" && parsed.Tag == registry.NewestTag {
				found = append(found, baseImage{reference, module, artifact, digests[reference]})
			}
		}
	}
	return found
}

// currentDigest returns the image's digest in its module's current manifest, or "".
func (image baseImage) currentDigest(manifests map[string]inventory.ManifestRow) string {
	built := manifests[image.module].Document.Artifacts[image.artifact]
	return cmp.Or(built.Image, built.Digest)
}

func (image baseImage) isOutdated(manifests map[string]inventory.ManifestRow) bool {
	current := image.currentDigest(manifests)
	return current != "" && current != image.digest
}

func modulesOf(images []baseImage) (modules []string) {
	for _, image := range images {
		modules = append(modules, image.module)
	}
	return modules
}

// updateBaseTags replaces the polled digests of the images that have been built since, so that their users are behind at once.
func updateBaseTags(tags map[string]resolvedTag, images []baseImage, manifests map[string]inventory.ManifestRow) {
	for _, image := range images {
		built := resolvedTag{digest: image.currentDigest(manifests), polledAt: manifests[image.module].Recorded}
		if built.digest != "" && built.polledAt.After(tags[image.reference].polledAt) {
			tags[image.reference] = built
		}
	}
}

// baseGraph holds the modules on whose images each module is built.
type baseGraph map[string][]string

// closure returns the given modules and their direct and indirect bases.
func (g baseGraph) closure(modules ...string) []string {
	all := slices.Clone(modules)
	for i := 0; i < len(all); i++ {
		for _, base := range g[all[i]] {
			if !slices.Contains(all, base) {
				all = append(all, base)
			}
		}
	}
	return all
}

// withUsers adds the modules that will be behind once the given ones are built. It returns bases before their users.
func (index *moduleIndex) withUsers(modules []string) []string {
	selected := func(name string) bool { return slices.Contains(modules, name) }
	for count := 0; count < len(modules); {
		count = len(modules)
		for _, name := range index.assignedFirst() {
			if slices.ContainsFunc(index.bases[name], selected) && !selected(name) && index.modules[name].followsBases() {
				modules = append(modules, name)
			}
		}
	}
	slices.SortStableFunc(modules, func(a, b string) int { return len(index.bases.closure(a)) - len(index.bases.closure(b)) })
	return modules
}

// followsBases reports whether mesh build --behind builds the module on a new base. A failed module does, because the base may
// be its fix.
func (m *moduleBuildState) followsBases() bool {
	reasons := catalogue.Behind(m.source, m.manifest, m.last, m.recipe)
	return !m.unneeded && m.promotedFrom == "" && (catalogue.State(m.source, reasons) == catalogue.StateOK || catalogue.Buildable(reasons, true))
}

// MovedBases returns, by module, the current manifests of its bases if it was built on an earlier image of one of them. A base
// whose deploy may still be cancelled does not count.
func MovedBases(ctx context.Context, q inventory.Queryer) (map[string][]string, error) {
	manifests, err := inventory.Manifests(ctx, q)
	if err != nil {
		return nil, err
	}
	moved := map[string][]string{}
	for name, row := range manifests {
		images := findBaseImages(baseImages(row, manifests).digests)
		if !slices.ContainsFunc(images, func(image baseImage) bool { return image.isOutdated(manifests) }) {
			continue
		}
		var ids, digests []string
		for _, base := range modulesOf(images) {
			ids = append(ids, manifests[base].Build)
			digests = append(digests, manifests[base].Digest)
		}
		var unconfirmed bool
		if err := q.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.builds WHERE id = ANY($1) AND purpose = 'deploy')`, ids).Scan(&unconfirmed); err != nil {
			return nil, fmt.Errorf("read the builds of the bases of module %s: %w", name, err)
		}
		if !unconfirmed {
			moved[name] = digests
		}
	}
	return moved, nil
}
