package secrets_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

func TestDatabaseFollowsTheModule(t *testing.T) {
	m := newMesh(t)
	m.assign("web", "n3") // never pushed, so it leaves no database
	m.wantLogin("web", "n3", "web_n3_1@10.0.0.3/web")
	m.unassign("web", "n3")

	m.assign("web", "n1", "n2")
	m.deployAll()
	m.wantLogin("web", "n1", "web_n1_1@10.0.0.1/web")
	m.wantLogin("web", "n2", "web_n2_1@10.0.0.1/web")

	// Scaling to zero removes the provider, and another consumer adds one elsewhere.
	m.unassign("web", "n1")
	m.unassign("web", "n2")
	m.assign("worker", "n3")
	m.deployAll()
	m.wantGrants("n1")
	m.assign("web", "n3")
	m.wantLogin("web", "n3", "web_n3_2@10.0.0.1/web")
	m.wantLogin("worker", "n3", "worker_n3_1@10.0.0.3/worker")
	m.wantGrants("n1", "web_n3_2:never")
}

func TestEmptyDatabaseNeedsAnExplicitChoice(t *testing.T) {
	m := newMesh(t)
	m.assign("web", "n1")
	m.deployAll()
	m.assign("postgres", "n2")
	call(m, api.AssignmentAdd, api.AssignIn{Module: "web", Node: "n1", Bindings: map[string]string{"postgresql": "postgres@n2"}})
	m.wantLogin("web", "n1", compose.DataElsewhere)
	m.assign("worker", "n3")
	m.unassign("worker", "n3") // removes unused dependencies
	m.wantGrants("n1", "web_n1_1:first")

	call(m, api.DatabaseUse, api.DatabaseUseIn{Module: "web", Provider: "postgres@n2", Empty: true, Alongside: true})
	m.wantLogin("web", "n1", "web_n1_2@10.0.0.2/web")
	m.assign("web", "n3")
	m.wantLogin("web", "n3", compose.DatabaseAmbiguous)
	call(m, api.DatabaseUse, api.DatabaseUseIn{Module: "web", Provider: "postgres@n2"})
	m.wantLogin("web", "n3", "web_n3_1@10.0.0.2/web")
	m.wantGrants("n2", "web_n1_2:always", "web_n3_1:never")
}

func TestLateGrantDoesNotReviveTheDatabaseThatWasLeft(t *testing.T) {
	m := newMesh(t)
	m.assign("postgres", "n1")
	m.assign("web", "n2")
	m.deployAll()
	call(m, api.SecretRotate, api.SecretRotateIn{Module: "web", Name: "postgresql"})
	m.compose("n2")
	m.assign("postgres", "n3")
	call(m, api.DatabaseUse, api.DatabaseUseIn{Module: "web", Provider: "postgres@n3", Empty: true})

	m.push("n1") // with the rotated login, which it has not had
	if got := call(m, api.DatabaseList, api.None{}).Databases; len(got) != 1 || got[0].Provider != "postgres@n3" {
		t.Errorf("databases = %+v, want only the one on postgres@n3", got)
	}
	m.wantLogin("web", "n2", "web_n2_3@10.0.0.3/web")
}

func TestHandoverWithholdsTheDatabase(t *testing.T) {
	m := newMesh(t)
	m.assign("web", "n1")
	m.deployAll()
	record := func(h compose.Handover) {
		m.inTx(func(tx pgx.Tx) error { return inventory.RecordHandover(t.Context(), tx, h) })
	}
	record(compose.Handover{Module: "worker", Previous: "web"})
	m.assign("worker", "n2")
	m.deployAll()
	m.wantLogin("worker", "n2", compose.DataElsewhere)
	m.wantGrants("n1", "web_n1_1:first")
	call(m, api.AssignmentAdd, api.AssignIn{Module: "worker", Node: "n2", Shares: map[string]string{"postgresql": "web"}})
	m.wantLogin("worker", "n2", "worker_n2_1@10.0.0.1/web")

	record(compose.Handover{Module: "web", Previous: "web", Repository: "https://other.example/web.git", Data: []string{"database web"}})
	m.assign("web", "n3")
	m.wantLogin("web", "n3", compose.RepositoryChanged)
	m.wantLogin("web", "n1", compose.RepositoryChanged)
	m.wantGrants("n1", "web_n1_1:first", "worker_n2_1:never")
}

