package builder

import (
	"context"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/builder/internal/buildkit"
	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/internal/build/provenance"
	"github.com/mesh-control/mesh/internal/build/recipe"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// buildImage builds a Dockerfile and stages the result as an OCI layout.
func (r *buildRun) buildImage(ctx context.Context, s plan.Step) (*stagedArtifact, error) {
	if len(s.Artifact.Platforms) == 0 {
		var err error
		if s.Artifact.Platforms, _, err = r.selectPlatforms(s); err != nil {
			return nil, err
		}
	}
	source, err := r.moduleWithClonedFiles().Image(s)
	if err != nil {
		return nil, classifyPackError(err)
	}
	layout, err := r.createScratchDir(s.Name, "image")
	if err != nil {
		return nil, err
	}
	out := buildkit.Output{
		Layout: layout, LayerIndex: filepath.Join(r.builder.Work, Caches, "layers-"+recipe.ImageFormat), MaxSize: r.maxArtifactSize(),
		Published: func(ctx context.Context, digest string) bool { return r.canSkipLayerExport(ctx, s, digest) },
		OpenPublished: func(ctx context.Context, digest string) (io.ReadCloser, error) {
			blob, _, err := r.builder.Registry.Blob(ctx, registry.ImageRepository(r.module.Name, s.Name), digest)
			return blob, err
		},
	}
	if values := r.searchedValues(); len(values) > 0 {
		out.CheckLayer, out.CheckConfig = values.checkLayer, values.checkImageConfig
	}
	spec := buildkit.Spec{
		Dockerfile: source.Dockerfile, Context: source.Context, Args: s.Artifact.Args, Target: s.Artifact.Target, Platforms: s.Artifact.Platforms,
	}
	r.warnOfUndeclaredVariables(s, source.Dockerfile)
	r.warnOfMissingArgs(s, source)
	var image buildkit.Image
	bases, err := r.runBuildKit(ctx, s, spec, func(build *buildkit.Build, daemon *buildkit.Daemon) (err error) {
		// A build that uses the network may not be reproducible anyway, so it keeps its file times. A
		// reproducibility check (Verify) always takes them from the history, so that its two builds can match.
		if !build.UsesNetwork() || r.job.Verify {
			out.ChangedAt = r.imageChangedAt(s, source)
		}
		image, err = build.Image(ctx, daemon, out)
		return err
	})
	if err != nil {
		return nil, err
	}
	artifact := &stagedArtifact{layout: layout, used: bases.listImagesForProvenance(), built: schema.Built{
		Kind: schema.KindImage, Digest: image.Digest, Size: image.Size, MediaType: image.MediaType, Platforms: image.Platforms,
		Bases: bases.digests, Toolchain: recipe.ImageFormat,
	}}
	for _, digest := range image.BaseLayers {
		artifact.baseLayers = append(artifact.baseLayers, bases.layers[digest])
	}
	return artifact, nil
}

// imageChangedAt returns an implementation of [buildkit.Output.ChangedAt].
func (r *buildRun) imageChangedAt(s plan.Step, source *plan.Image) func(patterns []string) (time.Time, error) {
	shared := slices.Clone(source.SharedInputs)
	if len(s.Artifact.Args) > 0 || s.Artifact.Target != "" {
		shared = append(shared, path.Join(r.path, moduleFile))
	}
	for _, value := range s.Artifact.Args {
		if strings.Contains(value, r.clone.Commit) { // from ${module.commit}
			shared = append(shared, ".")
		}
	}
	stepsChangedAt := sync.OnceValues(func() (time.Time, error) {
		return r.clone.PartChangedAt(source.DockerfilePath, plan.WithoutFinalSettings)
	})
	return func(patterns []string) (time.Time, error) {
		latest, err := stepsChangedAt()
		if err != nil {
			return latest, err
		}
		paths := slices.Clone(shared)
		for _, pattern := range patterns {
			paths = append(paths, path.Join(s.Context, path.Join("/", pattern)))
		}
		for _, name := range paths {
			changed, err := r.clone.ChangedAt(name)
			if err != nil {
				return latest, err
			}
			if changed.After(latest) {
				latest = changed
			}
		}
		return latest, nil
	}
}

// canSkipLayerExport reports whether the registry already has a layer, so that BuildKit need not export it.
// It returns false for a build that verifies reproducibility, which needs every layer on disk for comparison.
func (r *buildRun) canSkipLayerExport(ctx context.Context, s plan.Step, digest string) bool {
	if r.builder.Registry == nil || r.job.Verify {
		return false
	}
	found, err := r.builder.Registry.HasBlob(ctx, registry.ImageRepository(r.module.Name, s.Name), digest)
	return found && err == nil
}

// buildDockerfileIntoDir builds a generated Dockerfile and writes its last stage's files to dir. It returns
// the images that the build used.
func (r *buildRun) buildDockerfileIntoDir(
	ctx context.Context, s plan.Step, dockerfile []byte, files []archive.Entry, dir string,
) ([]provenance.Resource, error) {
	spec := buildkit.Spec{Dockerfile: dockerfile, Context: files, Platforms: []string{r.toolchainPlatform(s)}}
	bases, err := r.runBuildKit(ctx, s, spec, func(build *buildkit.Build, daemon *buildkit.Daemon) error {
		return build.Files(ctx, daemon, dir)
	})
	if err != nil {
		return nil, err
	}
	return bases.listImagesForProvenance(), nil
}

// runBuildKit prepares a Dockerfile build with the configured limits, secrets and network access, and
// connects to BuildKit. The export callback must then run the build and collect its output. runBuildKit
// returns the base images that the build used.
func (r *buildRun) runBuildKit(
	ctx context.Context, s plan.Step, spec buildkit.Spec, export func(*buildkit.Build, *buildkit.Daemon) error,
) (*baseImages, error) {
	if r.builder.BuildKit == "" {
		return nil, fault.Failed(ReasonNoEngine, "start the builder with --buildkit and the address of a buildkitd; a trial without a container engine builds no images", "this builder has no BuildKit daemon")
	}
	if err := r.checkShouldEmulate(spec.Platforms); err != nil {
		return nil, err
	}
	if err := r.configureBuildKitSpec(s, &spec); err != nil {
		return nil, err
	}
	defer os.RemoveAll(spec.Dir)
	bases := newBaseImages(r, s.Name)
	spec.Resolve = bases.resolveBaseImage
	build, err := buildkit.Prepare(ctx, spec)
	if err != nil {
		return nil, r.classifyImageError(s, ReasonDockerfile, err)
	}
	daemon, err := buildkit.Connect(ctx, r.builder.BuildKit)
	if err != nil {
		return nil, r.classifyImageError(s, ReasonImage, err)
	}
	defer daemon.Close()
	r.engine = "BuildKit " + daemon.Version
	r.networked[s.Name] = r.networked[s.Name] || build.UsesNetwork()
	switch err := export(build, daemon); {
	case r.lacksEmulator(spec.Platforms, err):
		return nil, r.declineJob("it has no emulator")
	case err != nil:
		return nil, r.classifyImageError(s, ReasonImage, err)
	}
	return bases, nil
}

func (r *buildRun) configureBuildKitSpec(s plan.Step, spec *buildkit.Spec) (err error) {
	spec.Scope, spec.NoCache = r.job.Repository, r.job.NoCache || r.job.Verify
	if r.job.Environment != "" {
		spec.Scope += " " + r.job.Environment
	}
	spec.Scope += r.privateVariablesScope()
	spec.Memory, spec.CPUs = r.memory, r.builder.Limits.CPUs
	spec.Log = func(line string) { r.logf(s.Name, "%s", line) }
	if spec.Secrets, err = r.artifactSecrets(s); err != nil {
		return err
	}
	if r.builder.Network.Enabled && s.Artifact.Network != schema.NetworkNone {
		if spec.Network, err = r.builder.Network.toBuildKitNetwork(); err != nil {
			return err
		}
	}
	spec.Dir, err = r.createScratchDir(s.Name, "buildkit")
	return err
}
