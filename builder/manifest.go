package builder

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// assembleManifest creates the manifest from module.json and the built artifacts. It has no side effects.
func assembleManifest(m *schema.Module, source schema.Source, recipe string, built map[string]schema.Built) (*schema.Manifest, error) {
	manifest := &schema.Manifest{
		Schema: schema.Version, Module: m.Name, Description: m.Description, Provides: m.Provides, Requires: m.Requires,
		Claims: m.Claims, Capabilities: m.Capabilities, Settings: m.Settings, Secrets: m.Secrets, OwnSecrets: m.OwnSecrets,
		Inputs: m.Inputs, Source: source, Artifacts: built, Recipe: recipe,
	}
	for _, resource := range m.Resources {
		if err := setResourceArtifactLocation(m.Name, &resource, built); err != nil {
			return nil, err
		}
		manifest.Resources = append(manifest.Resources, resource)
	}
	return manifest, nil
}

// setResourceArtifactLocation replaces the resource's artifact name with the built image reference or archive URL.
func setResourceArtifactLocation(module string, resource *schema.Resource, built map[string]schema.Built) error {
	name := resource.Artifact
	if name == "" {
		return nil
	}
	b, ok := built[name]
	if !ok {
		return fault.Failed(ReasonInvalidModule, "", "resource %s refers to unknown artifact %q", resource.ID, name)
	}
	resource.Artifact = ""
	switch {
	case resource.RunsImage() && b.Kind == schema.KindBundle:
		resource.Image = imageReference(module, name, b.Image)
	case resource.RunsImage() && (b.Kind == schema.KindImage || b.Kind == schema.KindUpstream):
		resource.Image = imageReference(module, name, b.Digest)
	case resource.Type == schema.TypeArchive && (b.Kind == schema.KindArchive || b.Kind == schema.KindBundle):
		resource.Source = "https://" + schema.RegistryName + "/v2/" + registry.ManifestRepository(module) + "/blobs/" + b.Digest
		resource.Digest = b.Digest
	default:
		return fault.Failed(ReasonInvalidModule, "use an archive or bundle for an archive resource, and an image, upstream or bundle for a container",
			"resource %s of type %s cannot use the %s artifact %s", resource.ID, resource.Type, b.Kind, name)
	}
	return nil
}

func imageReference(module, artifact, digest string) string {
	return schema.RegistryName + "/" + registry.ImageRepository(module, artifact) + "@" + digest
}

// verifyArtifactsAndAssembleManifest recomputes the digests of the built tar files, assembles the manifest and checks that it
// parses.
func (r *buildRun) verifyArtifactsAndAssembleManifest(ctx context.Context) error {
	built := map[string]schema.Built{}
	for _, name := range slices.Sorted(maps.Keys(r.staged)) {
		s := r.staged[name]
		for _, part := range s.parts() {
			if part.blob == "" {
				continue
			}
			if err := verifyFileDigest(ctx, part.blob, part.built.Digest); err != nil {
				return fmt.Errorf("verify artifact %s: %w", name, err)
			}
		}
		built[name] = s.built
	}
	if r.stored != nil {
		if err := r.compareWithStored(ctx); err != nil {
			return err
		}
	}
	manifest, err := assembleManifest(r.module, schema.Source{
		Repository: r.result.Repository, Path: r.path, Ref: r.clone.Ref, Commit: r.clone.Commit, Tree: r.result.Tree,
		Environment: r.job.Environment,
	}, r.recipe, built)
	if err != nil {
		return err
	}
	manifest.Compose, manifest.URL, manifest.Profiles = r.compose, r.url, r.profiles
	manifest.BuildVariables, manifest.VariableIDs = r.module.BuildVariables, r.variableIDs
	manifest.Procfile = r.module.Procfile
	manifest.RestorePoints = r.module.RestorePoints
	manifest.Soak = r.module.Soak
	data, err := schema.Canonical(manifest)
	if err != nil {
		return fmt.Errorf("encode manifest: %w", err)
	}
	if r.result.Manifest, err = schema.ParseManifest("manifest of "+r.module.Name, data); err != nil {
		return fault.Failed(ReasonInternal, "", "generated manifest is invalid: %w", err)
	}
	return nil
}

func verifyFileDigest(ctx context.Context, name, digest string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	w := &digestWriter{ctx: ctx, w: io.Discard, hash: sha256.New(), remaining: 1 << 62}
	if _, err := io.Copy(w, f); err != nil {
		return err
	}
	if got := "sha256:" + hex.EncodeToString(w.hash.Sum(nil)); got != digest {
		return fmt.Errorf("verify file: digest on disk is %s, expected %s", got, digest)
	}
	return nil
}

// publishArtifactsAndManifest uploads the images, then the blobs, and the manifest last, so that an interrupted upload never
// exposes an incomplete build.
func (r *buildRun) publishArtifactsAndManifest(ctx context.Context) error {
	if r.unchanged != nil { // already published: this build ran only to check reproducibility
		r.finishWithExistingManifest()
		return nil
	}
	if r.builder.Registry == nil {
		r.logf("", "not published: the builder was started without a registry")
		r.result.Outcome = schema.OutcomeBuilt
		return nil
	}
	var layers []registry.Layer
	for _, name := range slices.Sorted(maps.Keys(r.staged)) {
		s := r.staged[name]
		if err := r.publishImage(ctx, name, s); err != nil {
			return fault.Failed(ReasonPublish, "build again when the registry is reachable", "publish artifact %s: %w", name, err)
		}
		for i, file := range s.built.Files(name) {
			if blob := s.parts()[i].blob; blob != "" {
				layers = append(layers, registry.Layer{
					Artifact: file.Name, Digest: file.Digest, Size: file.Size, MediaType: s.built.MediaType,
					Open: func() (io.ReadCloser, error) { return os.Open(blob) },
				})
			}
		}
	}
	if err := r.checkVolumesFrom(ctx, r.result.Manifest); err != nil {
		return err
	}
	if err := r.describeImages(ctx, r.result.Manifest); err != nil {
		return err
	}
	publish := r.builder.Registry.PublishManifest
	if r.job.Candidate {
		publish = r.builder.Registry.PublishCandidate
	}
	digest, err := publish(ctx, *r.result.Manifest, layers, r.attachProvenance)
	if err != nil {
		return fault.Failed(ReasonPublish, "build again when the registry is reachable", "%w", err)
	}
	r.result.Digest, r.result.Outcome = digest, schema.OutcomeBuilt
	r.logf("", "published manifest %s", digest)
	return nil
}

func (r *buildRun) publishImage(ctx context.Context, name string, s *stagedArtifact) error {
	repository := registry.ImageRepository(r.module.Name, name)
	want := s.built.Digest
	var pushed registry.Image
	var err error
	switch {
	case s.upstream != "":
		var mirrored registry.Mirrored
		mirrored, err = r.builder.Registry.Mirror(ctx, s.upstream, r.module.Artifacts[name].Platforms, repository)
		pushed = mirrored.Image
	case s.layout != "":
		if s.built.Image != "" {
			want = s.built.Image
		}
		for _, layer := range s.baseLayers {
			if err := r.builder.Registry.LinkBlob(ctx, repository, layer); err != nil {
				return err
			}
		}
		pushed, err = r.builder.Registry.PushImageLayout(ctx, repository, s.layout)
	default:
		return nil
	}
	if err != nil {
		return err
	}
	if pushed.Digest != want {
		return fmt.Errorf("pushed image has digest %s, expected %s", pushed.Digest, want)
	}
	r.logf(name, "pushed %s@%s", repository, pushed.Digest)
	return nil
}
