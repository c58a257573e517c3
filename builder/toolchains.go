package builder

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/internal/langversion"
	"github.com/mesh-control/mesh/internal/recipe"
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
	for name, language := range languages {
		chosen, err := r.chooseToolchain(ctx, name, language, versions[language])
		if err != nil {
			return nil, err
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
// operator has supplied, if the project accepts its version: an air-gapped mesh has no other. ownVersion is that version, if known.
func (r *buildRun) chooseToolchain(ctx context.Context, name, language, ownVersion string) (bundleToolchain, error) {
	tag, allows, err := r.moduleWithClonedFiles().LanguageVersion(name, language)
	if err != nil {
		return bundleToolchain{}, err
	}
	own := bundleToolchain{r.builder.Toolchains[language], ownVersion}
	c, contained := own.Toolchain.(*toolchain.Container)
	isOfficial := contained && strings.HasPrefix(c.Image, langversion.Image(language, ""))
	if !isOfficial || r.module.Artifacts[name].DefaultVersion == "" {
		if own.version == "" {
			if own.version, err = r.ownToolchainVersion(ctx, language); err != nil {
				return own, err
			}
		}
		if allows(own.version) {
			return own, nil
		}
	}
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

const remedyImportToolchain = "if the builder cannot pull that image, supply it with mesh registry import FILE "

// ownToolchainVersion returns the version of the toolchain in the builder's settings.
func (r *buildRun) ownToolchainVersion(ctx context.Context, language string) (string, error) {
	remedy := "check that the builder's toolchain works"
	if c, ok := r.builder.Toolchains[language].(*toolchain.Container); ok {
		remedy = remedyImportToolchain + c.Image
		if err := r.checkImageCycle(ctx, language+" toolchain image", c.Image); err != nil {
			return "", err
		}
	}
	version, err := r.builder.Toolchains[language].Version(ctx)
	var missing *registry.UnpublishedError
	if errors.As(err, &missing) {
		return "", classifyUpstreamError(fmt.Errorf("resolve the %s toolchain image: %w", language, err))
	}
	if err != nil {
		return "", fault.Failed(ReasonNoToolchain, remedy, "get the %s toolchain's version: %w", language, err)
	}
	return version, nil
}
