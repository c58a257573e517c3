package builder

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/internal/buildkit"
	"github.com/mesh-control/mesh/builder/internal/layers"
	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

func (b *Builder) bundleCachesDir() string { return filepath.Join(b.Work, Caches, "bundles") }

// layeredBundle installs and packs one bundle's dependencies apart from its source, so that the next build can reuse them.
type layeredBundle struct {
	build bundleBuild
	step  plan.Step
	cache layers.Cache
	log   *slog.Logger

	dir       string // for the tars
	platform  string // of the toolchain
	limit     int64  // on the size of both layers
	isArchive bool   // the bundle is needed as one tar
	noCache   bool
}

// bundleBuild is the part of a build that a layeredBundle uses.
type bundleBuild interface {
	runBuildKit(ctx context.Context, s plan.Step, spec buildkit.Spec, export func(*buildkit.Build, *buildkit.Daemon) error) (*baseImages, error)
	canSkipLayerExport(ctx context.Context, s plan.Step, digest string) bool
	writeArtifactTar(ctx context.Context, s plan.Step, entries []archive.Entry) (*stagedArtifact, error)
	logf(artifact, format string, args ...any)
}

func newLayeredBundle(r *buildRun, s plan.Step) layeredBundle {
	key := strings.Join([]string{r.job.Repository, r.module.Name, s.Name, r.platform}, "\n")
	isUnpacked := slices.ContainsFunc(r.module.Resources, func(user schema.Resource) bool { return user.Artifact == s.Name && !user.RunsImage() })
	return layeredBundle{
		build: r, step: s, log: r.builder.logger().With("build", r.job.ID),
		cache: layers.Cache(filepath.Join(r.builder.bundleCachesDir(), strings.TrimPrefix(schema.Digest([]byte(key)), "sha256:"))),
		dir:   r.dir, platform: r.toolchainPlatform(s), limit: r.maxArtifactSize(), isArchive: isUnpacked || !s.AsImage, noCache: r.job.NoCache,
	}
}

// runAndReadLayers runs the job of a Node or Python bundle. Nothing declares which files a package's script reads, so an
// installation that fails without the source is repeated with it.
func (l layeredBundle) runAndReadLayers(ctx context.Context, j *compile.Job, image string, c toolchain.Compilation) (compile.Product, error) {
	files, mayNeedSource, err := l.buildLayers(ctx, j, image, c)
	if mayNeedSource {
		l.build.logf(l.step.Name, "warning: the installation failed without the project's source, so it runs again with it")
		j.Install = compile.Install{}
		files, _, err = l.buildLayers(ctx, j, image, c)
	}
	if err != nil {
		return compile.Product{}, err
	}
	if err := l.cache.Retain(files); err != nil {
		l.log.Warn("failed to cache a bundle's layers", "error", err)
	}
	collected, err := layers.Flatten(files, j.Collect)
	if err != nil {
		return compile.Product{}, err
	}
	return j.FinishStage(collected)
}

// buildLayers returns the layers that a job's steps write. mayNeedSource reports that a step of [compile.Job.Install] has failed.
func (l layeredBundle) buildLayers(
	ctx context.Context, j *compile.Job, image string, c toolchain.Compilation,
) (files []string, mayNeedSource bool, err error) {
	spec := buildkit.Spec{Platforms: []string{l.platform}}
	if spec.Dockerfile, err = j.Dockerfile(l.step.Language, image, c.Options.Secrets); err != nil {
		return nil, false, err
	}
	spec.Target, spec.Context = j.LastStage()
	_, err = l.build.runBuildKit(ctx, l.step, spec, func(build *buildkit.Build, daemon *buildkit.Daemon) (err error) {
		files, err = build.Layers(ctx, daemon, c.Scratch, string(l.cache))
		if step, ok := errors.AsType[*buildkit.StepError](err); ok && step.ExitCode != 0 && !step.Killed() && !step.DiskFull() {
			mayNeedSource = len(j.Install.Inputs) > 0 && compile.PrecedesSource(spec.Dockerfile, step.Line)
		}
		return err
	})
	return files, mayNeedSource, err
}

// writeTars packs a bundle. Its dependencies get a layer of their own, unless the bundle is needed as one archive.
func (l layeredBundle) writeTars(ctx context.Context, product compile.Product) (*stagedArtifact, error) {
	var own, links []archive.Entry
	dependencies := make([]archive.Entry, 0, len(product.Entries))
	for _, e := range product.Entries {
		if e.Kind == archive.Link {
			links = append(links, e)
		}
		if product.IsDependency != nil && product.IsDependency(e.Name) {
			dependencies = append(dependencies, e)
		} else {
			own = append(own, e)
		}
	}
	if l.isArchive || len(dependencies) == 0 {
		return l.build.writeArtifactTar(ctx, l.step, product.Entries)
	}
	if err := archive.Check(links); err != nil { // a link can lead through both layers
		return nil, classifyPackError(err)
	}
	artifact, err := l.build.writeArtifactTar(ctx, l.step, own)
	if err != nil {
		return nil, err
	}
	artifact.packages, err = l.writeDependencyLayer(ctx, dependencies, l.limit-artifact.built.Size)
	return artifact, err
}

// writeDependencyLayer packs the entries, unless the registry has them from the last build.
func (l layeredBundle) writeDependencyLayer(ctx context.Context, entries []archive.Entry, limit int64) (registry.TarFile, error) {
	fingerprint, err := layers.Fingerprint(entries)
	if err != nil {
		return registry.TarFile{}, err
	}
	last := l.cache.LastPacked()
	if last.Fingerprint == fingerprint && last.Size <= limit && !l.noCache && l.build.canSkipLayerExport(ctx, l.step, last.Digest) {
		l.build.logf(l.step.Name, "dependencies: %s, unchanged", last.Digest)
		return registry.TarFile{Digest: last.Digest, Size: last.Size}, nil
	}
	packed, err := writeTar(ctx, l.step, filepath.Join(l.dir, l.step.Name+".dependencies"), entries, limit)
	if err != nil {
		return registry.TarFile{}, err
	}
	layer := registry.TarFile{Path: packed.blob, Digest: packed.built.Digest, Size: packed.built.Size}
	l.build.logf(l.step.Name, "dependencies: %s, %d bytes", layer.Digest, layer.Size)
	if err := l.cache.SetPacked(layers.Packed{Fingerprint: fingerprint, Digest: layer.Digest, Size: layer.Size}); err != nil {
		l.log.Warn("failed to cache the digest of a bundle's dependencies", "error", err)
	}
	return layer, nil
}
