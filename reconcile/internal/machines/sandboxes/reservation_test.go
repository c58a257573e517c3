package sandboxes

import (
	"context"
	"errors"
	"reflect"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/placement"
)

func TestAdmissionGetsTheSameRequestForColdAndWarmSandboxes(t *testing.T) {
	var got []placement.Request
	m := newMesh(t, extension.Scheduler(placement.Define(placement.Hooks{ID: "size", Admit: func(_ context.Context, r placement.Request, _ placement.Admission) error {
		r.During = placement.During{}
		if got = append(got, r); r.Resources.Memory > 1<<30 {
			return errors.New("too large")
		}
		return nil
	}})))
	m.exec(`
INSERT INTO mesh.reservations (id, state, tenant, pool, module, replica, assignment, wanted, seed, demand, priority, spot, starts_at, created_by)
VALUES ('r', 'booked', 'acme', 'default', 'ci', true, '{}', '{}', 0, '{}', 0, false, '2999-01-01', '');
INSERT INTO mesh.allocations (id, reservation, node, holder, cpu, memory, disk, whole, starts_at) VALUES ('a', 'r', 'n2', 'ci', 0, 0, 0, false, '2999-01-01')`)
	for warm := range 2 {
		m.deploy(warm)
		m.report(vm.SandboxStatus{})
		_, err := api.SandboxCreate.Do(t.Context(), m, api.SandboxCreateIn{Module: "ci"})
		m.wantError(err, "size: too large")
		m.want(`SELECT count(*) FROM mesh.sandboxes WHERE booted_at IS NOT NULL AND requested_by = ''`, warm)
	}
	if len(got) != 2 || !reflect.DeepEqual(got[0], got[1]) {
		t.Fatalf("requests = %+v, want two equal ones", got)
	}
	if r := got[0]; r.Tenant != "acme" || r.Module != "ci" || r.Resources.CPU != 1000 || !reflect.DeepEqual(r.Images, []string{"guest"}) {
		t.Errorf("request = %+v, want acme, ci, one core and the image guest", r)
	}
}
