package builder

import (
	"cmp"
	"context"
	"fmt"
	"golang.org/x/sync/errgroup"
	"maps"
	"slices"
	"time"

	"github.com/mesh-control/mesh/internal/build/provenance"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// attachProvenance attaches the bundles' SBOMs and the signed provenance statement to the manifest that is
// about to be published.
func (r *buildRun) attachProvenance(ctx context.Context, subject registry.Subject) error {
	var used, sbomRefs []provenance.Resource
	for _, submodule := range r.clone.Submodules() {
		used = append(used, provenance.Commit(submodule.Repository, "", submodule.Commit))
	}
	for _, name := range r.clone.Generated {
		used = append(used, provenance.GeneratedFile(name, schema.Digest([]byte(r.job.Generated[name]))))
	}
	if r.job.Promote != nil {
		used = append(used, promotedManifest(r.job))
	}
	sboms := registry.Attachment{ArtifactType: provenance.MediaTypeSBOM}
	for _, name := range slices.Sorted(maps.Keys(r.staged)) {
		s := r.staged[name]
		used = append(used, s.used...)
		for i, file := range s.built.Files(name) {
			if sbom := s.parts()[i].sbom; sbom != nil {
				sbomRefs = append(sbomRefs, provenance.SBOM(file.Name, schema.Digest(sbom)))
				sboms.Files = append(sboms.Files, registry.AttachedFile{Name: file.Name, MediaType: provenance.MediaTypeSBOM, Data: sbom})
			}
		}
	}
	var uploads errgroup.Group
	if len(sbomRefs) > 0 {
		uploads.Go(func() error {
			_, err := r.builder.Registry.Attach(ctx, subject, sboms)
			return err
		})
	}
	return cmp.Or(r.attachStatement(ctx, subject, used, sbomRefs), uploads.Wait())
}

func (r *buildRun) attachStatement(ctx context.Context, subject registry.Subject, used, sbomRefs []provenance.Resource) error {
	if r.builder.SigningKey == nil {
		r.logf("", "no provenance: the builder was started without --key")
		return nil
	}
	key, err := r.builder.SigningKey()
	if err != nil {
		return fmt.Errorf("sign provenance: %w", err)
	}
	m := r.result.Manifest
	envelope, err := provenance.Sign(key, provenance.New(provenance.Build{
		ID: r.job.ID, Builder: r.builder.Name, Module: m.Module, Digest: subject.Digest, Artifacts: m.Artifacts, Source: m.Source, Recipe: m.Recipe,
		Toolchains: r.versions, Engine: r.engine, Network: slices.Contains(slices.Collect(maps.Values(r.networked)), true),
		Started: r.result.Started, Finished: time.Now(), Used: used, SBOMs: sbomRefs,
	}))
	if err != nil {
		return err
	}
	r.result.Provenance, err = r.builder.Registry.Attach(ctx, subject, registry.Attachment{
		ArtifactType: provenance.MediaTypeStatement,
		Annotations:  map[string]string{provenance.AnnotationPredicate: provenance.PredicateType},
		Files:        []registry.AttachedFile{{Name: "provenance.json", MediaType: provenance.MediaTypeEnvelope, Data: envelope}},
	})
	if err == nil {
		r.logf("", "signed provenance %s", r.result.Provenance)
	}
	return err
}
