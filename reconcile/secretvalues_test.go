package reconcile_test

import (
	"encoding/json"
	"errors"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestDatabaseURLReachesTheEnvironmentSealed(t *testing.T) {
	m := newMesh(t)
	n := m.addNode("n1")
	n.consumeDeclarations()
	m.recordBuilds(provider, newManifest("web", "1", func(web *schema.Manifest) {
		web.Requires = []schema.Requirement{{Name: "postgresql"}}
		web.Resources[0].Env = map[string]string{"DATABASE_URL": "${provision.postgresql.url}", "LITERAL": "$${HOME}"}
	}))
	m.assign("web", "n1")
	m.planAndPush("n1")
	d := n.nextDeclaration()
	text, err := pki.Open(n.Sealing, findResource(t, d, "web/run").Secrets["provision.postgresql"])
	var credential schema.Credential
	var grant schema.Grant
	if err := errors.Join(err, json.Unmarshal(text, &credential), json.Unmarshal(n.unsealFile(d, "postgres/grant.postgresql.web.n1"), &grant)); err != nil {
		t.Fatal(err)
	}
	config, err := pgx.ParseConfig(credential.URL)
	if err != nil || config.User != grant.User || config.Password != grant.Password || config.Database != grant.Database || config.Port != 5432 {
		t.Errorf("url = %q (%v), want the login of %+v", credential.URL, err, grant)
	}
	m.expectNotInDatabase([]byte(grant.Password))

	mustCall(m, api.SecretRotate, api.SecretRotateIn{Module: "web", Name: "postgresql", Node: "n1"})
	want := api.Change{Resource: "web/run", Type: "container", Action: "recreate", Detail: "provision.postgresql changed", Interrupts: true}
	if got := m.planNode("n1").Changes; !slices.Contains(got, want) {
		t.Errorf("changes after rotation = %+v, want %+v", got, want)
	}

	// Unassigning web deletes its credential. Planning the rollback then generates a new credential, and
	// running the rollback generates another. That difference must not invalidate the plan's hash.
	mustCall(m, api.AssignmentRemove, api.UnassignIn{Module: "web", Node: "n1"})
	m.planAndPush("n1")
	back := api.RollbackIn{Node: "n1", To: d.Generation}
	back.Hash = mustCall(m, api.DeliveryRollbackPlan, back).Plan.Hash
	mustCall(m, api.DeliveryRollback, back)
}
