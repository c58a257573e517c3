package builder

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// buildBundleForTargets builds a bundle once for each of its platforms. Each build has the digests that it
// would have in a mesh of that platform alone.
func (r *buildRun) buildBundleForTargets(ctx context.Context, s plan.Step) (*stagedArtifact, error) {
	r.site = nil
	if r.job.Targets == nil {
		return r.buildBundle(ctx, s)
	}
	required, optional, err := r.selectPlatforms(s)
	if err != nil {
		return nil, err
	}
	var variants []*stagedArtifact
	for _, platform := range slices.Concat(required, optional) {
		variant, err := r.buildVariant(ctx, s, platform)
		switch {
		case err == nil:
			variants = append(variants, variant)
		case slices.Contains(optional, platform) && ctx.Err() == nil && mayAffectOnePlatform(err):
			r.logf(s.Name, "warning: not built for %s, which none of the module's nodes needs: %v", platform, err)
		default:
			return nil, fmt.Errorf("%s: %w", platform, err)
		}
	}
	if len(variants) == 1 {
		return variants[0], nil
	}
	slices.SortFunc(variants, func(a, b *stagedArtifact) int { return slices.Compare(a.built.Platforms, b.built.Platforms) })
	return r.mergeVariants(s, variants)
}

func mayAffectOnePlatform(err error) bool {
	var failure *fault.Error
	return errors.As(err, &failure) && slices.Contains([]string{compile.ReasonCompile, compile.ReasonSource, ReasonUnpublished}, failure.Reason)
}

// buildVariant builds a bundle for one platform, in a directory of its own.
func (r *buildRun) buildVariant(ctx context.Context, s plan.Step, platform string) (_ *stagedArtifact, err error) {
	r.logf(s.Name, "building for %s", platform)
	run := *r
	run.platform = platform
	if run.dir, err = r.createScratchDir(s.Name, strings.ReplaceAll(platform, "/", "-")); err != nil {
		return nil, err
	}
	variant, err := run.buildBundle(ctx, s)
	r.engine, r.site = run.engine, run.site
	return variant, err
}

// mergeVariants combines a bundle's builds into one artifact, whose image is an index.
func (r *buildRun) mergeVariants(s plan.Step, variants []*stagedArtifact) (*stagedArtifact, error) {
	merged := &stagedArtifact{built: variants[0].built, variants: variants}
	merged.built.Platforms, merged.built.Variants = nil, map[string]schema.Variant{}
	var layouts []string
	for _, v := range variants {
		platform := v.built.Platforms[0]
		merged.built.Platforms = append(merged.built.Platforms, platform)
		merged.built.Variants[platform] = schema.Variant{Digest: v.built.Digest, Size: v.built.Size, Image: v.built.Image}
		merged.baseLayers = append(merged.baseLayers, v.baseLayers...)
		merged.used = append(merged.used, v.used...)
		layouts = append(layouts, v.layout)
	}
	if !s.AsImage {
		return merged, nil
	}
	var err error
	if merged.layout, err = r.createScratchDir(s.Name, "image"); err != nil {
		return nil, err
	}
	index, err := registry.MergeLayouts(merged.layout, layouts)
	merged.built.Image = index.Digest
	return merged, err
}
