package builder

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/internal/build/recipe"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// tagLookupTimeout limits the delay that an unreachable registry adds to the check of one tag.
const tagLookupTimeout = 15 * time.Second

// useRecordedDigests makes a build that verifies the current manifest use that manifest's images, wherever their tags
// point now.
func (r *buildRun) useRecordedDigests(ctx context.Context) error {
	current := r.job.Current
	if !r.job.Verify || current == nil || r.job.NoCache || r.builder.Registry == nil || current.Tree != r.result.Tree {
		return nil
	}
	manifest, err := r.builder.Registry.Manifest(ctx, r.module.Name, current.Digest)
	if registry.NotFound(err) {
		return nil
	}
	if err != nil {
		return fault.Failed(ReasonPublish, "check that the registry is reachable", "%w", err)
	}
	maps.Copy(r.recordedDigests, r.job.Toolchains)
	maps.Copy(r.recordedDigests, recipe.BaseImages(&manifest))
	return nil
}

func (r *buildRun) recordToolchainImage(image toolchain.Image) {
	if _, seen := r.toolchainImages[image.Name]; seen {
		return
	}
	r.toolchainImages[image.Name] = image
	if image.Resolved == "" {
		r.logf("", "warning: cannot look up toolchain image %s; using its last copy, %s", image.Name, image.Digest)
	}
}

// toolchainDigests returns the value of [schema.Result.Toolchains].
func (r *buildRun) toolchainDigests() map[string]string {
	if r.job.Promote != nil {
		return r.job.Promote.Toolchains
	}
	if r.unchanged != nil && len(r.job.Toolchains) > 0 {
		return r.job.Toolchains
	}
	digests := map[string]string{}
	for name, image := range r.toolchainImages {
		digests[name] = cmp.Or(image.Resolved, image.Digest)
	}
	return digests
}

// findChangedImage returns the first base or toolchain image that is not the one that m was built with, or "".
func (r *buildRun) findChangedImage(ctx context.Context, m *schema.Manifest) (string, error) {
	bases, meshBuilt := recipe.BaseImages(m), meshBuiltBaseImages(m)
	for _, reference := range slices.Sorted(maps.Keys(bases)) {
		if strings.Contains(reference, "@") {
			continue
		}
		next, err := r.referenceInEnvironment(ctx, reference)
		if err != nil {
			return "", err
		}
		lookupCtx, cancel := context.WithTimeout(ctx, tagLookupTimeout)
		current, err := r.builder.Registry.ResolveUpstream(lookupCtx, next)
		cancel()
		var missing *registry.UnpublishedError
		switch {
		case errors.As(err, &missing): // the module that built this base image was removed; that does not count as a change
		case err != nil && (meshBuilt[reference] != "" || r.job.UpdateImages):
			return "", err
		case err != nil: // a rebuild would fail for the same reason
			r.logf("", "warning: cannot check whether %s has changed: %v", reference, err)
		case current != bases[reference]:
			return reference, nil
		}
	}
	if len(r.job.Toolchains) == 0 {
		return r.findChangedDefaultBase(ctx, m)
	}
	for _, name := range slices.Sorted(maps.Keys(r.toolchainImages)) {
		if resolved := r.toolchainImages[name].Resolved; resolved != "" && resolved != r.job.Toolchains[name] {
			return name, nil
		}
	}
	return "", nil
}

// findChangedDefaultBase checks a manifest whose toolchain images were not recorded. The recipe covers their versions,
// but not the rest of an image that a bundle also runs on, so it compares the layers.
func (r *buildRun) findChangedDefaultBase(ctx context.Context, m *schema.Manifest) (string, error) {
	for _, name := range slices.Sorted(maps.Keys(m.Artifacts)) {
		built := m.Artifacts[name]
		c, contained := r.toolchains[name].Toolchain.(*toolchain.Container)
		runsOnToolchain := built.Image != "" && built.Server == "" && compile.NeedsBase(built.Language) && r.module.Artifacts[name].Base == ""
		if !contained || !runsOnToolchain || !built.RunsOn(nativePlatform) {
			continue
		}
		base, err := r.builder.Registry.ReadImage(ctx, registry.ToolchainRepositoryPrefix+built.Language, c.Pinned().Digest, nativePlatform)
		if err != nil {
			return "", err
		}
		image, err := r.builder.Registry.ReadImage(ctx, registry.ImageRepository(m.Module, name), built.Image, nativePlatform)
		if err != nil {
			return "", err
		}
		below := image.Layers[:max(len(image.Layers)-1, 0)] // the last layer is the bundle
		if !slices.EqualFunc(below, base.Layers, func(a, b registry.StoredBlob) bool { return a.Digest == b.Digest }) {
			return c.Image, nil
		}
	}
	return "", nil
}