func TestLostProviderIsNotReplaced(t *testing.T) {
	m := newMesh(t)
	m.assign("postgres", "n1")
	m.assign("web", "n2")
	m.deployAll()

	m.rejoin("n1") // the new machine may have an empty disk
	m.compose("n2")
	m.wantGrants("n1", "web_n2_2:never")
	var stale compose.Mesh
	m.inTx(func(tx pgx.Tx) (err error) {
		stale, err = inventory.Mesh(t.Context(), tx)
		return err
	})
	call(m, api.DatabaseUse, api.DatabaseUseIn{Module: "web", Empty: true})
	m.inTx(func(tx pgx.Tx) error { // a composition that has read the mesh before the choice
		_, err := m.store.Ensure(t.Context(), tx, stale, "n2")
		return err
	})
	m.compose("n2")
	m.wantGrants("n1", "web_n2_3:always")

	m.exec(`DELETE FROM mesh.nodes WHERE name = 'n1'`)
	m.wantLogin("web", "n2", compose.DataElsewhere)
	call(m, api.DatabaseUse, api.DatabaseUseIn{Module: "web", Provider: "postgres@n3", Empty: true})
	m.wantLogin("web", "n2", "web_n2_4@10.0.0.3/web")
}

func TestDatabaseIsConfirmedBesideAFailedModule(t *testing.T) {
	m := newMesh(t)
	m.assign("web", "n1")
	m.push("n1")
	for _, c := range []struct{ postgres, newReplica string }{
		{`{"outcome": "applied", "refusedGrants": {"web": "no"}}`, "n2"},
		{`{"outcome": "applied"}`, "n3"},
	} {
		modules := json.RawMessage(`{"postgres": ` + c.postgres + `}`)
		m.report(schema.Report{Node: "n1", Seen: 1, Outcome: api.NodeFailed, Inventory: map[string]json.RawMessage{schema.InventoryModules: modules}})
		m.assign("web", c.newReplica)
		m.compose(c.newReplica)
	}
	m.wantGrants("n1", "web_n1_1:first", "web_n2_1:first", "web_n3_1:never")
}

func TestRotationOverlapsUntilEachReplicaHasSwitched(t *testing.T) {
	m := newMesh(t)
	m.assign("web", "n1", "n2")
	m.deployAll()
	for range 2 { // the first new logins are never pushed
		call(m, api.SecretRotate, api.SecretRotateIn{Module: "web", Name: "postgresql"})
	}
	m.push("n2")
	m.exec(`UPDATE mesh.logins SET made_at = made_at - interval '1 year'`)
	m.inTx(func(tx pgx.Tx) error {
		_, err := m.Context().Prune(t.Context(), tx, "secrets", extension.PruneLimits{Batch: 100})
		return err
	})
	m.wantGrants("n1", "web_n1_1:first", "web_n1_3:never", "web_n2_1:never", "web_n2_3:never")
	m.apply("n2")
	m.wantGrants("n1", "web_n1_1:first", "web_n1_3:never", "web_n2_3:never")
	m.deployAll()
	m.wantGrants("n1", "web_n1_3:never", "web_n2_3:never")
}

func (m *mesh) adoptCredentials() {
	for _, migration := range m.store.Extension().Migrations {
		if migration.Name == "secrets/0616_adopt_credentials" {
			m.inTx(func(tx pgx.Tx) error { return migration.Func(m.t.Context(), tx) })
		}
	}
}

func TestMigrationAdoptsTheShortenedNameOfADatabase(t *testing.T) {
	m := upgradedMesh(t, "n1")
	consumer := strings.Repeat("a", 63)
	m.exec(`UPDATE mesh.credentials SET consumer = '` + consumer + `'`)
	m.adoptCredentials()
	m.inTx(func(tx pgx.Tx) error {
		var got string
		err := tx.QueryRow(t.Context(), `SELECT name FROM mesh.databases WHERE module = $1`, consumer).Scan(&got)
		if want := compose.AccountName(consumer, "n1", 0); got != want {
			t.Errorf("database = %q, want %q", got, want)
		}
		return err
	})
}

