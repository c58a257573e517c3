package builder

import (
	"cmp"
	"context"
	"errors"
	"path"
	"regexp"
	"strings"

	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/builder/internal/staticbase"
	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/internal/build/provenance"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// createBundleImage creates a container image by adding the bundle's tar as a layer on top of its base image.
func (r *buildRun) createBundleImage(ctx context.Context, s plan.Step, product compile.Product, artifact *stagedArtifact) error {
	entrypoint, err := s.Entrypoint(product)
	if err != nil && r.moduleWithClonedFiles().NeedsEntrypoint(s) {
		return err
	}
	spec := registry.BundleImage{
		Layer: artifact.blob, Digest: artifact.built.Digest, Size: artifact.built.Size, Platform: r.platform,
		Entrypoint: entrypoint, WorkingDir: product.WorkingDir, Env: product.Env, Path: product.Path, Dependencies: artifact.packages,
		OmitLayer: func(layer registry.StoredBlob) { artifact.baseLayers = append(artifact.baseLayers, layer) },
	}
	if err := r.setBaseImageInSpec(ctx, s, &spec, artifact); err != nil {
		return err
	}
	layout, err := r.createScratchDir(s.Name, "image")
	if err != nil {
		return err
	}
	image, err := r.builder.Registry.BundleImage(ctx, layout, spec)
	if err != nil {
		return fault.Failed(ReasonUpstream, "check that the base image exists for "+r.platform, "create the bundle's image: %w", err)
	}
	artifact.layout, artifact.built.Image, artifact.entrypoint = layout, image.Digest, entrypoint
	return nil
}

func (r *buildRun) setBaseImageInSpec(ctx context.Context, s plan.Step, spec *registry.BundleImage, artifact *stagedArtifact) (err error) {
	switch {
	case s.IsSite():
		spec.StoredLayer, err = r.findStaticServerLayer(ctx, artifact)
	case s.Base != "":
		spec.Base, err = r.copyBaseImageToRegistry(ctx, s)
	case s.Artifact.Base != "": // module.json asks for "scratch", so there is no base image
	case compile.NeedsBase(s.Language):
		// The bundle specifies no base image, so use the toolchain image. It contains the interpreter, and
		// the shared libraries that the bundle's native code needs.
		image, err := r.toolchainImage(ctx, s, r.platform)
		if err != nil {
			return err
		}
		r.logf(s.Name, "default base: %s, %s", image.Name, image.Digest)
		spec.Base, artifact.used = image.Stored, []provenance.Resource{provenance.Image(image.Name, image.Digest)}
	default:
		spec.BaseLayer, err = staticbase.Layer()
	}
	return err
}

// copyBaseImageToRegistry copies a bundle's base image into the mesh's registry, and returns the copy's
// reference. The base image is named in module.json, and was resolved to a digest earlier in this build.
func (r *buildRun) copyBaseImageToRegistry(ctx context.Context, s plan.Step) (string, error) {
	stored, err := r.builder.Registry.KeepBase(ctx, r.staged[s.Artifact.Base].upstream, []string{r.platform})
	if err != nil {
		return "", fault.Failed(ReasonUpstream, "check that the base image exists for "+r.platform, "copy base image %s to the registry: %w", s.Base, err)
	}
	return schema.RegistryName + "/" + stored.Repository + "@" + stored.Digest, nil
}

// toolchainImage returns a bundle's toolchain image. If the builder uses a locally installed toolchain,
// it returns Docker Hub's official image of the same version.
func (r *buildRun) toolchainImage(ctx context.Context, s plan.Step, platform string) (image toolchain.Image, err error) {
	language := s.Language
	switch c, contained := r.toolchains[s.Name].Toolchain.(*toolchain.Container); {
	case contained && platform == nativePlatform:
		return c.Pinned(), nil
	case contained:
		if image, err = c.PinFor(ctx, platform); errors.Is(err, registry.ErrNoPlatform) {
			return image, fault.Refused(ReasonPlatform, "use a multi-platform toolchain: "+r.cliCommandToChangeSetting("toolchain-"+language+"=IMAGE"), "%w", err)
		}
	case r.builder.Registry == nil:
		return toolchain.Image{}, fault.Refused(ReasonUpstream, "start the builder with --store-credential",
			"cannot fetch the %s toolchain image: this builder is not connected to the mesh's registry", language)
	default:
		if image, err = toolchain.PinOfficialFor(ctx, r.builder.Registry, language, r.versions[language], platform); err == nil {
			r.recordToolchainImage(image)
		}
	}
	if err != nil {
		return image, classifyUpstreamError(err)
	}
	return image, nil
}

// baseRuntime describes the Node or Python interpreter in a bundle's custom base image.
type baseRuntime struct {
	compile.Runtime        // a field is set only if the base image's value differs from the build toolchain's
	series          string // of the interpreter, even if the toolchain has the same; empty if unknown
	reference       string
	installer       bool // the base image has pip or npm
}

var pythonLibrary = regexp.MustCompile(`/lib(?:64)?/python(3\.\d+)/os\.py$`)

// inspectBaseImageRuntime detects the interpreter version and C library in the base image of a Node or Python
// bundle. They may differ from those of the toolchain that builds the bundle.
func (r *buildRun) inspectBaseImageRuntime(ctx context.Context, s plan.Step) (found baseRuntime, err error) {
	if !s.AsImage || s.Base == "" || !compile.NeedsBase(s.Language) {
		return found, nil
	}
	if c, ok := r.toolchains[s.Name].Toolchain.(*toolchain.Container); ok && c.Image == s.Base {
		found.series = compile.Series(s.Language, r.toolchains[s.Name].version)
		return found, nil
	}
	if found.reference, err = r.copyBaseImageToRegistry(ctx, s); err != nil {
		return found, err
	}
	r.logf(s.Name, "checking the interpreter in base image %s", s.Base)
	installer := map[string]string{compile.Node: "/npm/bin/npm-cli.js", compile.Python: "/pip/__main__.py"}[s.Language]
	debian := false // whether the image is based on Debian, which uses glibc even if musl is installed
	env, err := r.builder.Registry.WalkImage(ctx, found.reference, r.platform, func(name string) {
		found.Musl = found.Musl || strings.HasPrefix(path.Base(name), "ld-musl-")
		found.installer = found.installer || strings.HasSuffix(name, installer)
		debian = debian || name == "/etc/debian_version"
		if m := pythonLibrary.FindStringSubmatch(name); m != nil && s.Language == compile.Python {
			found.Version = m[1]
		}
	})
	if err != nil {
		return found, classifyUpstreamError(err)
	}
	found.Musl = found.Musl && !debian
	for _, variable := range env {
		if version, ok := strings.CutPrefix(variable, strings.ToUpper(s.Language)+"_VERSION="); ok {
			found.Version = cmp.Or(compile.Series(s.Language, version), found.Version)
		}
	}
	found.series = found.Version
	if found.Version == compile.Series(s.Language, r.toolchains[s.Name].version) {
		found.Version = ""
	}
	return found, nil
}

// checkBaseVersion refuses a base image whose interpreter the project does not accept. series is empty if it is unknown.
func (r *buildRun) checkBaseVersion(s plan.Step, series string) error {
	if series == "" {
		return nil
	}
	tag, allows, err := r.moduleWithClonedFiles().LanguageVersion(s.Name, s.Language)
	if err != nil || allows(series) || compile.Series(s.Language, tag) == series {
		return err
	}
	return fault.Failed(ReasonInvalidModule, `set "base" to an image with that version, or correct the project's declaration`,
		"the base image %s has %s %s, but the project declares %s", s.Base, s.Language, series, tag)
}

func (b baseRuntime) differsFromToolchain() bool { return b.Runtime != compile.Runtime{} }
