package builder_test

import (
	"bytes"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/internal/build/provenance"
	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// buildInStaging builds the module m for an environment, and returns the job that promotes the result.
func (r *testRig) buildInStaging(job schema.Job) (schema.Result, schema.Job) {
	r.t.Helper()
	job.Module = "m-staging"
	job.Environment = "staging"
	staged := r.mustBuild(job)
	return staged, schema.Job{
		Repository: job.Repository, Path: job.Path, Ref: staged.Commit, Module: "m",
		Promote: &schema.Promotion{Environment: "staging", Digest: staged.Digest, Provenance: staged.Provenance},
	}
}

func TestPromotionCopiesEveryKindOfArtifact(t *testing.T) {
	t.Parallel()
	r := newTestRig(t, "one", registrytest.Start(t))
	pushTinyImage(t, r.client)
	repo := testenv.Git(t)
	repo.Write("module.json", `{"name": "m", "artifacts": {"tiny": {"kind": "upstream", "reference": "docker.io/library/tiny:1.0"},
		"site": {"kind": "archive", "path": "site"}, "program": {"kind": "bundle", "path": "program"}},
		"resources": [{"id": "program", "type": "container", "artifact": "program"}, {"id": "site", "type": "archive", "artifact": "site", "path": "/srv/m"}]}`)
	repo.Write("site/index.html", "hello")
	for name, text := range sampleProjects(t)[compile.Go].files {
		repo.Write("program/"+name, text)
	}
	repo.Commit("all kinds that take no engine")
	staged, job := r.buildInStaging(schema.Job{Repository: repo.URL()})

	r.Toolchains = nil
	promoted := r.mustBuild(job)
	if !reflect.DeepEqual(promoted.Manifest.Artifacts, staged.Manifest.Artifacts) || promoted.Manifest.Recipe != staged.Manifest.Recipe {
		t.Errorf("manifest = %+v, want the artifacts and recipe of %+v", promoted.Manifest, staged.Manifest)
	}
	if text, _ := schema.Canonical(promoted.Manifest); strings.Contains(string(text), "staging") {
		t.Errorf("manifest = %s, want nothing of the environment", text)
	}
	if missing, err := r.client.MissingContent(t.Context(), registry.ManifestRepository("m"), promoted.Digest); len(missing) > 0 || err != nil {
		t.Errorf("missing content = %q, %v; want none", missing, err)
	}
	if !bytes.Equal(r.fetchSBOM(promoted, "program"), r.fetchSBOM(staged, "program")) {
		t.Error("the bundle's SBOM differs from the environment's")
	}
	got, want := r.verifyProvenance(promoted).Predicate.BuildDefinition, r.verifyProvenance(staged).Predicate.BuildDefinition
	namesSource := slices.ContainsFunc(got.ResolvedDependencies, func(used provenance.Resource) bool { return "sha256:"+used.Digest["sha256"] == staged.Digest })
	if !namesSource || !reflect.DeepEqual(got.InternalParameters, want.InternalParameters) {
		t.Errorf("provenance = %+v, want the environment's manifest and %+v", got, want.InternalParameters)
	}

	repo.Write("site/index.html", "untested")
	job.Ref = repo.Commit("another commit")
	assertContains(t, "error", r.mustFail(job, schema.OutcomeRefused, builder.ReasonInvalidModule).Error.Message, "other files")
}

func TestPromotedVMHasProductionsName(t *testing.T) {
	t.Parallel()
	r := newCrossRig(t)
	r.buildFakeQEMU("one")
	staged, job := r.buildInStaging(r.newDiskJob(vmFields(""), "#cloud-config\n", archive.Text("disk/os.raw", rawDisk)))
	r.buildFakeQEMU("two")
	container := r.mustBuild(job).Manifest.Resources[0]
	want := "registry.mesh/modules/m/os-vm@" + staged.Manifest.Artifacts["os-vm"].Digest
	if config, _ := vm.ConfigOf(container); config.Hostname != "m" || container.Image != want {
		t.Errorf("host name = %s, image = %s; want m and %s", config.Hostname, container.Image, want)
	}
}
