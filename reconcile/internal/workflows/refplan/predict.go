package refplan

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/refread"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// unbuiltDigest stands for the digest of an artifact that has not been built.
var unbuiltDigest = "sha256:" + strings.Repeat("0", 64)

// predictManifest returns the manifest that a build would publish if every artifact changed, except for the upstream images that keep
// their references. exact is false if the builder derives further resources, which are then taken from the previous manifest.
func predictManifest(module refread.Module, previous schema.Manifest) (_ schema.Manifest, exact bool) {
	m := module.Document
	next := schema.Manifest{
		Schema: schema.Version, Module: m.Name, Provides: m.Provides, Requires: m.Requires, Claims: m.Claims, Capabilities: m.Capabilities,
		Settings: m.Settings, Secrets: m.Secrets, OwnSecrets: m.OwnSecrets, Compose: module.Compose, Procfile: m.Procfile,
		BuildVariables: m.BuildVariables, RestorePoints: m.RestorePoints, Soak: m.Soak, Profiles: previous.Profiles, Artifacts: map[string]schema.Built{},
	}
	for name, artifact := range m.Artifacts {
		next.Artifacts[name] = schema.Built{Kind: artifact.Kind, Digest: unbuiltDigest, Platforms: artifact.Platforms}
		if built := previous.Artifacts[name]; built.Upstream != nil && built.Upstream.Reference == artifact.Reference {
			next.Artifacts[name] = built
		}
	}
	exact = !module.Estimated
	for _, resource := range m.Resources {
		if resource.Type == schema.TypeVM {
			exact = false
			continue
		}
		if digest := next.Artifacts[resource.Artifact].Digest; digest != "" && resource.RunsImage() {
			resource.Image = schema.RegistryName + "/" + registry.ImageRepository(m.Name, resource.Artifact) + "@" + digest
		} else if digest != "" {
			resource.Source = "https://" + schema.RegistryName + "/v2/" + registry.ManifestRepository(m.Name) + "/blobs/" + digest
			resource.Digest = digest
		}
		resource.Artifact = ""
		next.Resources = append(next.Resources, resource)
	}
	if !exact && previous.Module != "" {
		next.Resources = predictRebuild(previous).Resources
	}
	return next, exact
}

// predictRebuild returns a copy of a manifest in which every artifact has changed, except for the upstream images.
func predictRebuild(previous schema.Manifest) schema.Manifest {
	next := previous
	next.Artifacts = maps.Clone(previous.Artifacts)
	var pairs []string
	for name, built := range previous.Artifacts {
		if built.Kind != schema.KindUpstream {
			next.Artifacts[name] = schema.Built{Kind: built.Kind, Digest: unbuiltDigest}
			pairs = append(pairs, built.Digest, unbuiltDigest, cmp.Or(built.Image, built.Digest), unbuiltDigest)
		}
	}
	digests := strings.NewReplacer(pairs...)
	next.Resources = slices.Clone(previous.Resources)
	for i := range next.Resources {
		resource := &next.Resources[i]
		resource.Image = digests.Replace(resource.Image)
		resource.Source = digests.Replace(resource.Source)
		resource.Digest = digests.Replace(resource.Digest)
	}
	return next
}
