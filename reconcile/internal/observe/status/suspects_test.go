package status_test

import (
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/observe/status"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestEveryModuleWithFailingReplicasIsASuspect(t *testing.T) {
	t.Parallel()
	setResources := func(fields string) string {
		return `UPDATE mesh.reports SET body = jsonb_set(body, '{resources}',
  (SELECT jsonb_agg(r || '` + fields + `') FROM jsonb_array_elements(body->'resources') r)) WHERE node = 'node-0001';`
	}
	for name, fault := range map[string]string{
		"none":              ``,
		"failing resources": setResources(`{"phase": "failing"}`),
		"failed resources":  setResources(`{"phase": "failed"}`),
		"ready, but crashing": setResources(`{"message": "restarted"}`) + `UPDATE mesh.reports SET body = jsonb_set(body, '{inventory,faults}',
  (SELECT jsonb_object_agg(r->>'id', '{"reason": "OutOfMemory"}'::jsonb) FROM jsonb_array_elements(body->'resources') r)) WHERE node = 'node-0001'`,
		"no report":     `DELETE FROM mesh.reports WHERE node = 'node-0001'`,
		"an old report": `UPDATE mesh.reports SET received_at = now() - interval '1 hour' WHERE node = 'node-0001'`,
		"clones": `INSERT INTO mesh.speakers (node, session, sequence, returns, machine)
  VALUES ('node-0001', 'a', 1, 9, '{}'), ('node-0001', 'b', 1, 9, '{}')`,
		"no node": `INSERT INTO mesh.reservations (id, state, tenant, pool, module, replica, assignment, wanted, seed, demand, priority, spot, starts_at, created_by)
  VALUES ('r', 'pending', '', 'default', 'app-0000', true, '{}', '{}', 0, '{}', 0, false, now(), 'test')`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := reconciletest.Seeded(t, 3, 1)
			execSQL(m, fault)
			suspects, err := status.SuspectModules(t.Context(), m.Host.Context())
			if err != nil {
				t.Fatal(err)
			}
			var failing []string
			for _, module := range reconciletest.Do(m, api.ModuleOverview, api.ModuleOverviewIn{}).Modules {
				if module.Problem != nil && module.Problem.Stage == api.StageReplicas {
					failing = append(failing, module.Module)
				}
			}
			if slices.Sort(failing); !slices.Equal(suspects, failing) || (len(failing) == 0) != (fault == "") {
				t.Errorf("suspects = %q, and the replicas of %q fail", suspects, failing)
			}
		})
	}
}
