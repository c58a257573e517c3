package retention_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/registry/registrytest"
)

func TestRetentionPreservesReferencesOfPlugins(t *testing.T) {
	t.Parallel()
	l := newRetentionFixture(t, registrytest.Start(t), extension.Plugin("acme", extension.Extension{
		Migrations: []extension.Migration{{Name: "acme/0001_releases", SQL: `CREATE TABLE acme_releases (digest text)`}},
		References: func(ctx context.Context, _ *extension.Context, q extension.Queryer) ([]extension.Reference, error) {
			return extension.QueryReferences(ctx, q, `SELECT 'modules/web', digest, '', '' FROM mesh.acme_releases`)
		},
	}))
	web := l.buildVersions("web", "1", "2", "3")
	l.execSQL(`INSERT INTO mesh.acme_releases VALUES ($1)`, web[0].Digest)
	l.planAndApply(api.RegistryPlanIn{})
	l.expectPullable(web[0], web[2])
	l.expectDeleted(web[1])

	l.execSQL(`DROP TABLE mesh.acme_releases`)
	if run := l.createRetentionPlan(api.RegistryPlanIn{}); run.State != api.RetentionFailed || !strings.Contains(run.Trouble, "extension acme") {
		t.Errorf("plan with a failing hook is %s (%q), want a failure that names the plugin", run.State, run.Trouble)
	}
}

// Retention must keep the artifacts of a module that has no node because it is drained or not yet scheduled.
//
// The list of references must also name the registry repository of each pinned manifest. `mesh registry move`
// needs that name to verify the manifest.
func TestReferencesCoverModulesWithoutNode(t *testing.T) {
	t.Parallel()
	l := newRetentionFixture(t, registrytest.Start(t))
	web, setting := l.buildVersions("web", "1", "2", "3"), reconciletest.Digest("image")
	l.addNode("n1")
	l.execSQL(`INSERT INTO mesh.cordoned_nodes (node, cordoned_by) VALUES ('n1', 'test')`)
	l.execSQL(`
INSERT INTO mesh.drained_assignments (node, module, settings, bindings, origin, pinned)
VALUES ('n1', 'web', '{}', '{}', 'hand', $1)`, web[0].Digest)
	l.execSQL(`
INSERT INTO mesh.reservations
  (id, state, tenant, pool, module, replica, assignment, wanted, seed, demand, priority, spot, starts_at, created_by)
VALUES ('r', 'pending', '', 'default', 'web', true, $1, '{}', 0, '{}', 0, false, now(), 'test')`,
		api.Assignment{At: web[1].Digest, Settings: map[string]string{"image": setting}})
	got, err := l.host.Context().References(t.Context(), l.pool)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []extension.Reference{
		{Repository: "modules/web", Digest: web[0].Digest, Reason: api.StaysDeclared, Detail: "pinned on n1"},
		{Repository: "modules/web", Digest: web[1].Digest, Reason: api.StaysDeclared, Detail: "pinned by a reservation"},
		{Digest: setting, Reason: api.StaysDeclared, Detail: "used by capacity"},
	} {
		if !slices.Contains(got, want) {
			t.Errorf("references lack %+v", want)
		}
	}
}
