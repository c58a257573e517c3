package builder_test

import (
	"crypto/ecdsa"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

func newUpstreamJob(t *testing.T, image string, trust map[string][]string) schema.Job {
	repo := testenv.Git(t)
	repo.Write("module.json", `{"name": "m", "artifacts": {"i": {"kind": "upstream", "reference": "`+image+`"}}}`)
	repo.Commit("an upstream")
	return schema.Job{Repository: repo.URL(), Trust: trust, Platforms: []string{platform}}
}

// wantTrust expects a build to be refused with the given problem, or to verify a signature if that is empty.
func (r *testRig) wantTrust(t *testing.T, job schema.Job, problem string) {
	t.Helper()
	if problem == "" {
		assertContains(t, "log", r.mustBuild(job).Log, "verified the signature")
	} else {
		assertContains(t, "error", r.mustFail(job, schema.OutcomeFailed, builder.ReasonUntrusted).Error.Message, problem)
	}
}

// pushCases returns images by the problem that they have under a rule with key.
func (s *signingRegistry) pushCases(key *ecdsa.PrivateKey) map[string]string {
	signed := s.sign(s.push("signed"), key)
	return map[string]string{
		"": signed, "it is not signed": s.push("unsigned"), "signed with another key": s.sign(s.push("stranger"), newImageKey()),
		"for another image": s.copySignature(signed, s.push("copied")), "an attestation": s.attest(s.push("scanned"), key, "https://example.org/scan"),
	}
}

func TestUpstreamMustBeSigned(t *testing.T) {
	t.Parallel()
	r, key := newTestRig(t, "one", registrytest.Start(t)), newImageKey()
	for _, s := range []*signingRegistry{newSigningRegistry(t, false, false), newSigningRegistry(t, true, false)} {
		for problem, image := range s.pushCases(key) {
			r.wantTrust(t, newUpstreamJob(t, image, s.rule(key)), problem)
		}
	}
}

func TestLongBaseMustBeSigned(t *testing.T) {
	t.Parallel()
	r, key := newImageRig(t), newImageKey()
	for _, s := range []*signingRegistry{newSigningRegistry(t, false, true), newSigningRegistry(t, true, true)} {
		for problem, image := range s.pushCases(key) {
			repo := testenv.Git(t)
			repo.Write("go.mod", "module m\n")
			repo.Write("main.go", "package main\nfunc main() {}\n")
			repo.Write("module.json", `{"name": "m", "resources": [{"id": "run", "type": "container", "artifact": "prog"}],
				"artifacts": {"base": {"kind": "upstream", "reference": "`+image+`"}, "prog": {"kind": "bundle", "path": ".", "base": "base"}}}`)
			repo.Commit("a bundle")
			for _, job := range []schema.Job{
				newImageBuildJob(t, "", "FROM "+image), newImageBuildJob(t, "", "FROM scratch\nCOPY --from="+image+" / /"), {Repository: repo.URL()},
			} {
				job.Trust = s.rule(key)
				r.wantTrust(t, job, problem)
			}
		}
	}
}

func TestLongToolchainMustBeSigned(t *testing.T) {
	t.Parallel()
	r, key, s := newImageRig(t).withEngine(testenv.Engine(t)), newImageKey(), newSigningRegistry(t, false, false)
	imported, tagged := r.importFakeNodeJSImage(), s.host+"/acme/node:22"
	valueOf(r.client.Alias(t.Context(), imported, tagged))
	digest := valueOf(r.client.ResolveUpstream(t.Context(), tagged))
	repo := testenv.Git(t)
	for file, text := range shellProject {
		repo.Write(file, text)
	}
	repo.Write("module.json", `{"name": "m", "artifacts": {"prog": {"kind": "bundle", "path": "."}},
		"resources": [{"id": "run", "type": "container", "artifact": "prog"}]}`)
	repo.Commit("a bundle")
	for _, image := range []string{tagged, tagged + "@" + digest} {
		r.Toolchains = r.containerToolchains(map[string]string{compile.Node: image})
		r.mustBuild(schema.Job{Repository: repo.URL(), Trust: map[string][]string{s.host + "/others": nil}}) // pins the image
		r.wantTrust(t, schema.Job{Repository: repo.URL(), Trust: s.rule(key)}, "it is not signed")
	}
}

func TestTrustRuleAppliesToCopies(t *testing.T) {
	t.Parallel()
	r, key, s := newTestRig(t, "one", registrytest.Start(t)), newImageKey(), newSigningRegistry(t, true, true)
	image := s.push("app")
	digest := resolveImage(image).DigestStr()
	job := newUpstreamJob(t, image+"@"+digest, nil)
	first := r.mustBuild(job)
	job.Trust, job.Current = s.rule(key), &schema.CurrentManifest{Digest: first.Digest, Tree: first.Tree, Recipe: first.Manifest.Recipe}
	r.wantTrust(t, job, "it is not signed")
	r.wantTrust(t, newUpstreamJob(t, "registry.mesh/"+registry.UpstreamRepository+"@"+digest, job.Trust), "use its original name")
	s.sign(image, key)

	// The mirror has no signatures. It first serves another image under the tag.
	mirror := newSigningRegistry(t, true, true)
	r.OpenAccess = func(url string, sealed schema.Sealed) ([]byte, error) {
		return pki.OpenRepository(r.sealingKey, pki.BuildAccess, url, sealed)
	}
	mirrored := r.withSealedAccess(newUpstreamJob(t, image, job.Trust), schema.BuildAccess{Mirrors: map[string]string{s.host: mirror.host}})
	inMirror := valueOf(name.NewTag(mirror.push("app")))
	r.wantTrust(t, mirrored, "it is not signed")
	noError(t, remote.WriteIndex(inMirror, valueOf(remote.Index(resolveImage(image)))))
	r.wantTrust(t, mirrored, "")

	replacedKey := job
	replacedKey.Trust = s.rule(newImageKey())
	r.wantTrust(t, replacedKey, "signed with another key")
	r.wantTrust(t, newUpstreamJob(t, r.importImage(image, []archive.Entry{archive.Text("other", "")}, platform), job.Trust), "it is not signed")

	s.Close()
	if got := r.build(job); got.Outcome != schema.OutcomeUnchanged {
		t.Errorf("outcome with only the stored signature = %s, %+v; want unchanged", got.Outcome, got.Error)
	}
}