// upgradedMesh returns a mesh in which the first release has deployed web to the nodes.
func upgradedMesh(t *testing.T, nodes ...string) *mesh {
	m := newMesh(t)
	m.buildProvider(false)
	m.assign("web", nodes...)
	for _, node := range nodes { // the first release gave each replica its own
		database := compose.Database{Module: "web", Provision: "postgresql", Provider: "postgres", Node: "n1", Name: "web_" + node}
		m.inTx(func(tx pgx.Tx) error { return inventory.RecordDatabase(t.Context(), tx, database) })
	}
	m.deployAll()
	m.exec(`TRUNCATE mesh.logins, mesh.pushed_logins, mesh.databases`)
	m.adoptCredentials()
	for _, node := range nodes {
		if got, want := m.compose(node).Declaration.Hash, m.pushed[node].Hash; got != want {
			t.Errorf("hash of %s after the upgrade = %s, want %s", node, got, want)
		}
	}
	m.buildProvider(true)
	return m
}

func TestOutdatedPostgresGivesNoReplicaASeparateDatabase(t *testing.T) {
	m := newMesh(t)
	m.buildProvider(false)
	m.assign("web", "n1")
	m.deployAll()
	m.assign("web", "n2")
	m.wantLogin("web", "n1", "web_n1@10.0.0.1/web_n1")
	m.wantLogin("web", "n2", compose.SharingUnsupported)

	m.buildProvider(true)
	m.wantLogin("web", "n2", "web_n2_1@10.0.0.1/web_n1")
}

func TestOutdatedPostgresHoldsBackAFirstDeployToSeveralNodes(t *testing.T) {
	m := newMesh(t)
	m.buildProvider(false)
	m.assign("web", "n1", "n2")
	m.wantLogin("web", "n1", compose.SharingUnsupported)
	m.wantLogin("web", "n2", compose.SharingUnsupported)
	m.wantGrants("n1")

	m.buildProvider(true)
	m.wantLogin("web", "n1", "web_n1_1@10.0.0.1/web")
	m.wantLogin("web", "n2", "web_n2_1@10.0.0.1/web")
}

func TestNewProviderTakesNoConsumerOfAStatelessOne(t *testing.T) {
	m := newMesh(t)
	provide := func(module, scope string) {
		m.build(schema.Manifest{Module: module, Provides: []schema.Provision{{Name: "postgresql", Scope: scope, Port: 5432, Grants: "/srv/" + module}}})
	}
	provide("hosted", "mesh")
	m.assign("hosted", "n1")
	m.assign("web", "n2")
	m.deployAll()
	provide("local", "node")
	m.assign("local", "n2")
	m.wantLogin("web", "n2", "web_n2@10.0.0.1/web_n2")

	call(m, api.AssignmentAdd, api.AssignIn{Module: "web", Node: "n2", Bindings: map[string]string{"postgresql": "local@n2"}})
	if got := m.compose("n2").Resolution.Modules[1].Bindings["postgresql"].Module; got != "local" {
		t.Errorf("provider after an explicit binding = %q, want local", got)
	}
}

func TestProviderThatDropsItsProvisionHoldsItsConsumerBack(t *testing.T) {
	m := newMesh(t)
	legacy := schema.Manifest{
		Module: "legacy", Provides: []schema.Provision{{Name: "postgresql", Scope: "mesh", Port: 5432, Grants: "/srv/legacy"}},
		Resources: []schema.Resource{{ID: "data", Type: schema.TypeDirectory, Path: "/srv/legacy-data"}},
	}
	m.build(legacy)
	m.assign("legacy", "n1")
	m.assign("web", "n2")
	m.deployAll()
	m.assign("postgres", "n3")
	legacy.Provides = nil
	m.build(legacy)
	m.wantLogin("web", "n2", compose.DataElsewhere)

	call(m, api.DatabaseUse, api.DatabaseUseIn{Module: "web", Provider: "postgres@n3", Empty: true})
	m.wantLogin("web", "n2", "web_n2_2@10.0.0.3/web_n2")
}

