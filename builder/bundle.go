package builder

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/internal/provenance"
)

// bundle compiles and packs; a container's bundle becomes an image as well.
func (r *run) bundle(ctx context.Context, s plan.Step) (*staged, error) {
	b, err := r.planned().Bundle(s)
	if err != nil {
		return nil, packFailure(err)
	}
	product, err := r.compileBundle(ctx, s, b)
	if err != nil {
		return nil, suggestCGO(s, compileFailure(err))
	}
	made, err := r.pack(ctx, s, product.Entries)
	if err != nil {
		return nil, err
	}
	made.built.Platforms = []string{platform}
	made.built.Language, made.built.Toolchain = s.Language, r.versions[s.Language]
	if product.Image != "" {
		made.used = append(made.used, provenance.Image(product.Image, product.ImageDigest))
	}
	if made.sbom, err = r.sbom(s, b.Source, product, made.built); err != nil {
		return nil, err
	}
	if s.AsImage {
		err = r.bundleImage(ctx, s, product, made)
	}
	return made, err
}

// compileBundle runs the bundle's steps with BuildKit or with the toolchain itself.
func (r *run) compileBundle(ctx context.Context, s plan.Step, b plan.Bundle) (compile.Product, error) {
	scratch, err := r.scratch(s.Name, "compile")
	if err != nil {
		return compile.Product{}, err
	}
	sandboxed, err := r.useSandbox(ctx, s, b.Job)
	if err != nil {
		return compile.Product{}, err
	}
	base, err := r.inspectBase(ctx, s)
	if err != nil {
		return compile.Product{}, err
	}
	if series := cmp.Or(base.Version, compile.Series(s.Language, r.versions[s.Language])); b.Job.NeedsNewer(series) {
		r.warnBundle(s, fmt.Sprintf(`the project asks for %s %s or newer and gets %s; name a "base" that has it`, s.Language, b.Job.MinSeries, series))
	}
	c := toolchain.Compilation{
		Source: b.Source, Package: s.Artifact.Package, Options: b.Options, Scratch: scratch, Limit: r.maxArtifact(),
		Log: func(line string) { r.say(s.Name, "%s", line) },
	}
	if sandboxed && base.differs() && base.installer {
		return r.compileSandboxed(ctx, s, c, toolchain.Image{Name: s.Base, Digest: r.staged[s.Artifact.Base].built.Upstream.Digest, Stored: base.reference})
	}
	c.Options.Runtime = base.Runtime
	if base.differs() && s.Language == compile.Node {
		r.warnBundle(s, "the base has another Node version or C library than the toolchain, so native add-ons may not load")
	}
	if !sandboxed {
		r.warnBundle(s, b.Job.Warnings...)
		return r.builder.Toolchains[s.Language].Compile(ctx, c)
	}
	image, err := r.toolchainImage(ctx, s.Language)
	if err != nil {
		return compile.Product{}, err
	}
	return r.compileSandboxed(ctx, s, c, image)
}

// useSandbox decides whether BuildKit runs a job. Plain Go never uses it, because Mesh's own
// components must build before BuildKit runs.
func (r *run) useSandbox(ctx context.Context, s plan.Step, j *compile.Job) (bool, error) {
	need := j.NeedsSandbox
	if need == nil {
		_, contained := r.builder.Toolchains[s.Language].(*toolchain.Container)
		return contained && (s.Language != compile.Go || s.Artifact.CGO) && r.stepNetwork(ctx), nil
	}
	if r.builder.BuildKit == "" {
		return false, fault.Failed(need.Reason, need.Remedy+"; or start the builder with --buildkit", "%w; this needs BuildKit", need.Err)
	}
	if !r.stepNetwork(ctx) {
		return false, fault.Failed(ReasonNetworkOff, need.Remedy+"; or turn on network access for builds: "+r.settingCommand("network=on"),
			"%w, and network access for builds is off", need.Err)
	}
	return true, nil
}

func (r *run) compileSandboxed(ctx context.Context, s plan.Step, c toolchain.Compilation, image toolchain.Image) (compile.Product, error) {
	j, err := toolchain.PlanSandboxed(r.builder.Toolchains[s.Language], s.Language, c)
	if err != nil {
		return compile.Product{}, err
	}
	r.warnBundle(s, j.Warnings...)
	if len(j.Steps) == 0 {
		return j.Finish(c.Source)
	}
	r.say(s.Name, "compiled in %s, %s", image.Name, image.Digest)
	s.Artifact.Network = "" // the job turns the network off per step, and still downloads locked packages
	sandbox := toolchain.Sandbox(func(ctx context.Context, dockerfile []byte, files []archive.Entry, dir string) error {
		_, err := r.buildFiles(ctx, s, dockerfile, files, dir)
		var failure *fault.Error
		if errors.As(err, &failure) && failure.Reason == ReasonImage {
			failure.Reason = ReasonCompile
		}
		return err
	})
	product, err := sandbox.Run(ctx, j, s.Language, image.Stored, c)
	product.Image, product.ImageDigest = image.Name, image.Digest
	return product, err
}

func (r *run) warnBundle(s plan.Step, warnings ...string) {
	for _, warning := range warnings {
		r.say(s.Name, "warning: %s", warning)
	}
}

// withoutCGO matches the compiler's errors about a dependency whose cgo files were left out.
var withoutCGO = regexp.MustCompile(`build constraints exclude all Go files|undefined: `)

func suggestCGO(s plan.Step, err error) error {
	var failure *fault.Error
	if s.Language == compile.Go && !s.Artifact.CGO && errors.As(err, &failure) && withoutCGO.MatchString(err.Error()) {
		failure.Remedy += `; if the code or a dependency uses cgo, set "cgo": true on the bundle`
	}
	return err
}

// compileFailure gives the reason of what a toolchain says, or of what packing its source says.
func compileFailure(err error) error {
	var known *fault.Error
	if errors.As(err, &known) {
		return err
	}
	if packed := packFailure(err); packed != err { //nolint:errorlint // whether it was given a reason
		return packed
	}
	return fault.Failed(ReasonCompile, "the log has what the compiler said", "compile: %w", err)
}

// languages decides the language of every bundle of the module. It is part of reading,
// because the recipe takes in the versions of the toolchains that are used, and no others.
func (r *run) languages() (map[string]string, error) {
	found, err := r.planned().Languages()
	for _, language := range found {
		if r.builder.Toolchains[language] == nil {
			return nil, fault.Failed(ReasonNoToolchain, "start a builder that has it", "this builder has no toolchain for %s", language)
		}
	}
	return found, err
}

// planned is the module with the commit's files.
func (r *run) planned() plan.Module {
	return plan.Module{Module: r.module, Files: r.clone, Path: r.path}
}

// makePlan decides what every artifact is made from; nothing is made yet.
func (r *run) makePlan(context.Context) (err error) {
	r.plan, err = r.planned().Steps()
	for _, s := range r.plan {
		r.say(s.Name, "%s: %s", s.Artifact.Kind, s)
	}
	return err
}
