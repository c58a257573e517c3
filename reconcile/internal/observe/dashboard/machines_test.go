package dashboard_test

import (
	"html"
	"testing"

	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// addMachineAndSandbox stores one of each, because starting them takes a guest.
func addMachineAndSandbox(m *reconciletest.Mesh, module, message string) {
	execSQL(m, `
INSERT INTO mesh.machines (name, site, mac, tenant, state, since, operation)
VALUES ('r1', 'n1', '52:54:00:00:00:01', '', 'failed', now(), jsonb_build_object('kind', 'inspect', 'step', 'failed', 'message', $1::text))`, message)
	execSQL(m, `
INSERT INTO mesh.sandboxes (id, module, template, tenant, reservation, requested_by, ttl, booted_at, expires_at)
VALUES ('box1', $1, 'runner', '', '', 'ci', '1 hour', now(), now() + interval '1 hour')`, module)
}

func TestMachinesAndSandboxesAppearWhenInUse(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 1, 1)
	root := signIn(m, "root", admin)
	root.get("/nodes").wantNoText("/machines", "/sandboxes")
	addMachineAndSandbox(m, liveModule, markup)
	root.get("/nodes").wantText(`href="/machines"`, `href="/sandboxes"`)
	root.get("/machines").wantText("52:54:00:00:00:01", html.EscapeString(markup))
	root.get("/sandboxes").wantText("/sandboxes/remove?id=box1")
	root.confirm(root.get("/sandboxes/remove?id=box1")).wantText("No sandboxes")
}
