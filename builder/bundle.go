package builder

import (
	"context"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/internal/build/provenance"
)

// buildBundle compiles and packs a bundle for r.platform. If a container uses the bundle, it also creates an image.
func (r *buildRun) buildBundle(ctx context.Context, s plan.Step) (*stagedArtifact, error) {
	_, s.Arch, _ = strings.Cut(r.platform, "/")
	b, err := r.moduleWithClonedFiles().Bundle(s)
	if err != nil {
		return nil, classifyPackError(err)
	}
	r.logBundleWarnings(s, b.Warnings...)
	product, err := r.compileSiteOrProgram(ctx, s, b)
	if err != nil {
		return nil, addCGOHintToError(s, classifyCompileError(err))
	}
	if err := r.searchedValues().checkBundle(product.Entries); err != nil {
		return nil, err
	}
	artifact, err := newLayeredBundle(r, s).writeTars(ctx, product)
	if err != nil {
		return nil, err
	}
	artifact.built.Platforms = []string{r.platform}
	if s.Language != compile.Static {
		artifact.built.Language, artifact.built.Toolchain = s.Language, r.toolchains[s.Name].version
	}
	if product.Image != "" {
		artifact.used = append(artifact.used, provenance.Image(product.Image, product.ImageDigest))
	}
	if artifact.sbom, err = r.generateSBOM(s, b.Source, product, artifact.built); err != nil {
		return nil, err
	}
	if s.AsImage {
		err = r.createBundleImage(ctx, s, product, artifact)
	}
	return artifact, err
}

// compileSiteOrProgram builds a site only once, so that its files are the same on every platform.
func (r *buildRun) compileSiteOrProgram(ctx context.Context, s plan.Step, b plan.Bundle) (compile.Product, error) {
	switch {
	case s.Language == compile.Static:
		return b.Job.Finish(b.Source)
	case r.site != nil:
		return *r.site, nil
	}
	product, err := r.compileBundle(ctx, s, b)
	if err == nil && s.IsSite() {
		r.site = &product
	}
	return product, err
}

// compileBundle compiles a bundle's source code. It uses BuildKit if shouldCompileInBuildKit selects it, and
// otherwise the toolchain configured for the language.
func (r *buildRun) compileBundle(ctx context.Context, s plan.Step, b plan.Bundle) (compile.Product, error) {
	scratch, err := r.createScratchDir(s.Name, "compile")
	if err != nil {
		return compile.Product{}, err
	}
	sandboxed, err := r.shouldCompileInBuildKit(ctx, s, b.Job)
	if err != nil {
		return compile.Product{}, err
	}
	base, err := r.inspectBaseImageRuntime(ctx, s)
	if err != nil {
		return compile.Product{}, err
	}
	if err := r.checkBaseVersion(s, base.series); err != nil {
		return compile.Product{}, err
	}
	c := toolchain.Compilation{
		Source: b.Source, Package: s.Artifact.Package, Options: b.Options, Scratch: scratch, Limit: r.maxArtifactSize(),
		Log: func(line string) { r.logf(s.Name, "%s", line) },
	}
	if sandboxed && base.differsFromToolchain() && base.installer {
		return r.compileInBuildKit(ctx, s, c, toolchain.Image{Name: s.Base, Digest: r.staged[s.Artifact.Base].built.Upstream.Digest, Stored: base.reference})
	}
	c.Options.Runtime = base.Runtime
	if base.differsFromToolchain() && s.Language == compile.Node {
		r.logBundleWarnings(s, "the base image's Node version or C library differs from the toolchain's, so native add-ons may not load")
	}
	if !sandboxed {
		r.logBundleWarnings(s, b.Job.Warnings...)
		return r.toolchains[s.Name].Compile(ctx, c)
	}
	image, err := r.toolchainImage(ctx, s, r.toolchainPlatform(s))
	if err != nil {
		return compile.Product{}, err
	}
	return r.compileInBuildKit(ctx, s, c, image)
}

// shouldCompileInBuildKit reports whether to run a bundle's compile steps in BuildKit. Pure Go projects
// normally compile without BuildKit. This lets Mesh build its own Go components before BuildKit is running.
func (r *buildRun) shouldCompileInBuildKit(ctx context.Context, s plan.Step, j *compile.Job) (bool, error) {
	if r.toolchainPlatform(s) != nativePlatform && (len(j.Steps) > 0 || j.NeedsSandbox != nil) {
		if r.builder.BuildKit == "" || !r.canGiveStepsNetworkAccess(ctx) {
			return false, r.declineJob("emulating a bundle's toolchain needs BuildKit with its network on")
		}
		return true, nil
	}
	need := j.NeedsSandbox
	if need == nil {
		_, contained := r.toolchains[s.Name].Toolchain.(*toolchain.Container)
		return contained && (s.Language != compile.Go || s.Artifact.CGO) && r.canGiveStepsNetworkAccess(ctx), nil
	}
	if r.builder.BuildKit == "" {
		return false, fault.Failed(need.Reason, need.Remedy+"; or start the builder with --buildkit", "%w; this needs BuildKit", need.Err)
	}
	if !r.canGiveStepsNetworkAccess(ctx) {
		return false, fault.Failed(ReasonNetworkOff, need.Remedy+"; or turn on network access for builds: "+r.cliCommandToChangeSetting("network=on"),
			"%w, and network access for builds is off", need.Err)
	}
	return true, nil
}

