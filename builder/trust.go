package builder

import (
	"context"
	"maps"

	"github.com/mesh-control/mesh/internal/build/recipe"
	"github.com/mesh-control/mesh/schema"
)

const remedyUntrusted = "use an image that is signed with a key in mesh registry signers, or add its signer with mesh registry trust"

// usesTrustedImages reports whether the current manifest satisfies the job's trust rules, which may be newer.
func (r *buildRun) usesTrustedImages(ctx context.Context, m *schema.Manifest) bool {
	if len(r.job.Trust) == 0 {
		return true
	}
	images := recipe.BaseImages(m)
	maps.Copy(images, r.job.Toolchains)
	for reference, digest := range images {
		if err := r.builder.Registry.CheckTrust(ctx, reference, digest); err != nil {
			r.logf("", "the current manifest uses %s: %v: building it again", reference, err)
			return false
		}
	}
	return true
}
