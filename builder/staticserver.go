package builder

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/build/provenance"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// staticServerArtifact is the ingress module's bundle that becomes the base layer of every static site. The mesh has already
// compiled it for each platform, so building a site needs no toolchain, BuildKit or network.
const staticServerArtifact = "static-server"

const remedyBuildIngress = "mesh build " + schema.IngressModule + ", then build this module again"

// servesStaticSite reports whether one of the module's containers runs a static site.
func (r *buildRun) servesStaticSite() bool {
	return slices.ContainsFunc(r.module.Resources, func(resource schema.Resource) bool {
		return resource.RunsImage() && r.module.Artifacts[resource.Artifact].Language == compile.Static
	})
}

// findStaticServer returns the newest build of the server.
func (r *buildRun) findStaticServer(ctx context.Context) (schema.Built, error) {
	if r.builder.Registry == nil {
		return schema.Built{}, fault.Refused(ReasonUpstream, "start the builder with --store-credential",
			"cannot fetch the web server for static sites: this builder is not connected to the mesh's registry")
	}
	ingress, err := r.builder.Registry.Newest(ctx, schema.IngressModule)
	if err != nil && !registry.NotFound(err) {
		return schema.Built{}, fault.Failed(ReasonUpstream, "check that the registry is reachable", "find the web server for static sites: %w", err)
	}
	server, ok := ingress.Artifacts[staticServerArtifact]
	if !ok {
		return server, fault.Failed(ReasonUnpublished, remedyBuildIngress,
			"the web server for static sites comes from module %s, which is not built yet or is from an earlier release", schema.IngressModule)
	}
	return server, nil
}

// findStaticServerLayer locates the server's tar for r.platform, and records it in the artifact.
func (r *buildRun) findStaticServerLayer(ctx context.Context, artifact *stagedArtifact) (registry.StoredBlob, error) {
	layer := registry.StoredBlob{Repository: registry.ManifestRepository(schema.IngressModule), Digest: r.staticServer.Digest, Size: r.staticServer.Size}
	if !r.staticServer.RunsOn(r.platform) {
		return layer, fault.Failed(ReasonUnpublished, remedyBuildIngress, "module %s has not built the web server for %s yet", schema.IngressModule, r.platform)
	}
	if variant, ok := r.staticServer.Variants[r.platform]; ok {
		layer.Digest, layer.Size = variant.Digest, variant.Size
	}
	artifact.built.Server = r.staticServer.Digest
	artifact.used = append(artifact.used, provenance.Image(schema.RegistryName+"/"+registry.ImageRepository(schema.IngressModule, staticServerArtifact), layer.Digest))
	found, err := r.builder.Registry.HasBlob(ctx, layer.Repository, layer.Digest)
	if err != nil {
		return layer, fault.Failed(ReasonUpstream, "check that the registry is reachable", "find the web server for static sites: %w", err)
	}
	if !found {
		return layer, fault.Failed(ReasonUpstream, remedyBuildIngress, "the registry no longer has the web server for static sites")
	}
	return layer, nil
}