func (r *buildRun) compileInBuildKit(ctx context.Context, s plan.Step, c toolchain.Compilation, image toolchain.Image) (compile.Product, error) {
	j, err := toolchain.PlanSandboxed(r.toolchains[s.Name].Toolchain, s.Language, c)
	if err != nil {
		return compile.Product{}, err
	}
	r.logBundleWarnings(s, j.Warnings...)
	if len(j.Steps) == 0 {
		return j.Finish(c.Source)
	}
	r.logf(s.Name, "compiled in %s, %s", image.Name, image.Digest)
	s.Artifact.Network = "" // downloading dependencies needs the network; the generated Dockerfile restricts network access per step instead
	var product compile.Product
	if compile.NeedsBase(s.Language) {
		product, err = newLayeredBundle(r, s).runAndReadLayers(ctx, j, image.Stored, c)
	} else {
		product, err = r.runAndExportFiles(ctx, s, j, image.Stored, c)
	}
	if failure, ok := errors.AsType[*fault.Error](err); ok && failure.Reason == ReasonImage {
		failure.Reason = ReasonCompile
	}
	product.Image, product.ImageDigest = image.Name, image.Digest
	return product, err
}

// runAndExportFiles runs the job of a compiled language, whose product is a small part of what its steps write.
func (r *buildRun) runAndExportFiles(ctx context.Context, s plan.Step, j *compile.Job, image string, c toolchain.Compilation) (compile.Product, error) {
	sandbox := toolchain.Sandbox(func(ctx context.Context, dockerfile []byte, files []archive.Entry, dir string) error {
		_, err := r.buildDockerfileIntoDir(ctx, s, dockerfile, files, dir)
		return err
	})
	return sandbox.Run(ctx, j, s.Language, image, c)
}

func (r *buildRun) logBundleWarnings(s plan.Step, warnings ...string) {
	for _, warning := range warnings {
		r.logf(s.Name, "warning: %s", warning)
	}
}

// withoutCGO matches the compiler errors that can result from building a cgo dependency with cgo disabled: a name
// is undefined in a dependency's source, or in an imported package. The project's own cgo files are checked earlier.
var withoutCGO = regexp.MustCompile(`build constraints exclude all Go files|(@v\d|vendor/)\S*: undefined: |undefined: \w+\.[A-Z]`)

func addCGOHintToError(s plan.Step, err error) error {
	var failure *fault.Error
	if s.Language == compile.Go && !s.Artifact.CGO && errors.As(err, &failure) && withoutCGO.MatchString(err.Error()) {
		failure.Remedy += `; if the code or a dependency uses cgo, set "cgo": true on the bundle`
	}
	return err
}

// classifyCompileError adds a reason code and a remedy to a compilation error that has none.
func classifyCompileError(err error) error {
	if _, ok := errors.AsType[*fault.Error](err); ok {
		return err
	}
	if packed := classifyPackError(err); packed != err { //nolint:errorlint // tests whether classifyPackError wrapped it
		return packed
	}
	return fault.Failed(ReasonCompile, "see the compiler's output in the build log", "compile: %w", err)
}

// bundleLanguages returns the language of each bundle that needs a toolchain, by artifact name. The languages determine
// which toolchain versions go into the recipe hash, so call it before computing that hash.
func (r *buildRun) bundleLanguages() (map[string]string, error) {
	found, err := r.moduleWithClonedFiles().Languages()
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(found, func(_, language string) bool { return language == compile.Static })
	for _, language := range found {
		if r.builder.Toolchains[language] == nil {
			return nil, fault.Failed(ReasonNoToolchain, "start a builder with this toolchain", "this builder has no toolchain for %s", language)
		}
	}
	return found, nil
}

// moduleWithClonedFiles returns the module together with the files of the cloned commit.
func (r *buildRun) moduleWithClonedFiles() plan.Module {
	return plan.Module{Module: r.module, Files: r.clone, Path: r.path}
}

// planArtifacts determines and logs the inputs of each artifact. Mistakes in module.json are reported only now, so
// that a module that is already built stays unchanged.
func (r *buildRun) planArtifacts(context.Context) (err error) {
	for _, warning := range slices.Concat(r.mistakes.Warnings, r.mistakes.UnknownArgs) {
		r.logf("", "warning: %s", warning)
	}
	if len(r.mistakes.Errors) > 0 {
		return fault.Failed(ReasonInvalidModule, remedyCheck, "%w", r.mistakes.Errors)
	}
	r.plan, err = r.moduleWithClonedFiles().Steps()
	for _, s := range r.plan {
		r.logf(s.Name, "%s: %s", s.Artifact.Kind, s)
	}
	return err
}
