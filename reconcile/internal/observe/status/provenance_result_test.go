package status_test

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/build/provenance"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

func TestOnlyVerifiedBuildsCanBePushed(t *testing.T) {
	n := newSigningMesh(t)
	builder := n.Builder("n1", func(reconciletest.Work) *schema.Result { return nil })
	withdrawn := n.key
	n.issueBuilderSigningKey()
	unsigned := func(r *schema.Result) { r.Provenance = "" }
	moveRegistry := func(*schema.Result) {
		n.Transact(func(tx pgx.Tx) error {
			_, err := tx.Exec(t.Context(), `UPDATE mesh.registries SET node = 'n1', in_use = false`)
			return err
		})
		next := httptest.NewTLSServer(http.NotFoundHandler()) // the builder still publishes to the old one
		t.Cleanup(next.Close)
		n.Uses(inventory.Registry{URL: next.URL, CA: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: next.Certificate().Raw}))})
	}
	for i, c := range []struct {
		key     []byte
		change  func(*schema.Result)
		problem string
	}{
		{reconciletest.Key(t), nil, "never issued"},
		{n.key, unsigned, ""}, // the builder has never signed
		{n.key, nil, ""},
		{n.key, unsigned, "signed its earlier builds"},
		{withdrawn, nil, "withdrawn"},
		{n.key, func(r *schema.Result) { r.Manifest.Capabilities = []string{"kvm"} }, "another manifest"},
		{n.key, moveRegistry, ""},
	} {
		r, b := n.publishManifest(fmt.Sprint(i))
		r.ID = mustCall(n.mesh, api.BuildRequest, api.BuildRequestIn{Repository: r.Repository, Path: r.Path}).Builds[0].ID
		b.ID = r.ID
		var err error
		r.Provenance, err = n.client.Attach(t.Context(), registry.Subject{Repository: "modules/web", Digest: r.Digest, Size: 1}, registry.Attachment{
			ArtifactType: provenance.MediaTypeStatement,
			Files:        []registry.AttachedFile{{Name: "provenance.json", MediaType: provenance.MediaTypeEnvelope, Data: n.sign(c.key, b)}},
		})
		if err != nil {
			t.Fatal(err)
		}
		if c.change != nil {
			c.change(&r)
		}
		builder.Answer(r)
		var problem string
		var deployable bool
		reconciletest.Until(t, "the result is recorded", func() bool {
			return n.Pool.QueryRow(t.Context(), `
SELECT coalesce(result->'error'->>'message', ''), EXISTS (SELECT FROM mesh.manifest_documents WHERE digest = $2)
FROM mesh.builds WHERE id = $1 AND outcome <> ''`, r.ID, r.Digest).Scan(&problem, &deployable) == nil
		})
		if newest, _ := n.client.Newest(t.Context(), "web"); (newest.Source == r.Manifest.Source) != deployable {
			t.Errorf("build %d: deployable = %t, but other builds would use %+v", i, deployable, newest.Source)
		}
		if deployable != (c.problem == "") || !strings.Contains(problem, c.problem) {
			t.Errorf("build %d: deployable = %t, error = %q; want the error %q", i, deployable, problem, c.problem)
		}
	}
}
