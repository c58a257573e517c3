package builder

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/project/composefile"
	"github.com/mesh-control/mesh/schema"
)

// expandCompose adds the services of the module's Compose project, if it has one.
func (r *buildRun) expandCompose(ctx context.Context) error {
	if r.module.Compose == nil {
		return nil
	}
	expansion, err := composefile.Expand(ctx, r.clone.Files(), r.path, r.module)
	if err != nil {
		return fault.Failed(ReasonInvalidModule, remedyCheck, "%w", err)
	}
	for _, note := range expansion.Notes {
		r.logf("", "warning: %s: %s", note.Where, note.Message)
	}
	for _, v := range expansion.Variables {
		if r.job.Images != nil && v.Use != composefile.UseRunTime && !slices.Contains(r.result.Variables, v.Name) {
			r.result.Variables = append(r.result.Variables, v.Name)
		}
	}
	r.module, r.compose = expansion.Module, expansion.Built
	r.volumesFrom = expansion.VolumesFrom
	return nil
}

// checkVolumesFrom fails if a service would lack a volume of another's image. The images must be in the registry.
func (r *buildRun) checkVolumesFrom(ctx context.Context, m *schema.Manifest) error {
	for _, entry := range r.volumesFrom {
		volumes, err := r.readVolumes(ctx, entry.Artifact, m.Artifacts[entry.Artifact])
		if err != nil {
			return fault.Failed(ReasonPublish, "check that the registry is reachable", "read the image of artifact %s: %w", entry.Artifact, err)
		}
		if err := entry.Check(volumes); err != nil {
			return fault.Failed(ReasonInvalidModule, "", "%w", err)
		}
	}
	return nil
}
