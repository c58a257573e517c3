package builder

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// checkReproducible builds an artifact again in a separate directory and records whether the digests match.
// Only the first build is published.
func (r *buildRun) checkReproducible(ctx context.Context, s plan.Step, first *stagedArtifact) error {
	second := *r
	// Derive the name from the first build's directory, so that build directory names stay unique.
	second.dir = filepath.Join(r.dir, filepath.Base(r.dir)+"-2")
	if err := os.MkdirAll(second.dir, 0o700); err != nil {
		return err
	}
	defer func() {
		if err := removeAll(second.dir); err != nil {
			r.builder.logger().Warn("failed to remove the rebuild directory", "build", r.job.ID, "error", err)
		}
	}()
	r.logf(s.Name, "rebuilding to check reproducibility")
	rebuilt, err := second.buildArtifact(ctx, s)
	if err != nil {
		return fmt.Errorf("rebuild artifact to check reproducibility: %w", err)
	}
	reproduction := schema.Reproduction{Same: haveSameDigests(first, rebuilt)}
	if !reproduction.Same {
		if reproduction.Difference, err = describeDifference(first, rebuilt); err != nil {
			return fmt.Errorf("compare the artifact with its rebuild to check reproducibility: %w", err)
		}
		if r.networked[s.Name] {
			reproduction.Difference = schema.DifferenceNetwork + reproduction.Difference
		}
		r.logf(s.Name, "not reproducible: %s", reproduction.Difference)
	}
	if r.result.Reproducible == nil {
		r.result.Reproducible = map[string]schema.Reproduction{}
	}
	r.result.Reproducible[s.Name] = reproduction
	return nil
}

func haveSameDigests(a, b *stagedArtifact) bool {
	return a.built.Digest == b.built.Digest && a.built.Image == b.built.Image && maps.Equal(a.built.Variants, b.built.Variants)
}

// describeDifference describes the first difference between two builds of one artifact.
func describeDifference(first, second *stagedArtifact) (string, error) {
	if first.built.Kind == schema.KindBundle && !slices.Equal(first.built.Platforms, second.built.Platforms) {
		return fmt.Sprintf("the first build is for %v and the second for %v", first.built.Platforms, second.built.Platforms), nil
	}
	for i, variant := range first.variants {
		if !haveSameDigests(variant, second.variants[i]) {
			difference, err := describeDifference(variant, second.variants[i])
			return first.built.Platforms[i] + ": " + difference, err
		}
	}
	switch {
	case first.upstream != "":
		return fmt.Sprintf("the image reference resolved to %s in the first build and %s in the second", first.built.Digest, second.built.Digest), nil
	case first.blob == "" || first.built.Digest == second.built.Digest:
		return registry.LayoutDifference(first.layout, second.layout, archive.Difference)
	}
	a, err := os.Open(first.blob)
	if err != nil {
		return "", err
	}
	defer a.Close()
	b, err := os.Open(second.blob)
	if err != nil {
		return "", err
	}
	defer b.Close()
	return archive.Difference(a, b)
}
