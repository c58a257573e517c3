package builder

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/internal/build/recipe"
	"github.com/mesh-control/mesh/internal/install/packaged"
	"github.com/mesh-control/mesh/internal/install/releasefile"
	"github.com/mesh-control/mesh/internal/project/langversion"
	"github.com/mesh-control/mesh/registry"
)

// bundleToolchain is the toolchain that compiles one bundle.
type bundleToolchain struct {
	toolchain.Toolchain
	version string // for the manifest and the recipe
}

// toolchainVersions chooses each bundle's toolchain, and returns their versions by [recipe.ToolchainKey].
func (r *buildRun) toolchainVersions(ctx context.Context) (map[string]string, error) {
	languages, err := r.bundleLanguages()
	if err != nil {
		return nil, err
	}
	versions := map[string]string{}
	r.toolchains = map[string]bundleToolchain{}
	own := map[string]bundleToolchain{} // by language
	for name, language := range languages {
		chosen, err := r.chooseToolchain(ctx, name, language, own[language])
		if err != nil {
			return nil, err
		}
		if recipe.ToolchainKey(language, chosen.version) == language {
			own[language] = chosen
		}
		r.toolchains[name], versions[recipe.ToolchainKey(language, chosen.version)] = chosen, chosen.version
		if c, ok := chosen.Toolchain.(*toolchain.Container); ok {
			r.recordToolchainImage(c.Pinned())
		}
	}
	if r.servesStaticSite() {
		r.staticServer, err = r.findStaticServer(ctx)
		versions[recipe.StaticServer] = r.staticServer.Digest
	}
	return versions, err
}

// chooseToolchain returns the official image of the version that a bundle's project declares. It prefers a toolchain that the
// operator has supplied, if the project accepts its version: an air-gapped mesh has no other. own is that toolchain, if known.
func (r *buildRun) chooseToolchain(ctx context.Context, name, language string, own bundleToolchain) (bundleToolchain, error) {
	tag, allows, err := r.moduleWithClonedFiles().LanguageVersion(name, language)
	if err != nil {
		return bundleToolchain{}, err
	}
	a := r.module.Artifacts[name]
	// Earlier builds of such a bundle ran on the builder's interpreter, so following the project could change its major version.
	staysOnOwn := a.DefaultVersion == "" && compile.NeedsBase(language)
	if !isOfficialImage(r.builder.Toolchains[language], language) || a.DefaultVersion == "" {
		if own.version == "" {
			if own, err = r.ownToolchain(ctx, language); err != nil {
				return own, err
			}
		}
		if allows(own.version) || (staysOnOwn && a.Base != "") { // checkBaseVersion checks the base, on which the bundle runs
			return own, nil
		}
		if staysOnOwn {
			return own, fault.Failed(ReasonNoToolchain, fmt.Sprintf(`to use it, add "default-version": %q to the bundle in module.json`, tag),
				"bundle %s would be built with the builder's %s, but its project declares %s %s", name, own.version, language, tag)
		}
		r.logf(name, "the project does not accept the builder's toolchain-%s (%s): using version %s", language, own.version, tag)
	}
	c, contained := r.builder.Toolchains[language].(*toolchain.Container)
	if !contained {
		return own, fault.Failed(ReasonNoToolchain, "install that version, or start the builder with --toolchain container",
			"bundle %s needs a release of %s %s that this builder lacks: it has %s", name, language, tag, own.version)
	}
	image := langversion.Image(language, tag)
	if c, err = c.WithImage(ctx, image); err != nil {
		return own, fault.Failed(ReasonNoToolchain, remedyImportToolchain+image, "bundle %s needs %s %s: %w", name, language, tag, err)
	}
	return bundleToolchain{c, recipe.ProjectToolchain(image)}, nil
}

// isOfficialImage reports whether a toolchain is some version of the language's official image.
func isOfficialImage(t toolchain.Toolchain, language string) bool {
	c, contained := t.(*toolchain.Container)
	return contained && strings.HasPrefix(c.Image, langversion.Image(language, ""))
}

const remedyImportToolchain = "if the builder cannot pull that image, supply it with mesh registry import FILE "

// ownToolchain returns the toolchain in the builder's settings, or one that gives the same result.
func (r *buildRun) ownToolchain(ctx context.Context, language string) (bundleToolchain, error) {
	programs := packagedPrograms{
		registry: r.builder.Registry, job: r.job, module: r.module.Name, tree: r.result.Tree, dir: filepath.Join(r.dir, "."+packaged.Dir),
	}
	own, err := programs.replace(ctx, r.builder.Toolchains[language])
	if err != nil {
		r.logf("", "warning: compiling, because the release's programs cannot be read: %v", err)
	}
	remedy := "check that the builder's toolchain works"
	c, contained := own.(*toolchain.Container)
	if contained {
		remedy = remedyImportToolchain + c.Image
		if err := r.checkImageCycle(ctx, language+" toolchain image", c.Image); err != nil {
			return bundleToolchain{}, err
		}
	}
	version, err := own.Version(ctx)
	if contained && language == compile.Go && errors.Is(err, releasefile.ErrNoURL) {
		return publicGo(ctx, c)
	}
	if _, ok := errors.AsType[*registry.UnpublishedError](err); ok {
		return bundleToolchain{}, classifyUpstreamError(fmt.Errorf("resolve the %s toolchain image: %w", language, err))
	}
	if err != nil {
		return bundleToolchain{}, fault.Failed(ReasonNoToolchain, remedy, "get the %s toolchain's version: %w", language, err)
	}
	return bundleToolchain{own, version}, nil
}

// publicGo replaces a Go that the installation has omitted. It has the release's exact version, because a newer one would make Mesh's
// own modules behind.
func publicGo(ctx context.Context, omitted *toolchain.Container) (bundleToolchain, error) {
	public, err := omitted.WithImage(ctx, langversion.Image(compile.Go, strings.TrimPrefix(runtime.Version(), "go")))
	if err != nil {
		return bundleToolchain{}, fault.Failed(ReasonNoToolchain, "to install Go, "+releasefile.Remedy,
			"this mesh was installed without Go, and cannot pull the public image: %w", err)
	}
	return bundleToolchain{public, runtime.Version()}, nil
}
