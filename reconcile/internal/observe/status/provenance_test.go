package status_test

import (
	"crypto/ed25519"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/build/provenance"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// signingMesh is a mesh with a real registry and a builder signing key.
type signingMesh struct {
	*mesh
	store  *registrytest.Registry
	client *registry.Client
	key    ed25519.PrivateKey
}

func newSigningMesh(t *testing.T) *signingMesh {
	t.Helper()
	store := registrytest.Start(t)
	m := newMesh(t)
	m.Stop()
	m.Config.RegistryKey = store.Key
	m.Start()
	m.Uses(inventory.Registry{URL: store.URL, CA: store.CA, Fingerprint: store.Fingerprint})
	n := &signingMesh{mesh: m, store: store, client: store.Client(t)}
	m.AddNode("n1")
	n.issueBuilderSigningKey()
	return n
}

// issueBuilderSigningKey issues and returns a new signing key for the builder on n1.
func (n *signingMesh) issueBuilderSigningKey() ed25519.PrivateKey {
	n.t.Helper()
	private, _, err := pki.NewSealingKey()
	if err == nil {
		n.key, err = pki.BuilderSigningKey(private)
	}
	if err != nil {
		n.t.Fatal(err)
	}
	n.Transact(func(tx pgx.Tx) error { return builds.IssueSigningKey(n.t.Context(), tx, "n1", private) })
	return n.key
}

// publishManifest pushes a manifest to the registry and returns its build result and unsigned provenance.
func (n *signingMesh) publishManifest(version string) (schema.Result, provenance.Build) {
	n.t.Helper()
	r := buildResult(newManifest("web", version, func(m *schema.Manifest) {
		m.Artifacts, m.Resources = map[string]schema.Built{}, nil
		withCurrentRecipe(m)
	}))
	r.Builder = "n1"
	digest, err := n.client.PublishManifest(n.t.Context(), *r.Manifest, nil, nil)
	if err != nil {
		n.t.Fatal(err)
	}
	r.Digest = digest
	return r, provenance.Build{
		ID: r.ID, Builder: "n1", Module: "web", Digest: digest, Artifacts: r.Manifest.Artifacts, Source: r.Manifest.Source, Recipe: r.Manifest.Recipe,
		Started: r.Started, Finished: r.Ended,
	}
}

func (n *signingMesh) sign(key ed25519.PrivateKey, b provenance.Build) []byte {
	n.t.Helper()
	envelope, err := provenance.Sign(key, provenance.New(b))
	if err != nil {
		n.t.Fatal(err)
	}
	return envelope
}

// attachProvenanceAndRecordBuild attaches signed provenance to a build result's manifest in the registry, and
// records the result.
func (n *signingMesh) attachProvenanceAndRecordBuild(r schema.Result, envelope []byte) schema.Result {
	n.t.Helper()
	digest, err := n.client.Attach(n.t.Context(), registry.Subject{Repository: "modules/web", Digest: r.Digest, Size: 1}, registry.Attachment{
		ArtifactType: provenance.MediaTypeStatement,
		Files:        []registry.AttachedFile{{Name: "provenance.json", MediaType: provenance.MediaTypeEnvelope, Data: envelope}},
	})
	if err != nil {
		n.t.Fatal(err)
	}
	r.Provenance = digest
	n.recordResult(r)
	return r
}

// recordResult records a result from the builder on n1.
func (n *signingMesh) recordResult(r schema.Result) {
	n.t.Helper()
	n.Transact(func(tx pgx.Tx) error { return builds.Adopt(n.t.Context(), tx, "n1", r) })
}

func (n *signingMesh) traceProvenance(r schema.Result) api.ProvenanceCheck {
	n.t.Helper()
	chain := n.mustGetSingleTrace(r.Digest)
	if chain.Check == nil {
		n.t.Fatalf("trace has no provenance check: %+v", chain)
	}
	return *chain.Check
}

// expectState checks the state of a provenance check, and that its message contains all the given words.
func (n *signingMesh) expectState(check api.ProvenanceCheck, state string, words ...string) {
	n.t.Helper()
	if check.State != state {
		n.t.Errorf("state = %s (%s), want %s", check.State, check.Message, state)
	}
	for _, word := range words {
		if !strings.Contains(check.Message, word) {
			n.t.Errorf("%s: message %q does not contain %q", check.State, check.Message, word)
		}
	}
}

func TestTraceVerifiesProvenance(t *testing.T) {
	n := newSigningMesh(t)
	r, b := n.publishManifest("1")
	list := []byte(`{"bomFormat": "CycloneDX"}`)
	b.SBOMs = []provenance.Resource{provenance.SBOM("program", schema.Digest(list))}
	_, err := n.client.Attach(t.Context(), registry.Subject{Repository: "modules/web", Digest: r.Digest, Size: 1}, registry.Attachment{
		ArtifactType: provenance.MediaTypeSBOM, Files: []registry.AttachedFile{{Name: "program", MediaType: provenance.MediaTypeSBOM, Data: list}},
	})
	if err != nil {
		t.Fatal(err)
	}
	r = n.attachProvenanceAndRecordBuild(r, n.sign(n.key, b))
	check := n.traceProvenance(r)
	n.expectState(check, api.ProvenanceVerified)
	if check.Builder != "n1" || check.Build != r.ID || check.Commit != r.Commit || !check.Started.Equal(r.Started) ||
		!check.Finished.Equal(r.Ended) || check.Digest != r.Provenance {
		t.Errorf("check = %+v, want it to match result %+v", check, r)
	}
	if !strings.HasPrefix(check.Key, "-----BEGIN PUBLIC KEY-----") || !json.Valid([]byte(check.Envelope)) {
		t.Errorf("key = %q, envelope = %q; want PEM and JSON", check.Key, check.Envelope)
	}
	out := mustCall(n.mesh, api.ModuleTrace, api.TraceIn{Subject: "web", SBOM: true})
	if len(out.SBOMs) != 1 || out.SBOMs[0].Document != string(list) || out.SBOMs[0].Artifact != "program" || out.SBOMs[0].Signed != api.ProvenanceVerified {
		t.Errorf("SBOMs = %+v, want one verified SBOM for program", out.SBOMs)
	}

	// After a builder's signing key is replaced, earlier provenance still verifies, with a note about the
	// withdrawn key.
	old := n.key
	n.issueBuilderSigningKey()
	n.expectState(n.traceProvenance(r), api.ProvenanceVerified, "withdrawn later")
	second, b := n.publishManifest("2")
	n.expectState(n.traceProvenance(n.attachProvenanceAndRecordBuild(second, n.sign(old, b))), api.ProvenanceWithdrawn, "n1", "withdrawn")
	third, b := n.publishManifest("3")
	third = n.attachProvenanceAndRecordBuild(third, n.sign(n.key, b))
	n.expectState(n.traceProvenance(third), api.ProvenanceVerified)

	// Deleting the node withdraws its builder's key.
	n.Transact(func(tx pgx.Tx) error {
		_, err := tx.Exec(t.Context(), `INSERT INTO mesh.builders (node, account) VALUES ('n1', 'builder.n1')`)
		if err == nil {
			_, err = tx.Exec(t.Context(), `DELETE FROM mesh.nodes WHERE name = 'n1'`)
		}
		return err
	})
	n.expectState(n.traceProvenance(third), api.ProvenanceVerified, "withdrawn later")
	fourth, b := n.publishManifest("4")
	n.expectState(n.traceProvenance(n.attachProvenanceAndRecordBuild(fourth, n.sign(n.key, b))), api.ProvenanceWithdrawn, "n1")
}

func TestTraceExplainsInvalidProvenance(t *testing.T) {
	n := newSigningMesh(t)
	_, stranger, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	version := 0
	next := func() (schema.Result, provenance.Build) {
		version++
		return n.publishManifest(string(rune('a' + version)))
	}

	r, _ := next()
	n.recordResult(r)
	n.expectState(n.traceProvenance(r), api.ProvenanceMissing, "recorded")

	r, b := next()
	n.expectState(n.traceProvenance(n.attachProvenanceAndRecordBuild(r, n.sign(stranger, b))), api.ProvenanceUnknownKey, "sha256:")

	r, b = next()
	envelope := n.sign(n.key, b)
	n.expectState(n.traceProvenance(n.attachProvenanceAndRecordBuild(r, []byte(strings.Replace(string(envelope), `"payload":"ey`, `"payload":"fy`, 1)))),
		api.ProvenanceAltered, "builder n1")

	r, b = next()
	envelope = n.sign(n.key, b)
	at := strings.Index(string(envelope), `"sig":"`) + len(`"sig":"`)
	altered := []byte(string(envelope))
	altered[at] = 'A' + (altered[at]-'A'+1)%26
	n.expectState(n.traceProvenance(n.attachProvenanceAndRecordBuild(r, altered)), api.ProvenanceAltered, "builder n1")

	r, _ = next()
	n.expectState(n.traceProvenance(n.attachProvenanceAndRecordBuild(r, []byte("\xff not JSON"))), api.ProvenanceAltered)

	r, b = next()
	b.Digest = reconciletest.Digest("another manifest")
	n.expectState(n.traceProvenance(n.attachProvenanceAndRecordBuild(r, n.sign(n.key, b))), api.ProvenanceContradicts,
		"does not list subject registry.mesh/modules/web@"+r.Digest)

	r, b = next()
	b.Source.Commit = hex40("another commit")
	n.expectState(n.traceProvenance(n.attachProvenanceAndRecordBuild(r, n.sign(n.key, b))), api.ProvenanceContradicts, b.Source.Commit, r.Commit)

	// Provenance that is validly signed but describes a different manifest must not verify.
	first, b := next()
	first = n.attachProvenanceAndRecordBuild(first, n.sign(n.key, b))
	r, _ = next()
	r.Provenance = first.Provenance
	n.recordResult(r)
	n.expectState(n.traceProvenance(r), api.ProvenanceContradicts, "attached to "+first.Digest)

	// Provenance that was deleted from the registry must not verify.
	r, b = next()
	r = n.attachProvenanceAndRecordBuild(r, n.sign(n.key, b))
	n.deleteManifest("modules/web", r.Provenance)
	n.expectState(n.traceProvenance(r), api.ProvenanceMissing, "no longer in the registry")
	// A recorded provenance digest that points to other content must not verify.
	r, _ = next()
	r.Provenance = r.Digest
	n.recordResult(r)
	n.expectState(n.traceProvenance(r), api.ProvenanceAltered)
}

// deleteManifest removes a manifest from the registry's storage directory.
func (n *signingMesh) deleteManifest(repository, digest string) {
	n.t.Helper()
	hex := strings.TrimPrefix(digest, "sha256:")
	if err := os.RemoveAll(filepath.Join(n.store.Dir, "docker/registry/v2/repositories", repository, "_manifests/revisions/sha256", hex)); err != nil {
		n.t.Fatal(err)
	}
}

func TestTraceWithUnavailableRegistry(t *testing.T) {
	n := newSigningMesh(t)
	r, b := n.publishManifest("1")
	r = n.attachProvenanceAndRecordBuild(r, n.sign(n.key, b))
	n.Uses(inventory.Registry{URL: "https://127.0.0.1:1", CA: n.store.CA, Fingerprint: n.store.Fingerprint})
	n.expectState(n.traceProvenance(r), api.ProvenanceUnreachable, "127.0.0.1:1")
	n.Uses(inventory.Registry{URL: n.store.URL, CA: n.store.CA, Fingerprint: n.store.Fingerprint})
	n.Stop()
	n.Config.RegistryKey = reconciletest.Key(t) // the registry rejects tokens signed with this key
	n.Start()
	n.expectState(n.traceProvenance(r), api.ProvenanceUnreachable, "401")
	if _, err := n.Pool.Exec(t.Context(), `DELETE FROM mesh.registries`); err != nil {
		t.Fatal(err)
	}
	n.expectState(n.traceProvenance(r), api.ProvenanceUnreachable, "no registry")
}