func TestNewReplicaJoinsThePerNodeDatabase(t *testing.T) {
	m := upgradedMesh(t, "n1")
	m.assign("web", "n2")
	m.deployAll()
	m.wantLogin("web", "n1", "web_n1@10.0.0.1/web_n1")
	m.wantLogin("web", "n2", "web_n2_1@10.0.0.1/web_n1")

	m.buildProvider(false)
	m.wantLogin("web", "n2", compose.SharingUnsupported)
	m.wantGrants("n1", "web_n1:")
	m.buildProvider(true)
	call(m, api.SecretRotate, api.SecretRotateIn{Module: "web", Name: "postgresql", Node: "n1"})
	m.wantGrants("n1", "web_n1:", "web_n1_2:never", "web_n2_1:never")
}

func TestOperatorChoosesAmongPerNodeDatabases(t *testing.T) {
	m := upgradedMesh(t, "n1", "n2")
	doctor := func() []api.Finding {
		findings, err := m.store.Extension().SelfCheck(t.Context(), m.Context())
		m.check(err)
		return findings
	}
	m.assign("web", "n3")
	m.wantLogin("web", "n1", "web_n1@10.0.0.1/web_n1")
	m.wantLogin("web", "n2", "web_n2@10.0.0.1/web_n2")
	m.wantLogin("web", "n3", compose.DatabaseAmbiguous)
	if got := doctor(); len(got) != 1 || !strings.Contains(got[0].Fix, "mesh database use web") {
		t.Errorf("findings = %+v, want one that asks for a choice", got)
	}
	wantRefusal(m, api.DatabaseUse, api.DatabaseUseIn{Module: "web"}, "several databases")
	wantRefusal(m, api.DatabaseUse, api.DatabaseUseIn{Module: "web", Name: "worker"}, "does not belong")

	call(m, api.DatabaseUse, api.DatabaseUseIn{Module: "web", Name: "web_n2"})
	m.deployAll()
	if got := call(m, api.DatabaseList, api.None{}).Databases; len(got) != 1 || got[0].Name != "web_n2" || len(got[0].Users) != 3 {
		t.Errorf("databases = %+v, want web_n2 with three users", got)
	}
	if got := doctor(); len(got) != 1 || got[0].Check != "databases.superseded" || !strings.Contains(got[0].Message, "web_n1") {
		t.Errorf("findings = %+v, want only one for the superseded web_n1", got)
	}
}

func TestModuleSharesAnotherDatabase(t *testing.T) {
	m := newMesh(t)
	share := func(module, provision, owner string) api.AssignIn {
		return api.AssignIn{Module: module, Node: "n2", Shares: map[string]string{provision: owner}}
	}
	m.assign("worker", "n2")
	m.deployAll()
	wantRefusal(m, api.AssignmentAdd, share("worker", "postgresql", "web"), "no database yet")
	wantRefusal(m, api.AssignmentAdd, share("worker", "postgresql", "wbe"), "no module")
	wantRefusal(m, api.AssignmentAdd, share("worker", "mysql", "web"), "does not require")
	m.assign("web", "n1")
	m.deployAll()

	call(m, api.AssignmentAdd, share("worker", "postgresql", "web"))
	m.assign("worker", "n3")
	m.wantLogin("worker", "n2", "worker_n2_2@10.0.0.2/web")
	m.wantLogin("worker", "n3", "worker_n3_1@10.0.0.2/web")
	wantRefusal(m, api.AssignmentAdd, share("web", "postgresql", "worker"), "itself uses")
	m.unassign("web", "n1")
	wantRefusal(m, api.DatabaseDrop, api.DatabaseDropIn{Module: "web"}, "worker on n2 uses it")

	call(m, api.AssignmentAdd, share("worker", "postgresql", ""))
	m.wantLogin("worker", "n3", "worker_n3_2@10.0.0.2/worker")
}
