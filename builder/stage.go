package builder

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"path/filepath"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/internal/build/provenance"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// stagedArtifact is an artifact that has been built but not yet published.
type stagedArtifact struct {
	built      schema.Built
	blob       string                // path of an archive's or bundle's tar file
	layout     string                // OCI layout directory of an image, or of a bundle's image
	baseLayers []registry.StoredBlob // base image layers that are in the registry and not in the OCI layout
	upstream   string                // digest reference of the upstream image to mirror
	used       []provenance.Resource // base and toolchain images, for the provenance statement
	sbom       []byte                // set only for bundles
	entrypoint []string              // of a bundle's image
	disk       *checkedDisk          // set once a profile or VM has used the artifact
	packages   registry.TarFile      // the layer of a bundle's dependencies, if they are not in blob
	variants   []*stagedArtifact     // a bundle's builds in the order of built.Platforms, if it has several; each has its own blob and sbom
}

// parts returns the artifact's builds in the order of [schema.Built.Files].
func (s *stagedArtifact) parts() []*stagedArtifact {
	if len(s.variants) > 0 {
		return s.variants
	}
	return []*stagedArtifact{s}
}

// buildArtifacts builds the planned artifacts sequentially.
func (r *buildRun) buildArtifacts(ctx context.Context) error {
	r.staged = map[string]*stagedArtifact{}
	for _, s := range r.plan {
		err := r.runPhase(ctx, schema.PhaseBuild, s.Name, func(ctx context.Context) error {
			artifact, err := r.buildArtifact(ctx, s)
			if err != nil {
				return fmt.Errorf("artifact %s: %w", s.Name, err)
			}
			r.staged[s.Name] = artifact
			r.logf(s.Name, "built %s, %d bytes", artifact.built.Digest, artifact.built.Size)
			if r.job.Verify {
				return r.checkReproducible(ctx, s, artifact)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	if err := r.buildVMs(ctx); err != nil {
		return err
	}
	return r.pinProfiles(ctx)
}

func (r *buildRun) buildArtifact(ctx context.Context, s plan.Step) (*stagedArtifact, error) {
	switch s.Artifact.Kind {
	case schema.KindUpstream:
		return r.resolveUpstream(ctx, s)
	case schema.KindArchive:
		entries, err := r.moduleWithClonedFiles().Entries(s.Path)
		if err != nil {
			return nil, classifyPackError(err)
		}
		return r.writeArtifactTar(ctx, s, entries)
	case schema.KindBundle:
		return r.buildBundleForTargets(ctx, s)
	}
	return r.buildImage(ctx, s)
}

func (r *buildRun) maxArtifactSize() int64 {
	if r.builder.MaxArtifact > 0 {
		return r.builder.MaxArtifact
	}
	return DefaultMaxArtifact
}

// createScratchDir creates a subdirectory of the build directory for one artifact and purpose.
func (r *buildRun) createScratchDir(artifact, purpose string) (string, error) {
	dir := filepath.Join(r.dir, artifact+"."+purpose)
	return dir, os.MkdirAll(dir, 0o700)
}

// writeArtifactTar packs entries into a tar file in the build directory.
func (r *buildRun) writeArtifactTar(ctx context.Context, s plan.Step, entries []archive.Entry) (*stagedArtifact, error) {
	return writeTar(ctx, s, filepath.Join(r.dir, s.Name+".tar"), entries, r.maxArtifactSize())
}

func writeTar(ctx context.Context, s plan.Step, name string, entries []archive.Entry, limit int64) (*stagedArtifact, error) {
	f, err := os.Create(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	w := &digestWriter{ctx: ctx, w: f, hash: sha256.New(), remaining: limit}
	pack := archive.Pack
	if compile.NeedsBase(s.Language) && !s.IsSite() { // an interpreted program, which may serve its own files
		pack = archive.PackDated
	}
	if err := pack(w, entries); err != nil {
		return nil, classifyPackError(err)
	}
	if err := f.Close(); err != nil {
		return nil, err
	}
	return &stagedArtifact{blob: name, built: schema.Built{
		Kind: s.Artifact.Kind, Digest: w.digest(), Size: w.size, MediaType: schema.MediaTypeTar,
	}}, nil
}

func classifyPackError(err error) error {
	var refused *archive.Refused
	switch {
	case errors.As(err, &refused):
		return fault.Failed(ReasonArchive, plan.RemedyArchive, "%w", err)
	case errors.Is(err, errTooLarge):
		return fault.Failed(ReasonTooLarge, "raise the builder's limit or make the artifact smaller", "%w", err)
	}
	return err
}

var errTooLarge = errors.New("artifact exceeds the builder's size limit")

// digestWriter counts and hashes the bytes written to w. Writes fail once the size limit is exceeded or ctx
// is cancelled.
type digestWriter struct {
	ctx       context.Context
	w         io.Writer
	hash      hash.Hash
	size      int64
	remaining int64
}

func (d *digestWriter) Write(p []byte) (int, error) {
	if err := d.ctx.Err(); err != nil {
		return 0, err
	}
	if d.remaining -= int64(len(p)); d.remaining < 0 {
		return 0, errTooLarge
	}
	n, err := d.w.Write(p)
	d.size += int64(n)
	d.hash.Write(p[:n])
	return n, err
}

func (d *digestWriter) digest() string { return "sha256:" + hex.EncodeToString(d.hash.Sum(nil)) }

// resolveUpstream pins an upstream image to its current digest. The image is copied in the publish phase.
func (r *buildRun) resolveUpstream(ctx context.Context, s plan.Step) (*stagedArtifact, error) {
	if r.builder.Registry == nil {
		return nil, fault.Refused(ReasonUpstream, "start the builder with --store-credential",
			"cannot copy the upstream image: this builder is not connected to the mesh's registry")
	}
	reference, err := r.referenceInEnvironment(ctx, s.Artifact.Reference)
	if err != nil {
		return nil, err
	}
	if err := r.checkImageCycle(ctx, "upstream", reference); err != nil {
		return nil, err
	}
	found, err := r.builder.Registry.Inspect(ctx, reference, s.Artifact.Platforms)
	if err != nil {
		return nil, classifyUpstreamError(err)
	}
	ref, err := registry.ParseReference(reference)
	if err != nil {
		return nil, fault.Failed(ReasonUpstream, "", "%w", err)
	}
	return &stagedArtifact{
		upstream: ref.Host + "/" + ref.Path + "@" + found.Upstream,
		built: schema.Built{
			Kind: s.Artifact.Kind, Digest: found.Digest, Size: found.Size, MediaType: found.MediaType, Platforms: found.Platforms,
			Upstream: &schema.BuiltUpstream{Reference: reference, Digest: found.Upstream},
		},
	}, nil
}
