package builder_test

import (
	"bytes"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	cdx "github.com/CycloneDX/cyclonedx-go"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/internal/build/provenance"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// toProvenanceBuild converts a result to the record that the controller would store.
func toProvenanceBuild(r schema.Result) provenance.Build {
	m := r.Manifest
	return provenance.Build{ID: r.ID, Builder: r.Builder, Module: r.Module, Digest: r.Digest, Artifacts: m.Artifacts, Source: m.Source, Recipe: m.Recipe}
}

// verifyProvenance fetches a build's provenance, checks it against the result and returns the statement.
func (r *testRig) verifyProvenance(result schema.Result) provenance.Statement {
	r.t.Helper()
	a, subject, err := r.client.Attachment(r.t.Context(), registry.ManifestRepository(result.Module), result.Provenance)
	if err != nil {
		r.t.Fatal(err)
	}
	if subject != result.Digest || a.ArtifactType != provenance.MediaTypeStatement || len(a.Files) != 1 || a.Files[0].MediaType != provenance.MediaTypeEnvelope {
		r.t.Fatalf("attachment = %+v on %s, want one provenance envelope on %s", a, subject, result.Digest)
	}
	key := provenance.Key{Builder: r.Name, Public: signingKey.Public().(ed25519.PublicKey)}
	s, by, err := provenance.Open(a.Files[0].Data, []provenance.Key{key}, time.Now())
	if err != nil {
		r.t.Fatal(err)
	}
	if found := provenance.Differences(s, by.Builder, toProvenanceBuild(result)); len(found) > 0 {
		r.t.Errorf("provenance differs from the result: %q", found)
	}
	return s
}

// fetchSBOM returns the SBOM of a bundle.
func (r *testRig) fetchSBOM(result schema.Result, artifact string) []byte {
	r.t.Helper()
	repository := registry.ManifestRepository(result.Module)
	listed, err := r.client.Referrers(r.t.Context(), repository, result.Digest)
	if err != nil {
		r.t.Fatal(err)
	}
	for _, referrer := range listed {
		if referrer.ArtifactType != provenance.MediaTypeSBOM {
			continue
		}
		a, _, err := r.client.Attachment(r.t.Context(), repository, referrer.Digest)
		if err != nil {
			r.t.Fatal(err)
		}
		for _, file := range a.Files {
			if file.Name == artifact && file.MediaType == provenance.MediaTypeSBOM {
				return file.Data
			}
		}
	}
	r.t.Fatalf("no SBOM for %s among %+v", artifact, listed)
	return nil
}

func TestProvenanceRecordsSourceBuilderAndArtifacts(t *testing.T) {
	t.Parallel()
	reg := registrytest.Start(t)
	one := newTestRig(t, "one", reg)
	pushTinyImage(t, one.client)
	repo := testenv.Git(t)
	repo.Write("m/module.json", `{"name": "all", "artifacts": {"tiny": {"kind": "upstream", "reference": "docker.io/library/tiny:1.0"},
  "site": {"kind": "archive", "path": "site"}, "program": {"kind": "bundle", "path": "program"}},
  "resources": [{"id": "program", "type": "container", "artifact": "program"}]}`)
	repo.Write("m/site/index.html", "hello")
	for name, text := range sampleProjects(t)[compile.Go].files {
		repo.Write("m/program/"+name, text)
	}
	commit := repo.Commit("all kinds that take no engine")
	job := schema.Job{Repository: repo.URL(), Path: "m", ID: "b-7"}
	before := time.Now()
	result := one.mustBuild(job)
	s := one.verifyProvenance(result)

	definition, run := s.Predicate.BuildDefinition, s.Predicate.RunDetails
	if p := definition.ExternalParameters; p.Repository != repo.URL() || p.Commit != commit || p.Path != "m" ||
		p.Module != "all" || p.Ref != result.Ref || p.Recipe != result.Manifest.Recipe {
		t.Errorf("external parameters = %+v, want the job's source and recipe", p)
	}
	if run.Builder.ID != "https://controller.mesh/builders/one" || run.Metadata.InvocationID != "b-7" {
		t.Errorf("run details = %+v, want builder one and build b-7", run)
	}
	if m := run.Metadata; m.StartedOn.Before(before.Add(-time.Second)) || m.FinishedOn.Before(m.StartedOn) {
		t.Errorf("started %s, finished %s; want the times of this build", m.StartedOn, m.FinishedOn)
	}
	artifacts := result.Manifest.Artifacts
	var subjects []string
	for _, subject := range s.Subject {
		subjects = append(subjects, subject.Name+"@sha256:"+subject.Digest["sha256"])
	}
	want := []string{
		"registry.mesh/modules/all@" + result.Digest, "registry.mesh/modules/all/program@" + artifacts["program"].Digest,
		"registry.mesh/modules/all/program#image@" + artifacts["program"].Image, "registry.mesh/modules/all/site@" + artifacts["site"].Digest,
		"registry.mesh/modules/all/tiny@" + artifacts["tiny"].Digest,
	}
	if !slices.Equal(subjects, want) {
		t.Errorf("subjects %q\nwant %q", subjects, want)
	}
	if d := definition.ResolvedDependencies; len(d) != 2 || d[0].Digest["gitCommit"] != commit || d[1].URI != "docker.io/library/tiny:1.0" ||
		"sha256:"+d[1].Digest["sha256"] != artifacts["tiny"].Upstream.Digest {
		t.Errorf("dependencies = %+v, want the commit and the upstream image", d)
	}
	sbom := one.fetchSBOM(result, "program")
	if b := run.Byproducts; len(b) != 1 || b[0].Name != "program" || "sha256:"+b[0].Digest["sha256"] != schema.Digest(sbom) {
		t.Errorf("byproducts = %+v, want the SBOM of program", b)
	}

	// Another builder with its own registry produces the same digests, but different provenance.
	elsewhere := newTestRig(t, "two", registrytest.Start(t))
	pushTinyImage(t, elsewhere.client)
	other := elsewhere.mustBuild(job)
	if other.Digest != result.Digest || other.Provenance == result.Provenance {
		t.Errorf("second builder: manifest %s, provenance %s; want manifest %s and a provenance other than %s",
			other.Digest, other.Provenance, result.Digest, result.Provenance)
	}
	if elsewhere.verifyProvenance(other).Predicate.RunDetails.Builder.ID != "https://controller.mesh/builders/two" {
		t.Error("the second builder's provenance has the wrong builder ID")
	}
	if !bytes.Equal(elsewhere.fetchSBOM(other, "program"), sbom) {
		t.Error("the SBOM differs between builders")
	}
	// After a rebuild, the first build's provenance must still be available.
	again := one.mustBuild(job)
	one.verifyProvenance(result)
	one.verifyProvenance(again)
}

func TestBuildFailsIfSigningFails(t *testing.T) {
	t.Parallel()
	reg := registrytest.Start(t)
	r := newTestRig(t, "one", reg)
	repo := testenv.Git(t)
	writeSiteModule(repo, ".", "a")
	repo.Commit("a module")
	job := schema.Job{Repository: repo.URL()}
	r.SigningKey = func() (ed25519.PrivateKey, error) { return nil, errors.New("the key is gone") }
	failed := r.mustFail(job, schema.OutcomeFailed, builder.ReasonPublish)
	if !strings.Contains(failed.Error.Message, "the key is gone") || failed.Provenance != "" {
		t.Errorf("error = %+v, provenance = %q; want the key error and no provenance", failed.Error, failed.Provenance)
	}
	r.SigningKey = func() (ed25519.PrivateKey, error) { return signingKey, nil }
	front := newRegistryProxy(t, reg)
	front.countdown.Store(1 << 40)
	r.Registry = front.client
	result := r.mustBuild(job)
	if err := r.client.Resolve(t.Context(), "modules/a", result.Digest); err != nil {
		t.Error(err)
	}
	r.SigningKey = nil
	if unsigned := r.mustBuild(job); unsigned.Provenance != "" || unsigned.Digest != result.Digest || !strings.Contains(unsigned.Log, "no provenance") {
		t.Errorf("without a key: provenance = %q, want none, the same manifest and a log line\n%s", unsigned.Provenance, unsigned.Log)
	}
}

// Each language's sample project has one dependency, which the SBOM must list by its package URL (purl).
func TestLongBundleSBOMListsDependencies(t *testing.T) {
	t.Parallel()
	r := newTestRig(t, "one", registrytest.Start(t))
	repo := testenv.Git(t)
	want := map[string]string{
		compile.Go: "pkg:golang/example.org/greeting@v1.0.0", compile.Node: "pkg:npm/greeting@1.0.0",
		compile.Rust: "pkg:cargo/greeting@1.0.0", compile.Python: "pkg:pypi/greeting@1.0",
	}
	for language, s := range sampleProjects(t) {
		repo.Write(language+"/module.json", `{"name": "`+language+`", "artifacts": {"program": {"kind": "bundle", "path": "."}}}`)
		for name, text := range s.files {
			repo.Write(language+"/"+name, text)
		}
	}
	commit := repo.Commit("one of each language")
	for _, language := range slices.Sorted(maps.Keys(want)) {
		if r.Toolchains[language] == nil {
			t.Logf("skipping %s: toolchain not installed", language)
			continue
		}
		result := r.mustBuild(schema.Job{Repository: repo.URL(), Path: language})
		sbom := r.fetchSBOM(result, "program")
		bom := &cdx.BOM{}
		if err := cdx.NewBOMDecoder(bytes.NewReader(sbom), cdx.BOMFileFormatJSON).Decode(bom); err != nil {
			t.Fatal(err)
		}
		var purls []string
		for _, c := range *bom.Components {
			purls = append(purls, c.PackageURL)
			if c.PackageURL == want[language] && language != compile.Go && (c.Hashes == nil || len(*c.Hashes) != 1) {
				t.Errorf("%s: hashes = %v, want exactly one", c.PackageURL, c.Hashes)
			}
		}
		if !slices.Contains(purls, want[language]) || slices.ContainsFunc(purls, func(p string) bool { return strings.Contains(p, "hello") }) {
			t.Errorf("%s: components = %q, want %s and not the project itself", language, purls, want[language])
		}
		subject := bom.Metadata.Component
		if subject.Version != commit || subject.Group != language || "sha256:"+(*subject.Hashes)[0].Value != result.Manifest.Artifacts["program"].Digest {
			t.Errorf("%s: SBOM subject = %+v, want the bundle", language, subject)
		}
		if bom.SerialNumber != "" || !json.Valid(sbom) {
			t.Errorf("%s: serial number = %q, want valid JSON without one", language, bom.SerialNumber)
		}
		if at, err := time.Parse(time.RFC3339, bom.Metadata.Timestamp); err != nil || at.Unix() != commitUnixTime(t, repo) {
			t.Errorf("%s: timestamp = %s, %v; want the commit time", language, bom.Metadata.Timestamp, err)
		}
	}
}

func commitUnixTime(t *testing.T, repo *testenv.Repo) int64 {
	t.Helper()
	var at int64
	if err := json.Unmarshal([]byte(strings.TrimSpace(repo.Run("show", "-s", "--format=%ct", "HEAD"))), &at); err != nil {
		t.Fatal(err)
	}
	return at
}
