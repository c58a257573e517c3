package builder

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/build/provenance"
	"github.com/mesh-control/mesh/internal/build/recipe"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// promotion stages the artifacts of an environment's build in place of new ones. They are copied to the module's own registry
// repositories, so that they outlast the environment.
type promotion struct {
	run   *buildRun
	from  schema.Manifest   // the environment's
	sboms map[string]string // digests, by [schema.ArtifactFile.Name]
}

// promoteArtifacts takes the place of the build phase, and then assembles the manifest.
func (r *buildRun) promoteArtifacts(ctx context.Context) error {
	p := &promotion{run: r, sboms: map[string]string{}}
	r.staged = map[string]*stagedArtifact{}
	for _, step := range []func(context.Context) error{p.readManifest, p.checkTrust, p.readProvenance, p.stageAll, r.buildVMs, r.pinProfiles} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	r.recipe = p.from.Recipe
	r.variableIDs = r.job.Promote.VariableIDs
	return r.verifyArtifactsAndAssembleManifest(ctx)
}

func (p *promotion) readManifest(ctx context.Context) error {
	r := p.run
	environment := r.job.Promote.Environment
	name, err := schema.NameInEnvironment(r.module.Name, environment)
	if err != nil {
		return fault.Failed(ReasonInvalidModule, "", "%w", err)
	}
	if r.builder.Registry == nil {
		return fault.Refused(ReasonPublish, "start the builder with --store-credential",
			"cannot promote %s: this builder is not connected to the mesh's registry", name)
	}
	if p.from, err = r.builder.Registry.Manifest(ctx, name, r.job.Promote.Digest); err != nil {
		return unreadablePromotionError(name, err)
	}
	source := p.from.Source
	source.Ref = ""
	if source != (schema.Source{Repository: r.result.Repository, Path: r.path, Commit: r.clone.Commit, Tree: r.result.Tree, Environment: environment}) {
		return fault.Refused(ReasonInvalidModule, "mesh deploy "+name+", then promote it again",
			"%s was built from other files than those of %s in commit %s", name, r.module.Name, r.clone.Commit)
	}
	return nil
}

func unreadablePromotionError(module string, err error) error {
	return fault.Failed(ReasonPublish, "check that the registry is reachable, and that mesh status "+module+" lists nothing as missing",
		"read the build of %s: %w", module, err)
}

// checkTrust applies the present trust rules, which may be newer than the environment's build.
func (p *promotion) checkTrust(ctx context.Context) error {
	images := recipe.BaseImages(&p.from)
	maps.Copy(images, p.run.job.Promote.Toolchains)
	for _, reference := range slices.Sorted(maps.Keys(images)) {
		if err := p.run.builder.Registry.CheckTrust(ctx, reference, images[reference]); err != nil {
			return classifyUpstreamError(fmt.Errorf("%s was built with %s: %w", p.from.Module, reference, err))
		}
	}
	return nil
}

// readProvenance lets the new statement describe how the artifacts were built.
func (p *promotion) readProvenance(ctx context.Context) error {
	r := p.run
	repository := registry.ManifestRepository(p.from.Module)
	r.versions = recipe.UsedToolchains(&p.from)
	if r.job.Promote.Provenance == "" {
		r.networked[""] = true // nothing shows that the build was isolated
		return nil
	}
	attachment, _, err := r.builder.Registry.Attachment(ctx, repository, r.job.Promote.Provenance)
	if err != nil {
		return unreadablePromotionError(p.from.Module, err)
	}
	for _, file := range attachment.Files {
		statement, err := provenance.Decode(file.Data)
		if err != nil {
			return unreadablePromotionError(p.from.Module, err)
		}
		how := statement.Predicate.BuildDefinition.InternalParameters
		r.versions = how.Toolchains
		r.engine = how.Engine
		r.networked[""] = how.Network
		for _, sbom := range statement.Predicate.RunDetails.Byproducts {
			p.sboms[sbom.Name] = "sha256:" + sbom.Digest["sha256"]
		}
	}
	return nil
}

func (p *promotion) stageAll(ctx context.Context) error {
	for _, name := range slices.Sorted(maps.Keys(p.from.Artifacts)) {
		built, err := p.withProductionBases(ctx, p.from.Artifacts[name])
		if err != nil {
			return err
		}
		staged := &stagedArtifact{built: built}
		if err := p.copyImage(ctx, name, built); err != nil {
			return fault.Failed(ReasonPublish, "promote again when the registry is reachable", "copy artifact %s: %w", name, err)
		}
		if err := p.downloadFiles(ctx, name, staged); err != nil {
			return unreadablePromotionError(p.from.Module, err)
		}
		p.run.staged[name] = staged
		p.run.logf(name, "promoted %s from %s", built.Digest, p.from.Module)
	}
	return nil
}

// withProductionBases names production's bases in place of the environment's, with the digests that were used. Once the promotion has
// ended, the module follows those.
func (p *promotion) withProductionBases(ctx context.Context, built schema.Built) (schema.Built, error) {
	bases := p.run.basesIn(ctx, p.from.Source.Environment)
	renamed := map[string]string{}
	for reference, digest := range recipe.ImagesOf(built) {
		reference, err := bases.InProduction(reference)
		if err != nil {
			return built, err
		}
		renamed[reference] = digest
		if built.Upstream != nil {
			built.Upstream = &schema.BuiltUpstream{Reference: reference, Digest: digest}
		}
	}
	if built.Bases != nil {
		built.Bases = renamed
	}
	return built, nil
}

func (p *promotion) copyImage(ctx context.Context, name string, built schema.Built) error {
	digest := built.Image
	if built.Kind == schema.KindImage || built.Kind == schema.KindUpstream {
		digest = built.Digest
	}
	if digest == "" {
		return nil
	}
	copied, err := p.run.builder.Registry.Mirror(ctx, imageReference(p.from.Module, name, digest), nil, registry.ImageRepository(p.run.module.Name, name))
	if err != nil {
		return err
	}
	if copied.Digest != digest {
		return fmt.Errorf("the copy has digest %s, expected %s", copied.Digest, digest)
	}
	return nil
}

// downloadFiles fetches the tar files and SBOMs of an archive or bundle.
func (p *promotion) downloadFiles(ctx context.Context, name string, staged *stagedArtifact) (err error) {
	if kind := staged.built.Kind; kind != schema.KindArchive && kind != schema.KindBundle {
		return nil
	}
	repository := registry.ManifestRepository(p.from.Module)
	for _, file := range staged.built.Files(name) {
		part := &stagedArtifact{built: schema.Built{Digest: file.Digest}, blob: filepath.Join(p.run.dir, file.Name+".tar")}
		if err := p.run.downloadBlob(ctx, repository, file.Digest, part.blob); err != nil {
			return err
		}
		if digest := p.sboms[file.Name]; digest != "" {
			if part.sbom, err = p.run.builder.Registry.Text(ctx, repository, digest); err != nil {
				return err
			}
		}
		staged.variants = append(staged.variants, part)
	}
	return nil
}

// promotedManifest returns the provenance's reference to the manifest whose artifacts a job takes.
func promotedManifest(job schema.Job) provenance.Resource {
	name, _ := schema.NameInEnvironment(job.Module, job.Promote.Environment) // readManifest has checked it
	return provenance.Image(schema.RegistryName+"/"+registry.ManifestRepository(name), job.Promote.Digest)
}
