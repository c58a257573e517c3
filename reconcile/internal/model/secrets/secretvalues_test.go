package secrets_test

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestDatabaseURLReachesTheEnvironmentSealed(t *testing.T) {
	m := newController(t)
	n := m.AddNode("n1")
	n.ConsumeDeclarations()
	m.RecordBuilds(provider, newManifest("web", "1", func(web *schema.Manifest) {
		web.Requires = []schema.Requirement{{Name: "postgresql"}}
		web.Resources[0].Env = map[string]string{"DATABASE_URL": "${provision.postgresql.url}", "LITERAL": "$${HOME}"}
	}))
	m.Assign("web", "n1")
	m.PlanAndPush("n1")
	d := n.NextDeclaration()
	text, err := pki.Open(n.Sealing, findResource(t, d, "web/run").Secrets["provision.postgresql"])
	failOn(t, err)
	var credential schema.Credential
	var grant schema.Grant
	failOn(t, json.Unmarshal(text, &credential))
	failOn(t, json.Unmarshal(n.UnsealFile(d, "postgres/grant.postgresql.web.n1"), &grant))
	config, err := pgx.ParseConfig(credential.URL)
	if err != nil || config.User != grant.User || config.Password != grant.Password || config.Database != grant.Database || config.Port != 5432 {
		t.Errorf("url = %q (%v), want the login of %+v", credential.URL, err, grant)
	}
	m.ExpectNotInDatabase([]byte(grant.Password))

	mustCall(m, api.SecretRotate, api.SecretRotateIn{Module: "web", Name: "postgresql", Node: "n1"})
	want := api.Change{Resource: "web/run", Type: "container", Action: "recreate", Detail: "provision.postgresql changed", Interrupts: true}
	if got := m.PlanNode("n1").Changes; !slices.Contains(got, want) {
		t.Errorf("changes after rotation = %+v, want %+v", got, want)
	}

	// Unassigning web deletes its credential. Planning the rollback then generates a new credential, and
	// running the rollback generates another. That difference must not invalidate the plan's hash.
	mustCall(m, api.AssignmentRemove, api.UnassignIn{Module: "web", Node: "n1"})
	m.PlanAndPush("n1")
	back := api.RollbackIn{Node: "n1", To: d.Generation}
	back.Hash = mustCall(m, api.DeliveryRollbackPlan, back).Plan.Hash
	mustCall(m, api.DeliveryRollback, back)
}
