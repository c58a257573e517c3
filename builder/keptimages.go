package builder

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/build/recipe"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// newerImageTimeout limits the lookup of a kept image's tag, which runs beside the build and only leads to a note.
const newerImageTimeout = 3 * time.Second

// fallbackDigests returns the value of [registry.UpstreamOptions.Fallbacks].
func (r *buildRun) fallbackDigests() map[string]string {
	if r.job.UpdateImages {
		return nil
	}
	digests := map[string]string{}
	for _, used := range r.job.Images {
		digests[used.Reference] = used.Digest
	}
	return digests
}

// keepImages makes the references that are updated only on request resolve to their deployed digests. That holds for
// every artifact with such a reference, so a renamed service keeps its image.
func (r *buildRun) keepImages(ctx context.Context) {
	if r.job.UpdateImages || r.builder.Registry == nil {
		return
	}
	r.tagLookups = map[string]<-chan string{}
	for _, used := range r.job.Images {
		keep := used.OnRequest
		if _, stays := r.module.Artifacts[used.Artifact]; stays {
			keep = isUpdatedOnRequest(r.module, used.Artifact, !used.NoVolumes)
		}
		if keep && r.tagLookups[used.Reference] == nil && !strings.Contains(used.Reference, "@") {
			r.recordedDigests[used.Reference] = used.Digest
			r.tagLookups[used.Reference] = r.startTagLookup(ctx, used.Reference)
		}
	}
}

func (r *buildRun) startTagLookup(ctx context.Context, reference string) <-chan string {
	found := make(chan string, 1)
	go func() {
		defer close(found)
		ctx, cancel := context.WithTimeout(registry.WithUpstream(ctx, registry.UpstreamOptions{Access: r.access}), newerImageTimeout)
		defer cancel()
		if digest, err := r.builder.Registry.ResolveUpstream(ctx, reference); err == nil {
			found <- digest
		}
	}()
	return found
}

// isUpdatedOnRequest applies an artifact's update policy. hasVolumes means that its image declares a VOLUME.
func isUpdatedOnRequest(m *schema.Module, artifact string, hasVolumes bool) bool {
	policy := cmp.Or(m.Artifacts[artifact].Update, defaultUpdatePolicy(m, artifact))
	if policy != schema.UpdateOnRequestWithData {
		return policy == schema.UpdateOnRequest
	}
	holdsData := func(mount schema.Mount) bool { return !mount.ReadOnly && !mount.Disposable }
	return hasVolumes || slices.ContainsFunc(m.Resources, func(r schema.Resource) bool {
		return r.Artifact == artifact && slices.ContainsFunc(r.Mounts, holdsData)
	})
}

// defaultUpdatePolicy protects the data of an upstream image that the module runs. Only an import or an upgrade of Mesh moves the tag of
// an image that has no outside registry.
func defaultUpdatePolicy(m *schema.Module, artifact string) schema.UpdatePolicy {
	a := m.Artifacts[artifact]
	isRun := slices.ContainsFunc(m.Resources, func(r schema.Resource) bool { return r.Artifact == artifact })
	if a.Kind == schema.KindUpstream && isRun && !strings.HasPrefix(a.Reference, registry.LocalHost+"/") {
		return schema.UpdateOnRequestWithData
	}
	return schema.UpdateAutomatic
}

// checkToolchainsUpdated fails a build that was asked to update its images, if it would use a toolchain's last copy.
func (r *buildRun) checkToolchainsUpdated() error {
	for name, image := range r.toolchainImages {
		if r.job.UpdateImages && image.Resolved == "" {
			return fault.Failed(ReasonUpstream, "check that its registry is reachable, or build without --update-images", "cannot look up toolchain image %s", name)
		}
	}
	return nil
}

// describeImages sets [schema.Result.Images] and [schema.Result.Tags] for a manifest whose images are in the registry.
func (r *buildRun) describeImages(ctx context.Context, m *schema.Manifest) error {
	if r.job.Images == nil {
		return nil
	}
	r.result.Images, r.result.Tags = map[string]schema.ImageFacts{}, map[string]string{}
	for name, built := range m.Artifacts {
		if built.Kind != schema.KindImage && built.Kind != schema.KindUpstream && built.Image == "" {
			continue
		}
		volumes, err := r.readVolumes(ctx, name, built)
		if err != nil {
			return fault.Failed(ReasonPublish, "check that the registry is reachable", "read the image of artifact %s: %w", name, err)
		}
		facts := schema.ImageFacts{Volumes: volumes, OnRequest: isUpdatedOnRequest(r.module, name, len(volumes) > 0)}
		r.result.Images[name] = facts
		for reference, digest := range recipe.ImagesOf(built) {
			if lookup, kept := r.tagLookups[reference]; kept && facts.OnRequest {
				digest = <-lookup
			}
			if facts.OnRequest && digest != "" {
				r.result.Tags[reference] = digest
			}
		}
	}
	return nil
}

// readVolumes returns the paths that a published image declares with VOLUME.
func (r *buildRun) readVolumes(ctx context.Context, name string, built schema.Built) ([]string, error) {
	platform := nativePlatform
	if len(built.Platforms) > 0 && !built.RunsOn(platform) {
		platform = built.Platforms[0]
	}
	image, err := r.builder.Registry.ReadImage(ctx, registry.ImageRepository(r.module.Name, name), cmp.Or(built.Image, built.Digest), platform)
	if err != nil {
		return nil, err
	}
	var file struct {
		Config struct{ Volumes map[string]struct{} }
	}
	err = json.Unmarshal(image.Config, &file)
	paths := map[string]bool{}
	for volume := range file.Config.Volumes {
		paths[path.Join("/", volume)] = true
	}
	return slices.Sorted(maps.Keys(paths)), err
}
