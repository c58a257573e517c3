package sandboxes

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/tenancy"
	"github.com/mesh-control/mesh/reconcile/internal/machines/dispatch"
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/nodehealth"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/jobs"
	"github.com/mesh-control/mesh/reconcile/simulator"
	"github.com/mesh-control/mesh/schema"
)

func TestMain(m *testing.M) { simulator.Main(m) }

// mesh is a simulated control plane with the real scheduler. The module ci is on n2, which has room for 24 sandboxes. Commands
// are never sent.
type mesh struct {
	*simulator.Simulation
	t          *testing.T
	generation int
}

func newMesh(t *testing.T, parts ...extension.Part) *mesh {
	t.Parallel()
	commands := dispatch.New(dispatch.Config{}).Extension()
	commands.Requires, commands.Reconcilers = nil, commands.Reconcilers[:1]
	commands.Reconcilers[0].Run = func(context.Context, *extension.Run, string) (string, error) { return extension.Done, nil }
	compose := extension.Reconciler{Name: extension.ComposeKind, ShardBy: extension.ShardNone, Run: commands.Reconcilers[0].Run}
	scheduler, _ := capacity.New(capacity.Config{})
	m := &mesh{t: t, Simulation: simulator.New(t, extension.Config{Parts: parts, Extensions: []extension.Extension{
		{Name: "inventory", Migrations: inventory.Migrations(), Catalog: extension.Catalog{
			Actions: []string{"mesh:nodes:read"}, ResourceTypes: []string{"module", "node"},
		}},
		{Name: "node-controllers", Migrations: nodehealth.Extension().Migrations}, scheduler.Extension(), tenancy.Extension(),
		{Name: "delivery", Migrations: delivery.Migrations(), Reconcilers: []extension.Reconciler{compose}}, commands, jobs.Extension(), Extension(),
	}})}
	m.exec(`
INSERT INTO mesh.nodes (name, address, identity, sealing_key, fingerprint) VALUES ('n1', '', '', '', ''), ('n2', '', '', '', '');
INSERT INTO mesh.node_state (node, hash, document) SELECT name, '', '{}' FROM mesh.nodes;
INSERT INTO mesh.node_health (node, healthy) SELECT name, true FROM mesh.nodes;
INSERT INTO mesh.node_capacity SELECT name, 24000, 1e12, 1e12, '' FROM mesh.nodes;
INSERT INTO mesh.reports (node, epoch, sequence, seen, applied, body, received_at) SELECT name, 1, 1, 1, 1, '{}', '2999-01-01' FROM mesh.nodes;
INSERT INTO mesh.assignments (module, node, origin) VALUES ('ci', 'n2', 'hand')`)
	return m
}

func (m *mesh) check(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *mesh) exec(sql string, args ...any) {
	m.t.Helper()
	_, err := m.Store.Exec(m.t.Context(), sql, args...)
	m.check(err)
}

// want compares the result of a query, as text.
func (m *mesh) want(query string, want any) {
	m.t.Helper()
	var got string
	m.check(m.Store.QueryRow(m.t.Context(), `SELECT coalesce((`+query+`)::text, '')`).Scan(&got))
	if got != fmt.Sprint(want) {
		m.t.Errorf("%s = %q, want %q", query, got, fmt.Sprint(want))
	}
}

const (
	reservedSQL = `SELECT count(*) FROM mesh.reservations WHERE ended_at IS NULL`
	stopsSQL    = `SELECT count(*) FROM mesh.commands WHERE kind = 'job.stop'`
	messagesSQL = `SELECT string_agg(DISTINCT message, '; ') FROM mesh.sandboxes WHERE deleted_at IS NOT NULL`
)

// deploy pushes a new release of the template ci/runner, and lets the reconciler start its warm sandboxes.
func (m *mesh) deploy(warm int) {
	m.generation++
	job := vm.Container("ci", schema.Resource{ID: "ci/runner", Sandbox: &schema.Sandbox{Warm: warm}}, schema.DiskImage{Digest: fmt.Sprint(m.generation)})
	job.Image = "guest"
	declaration := schema.Declaration{Modules: map[string]string{"ci": "1"}, Resources: []schema.Resource{job}}
	m.exec(`INSERT INTO mesh.manifests (module, digest, document, build) VALUES ('ci', '1', $1, '') ON CONFLICT DO NOTHING`,
		schema.Manifest{Module: "ci", Resources: declaration.Resources})
	m.exec(`INSERT INTO mesh.declarations (node, epoch, generation, hash, body, pushed_by, pushed_at, outcome)
VALUES ('n2', 1, $1, '', $2, '', mesh.mesh_now(), 'applied')`, m.generation, declaration)
	m.Advance(20 * time.Second)
}

// report has n2 report every sandbox that it was sent with one status. The controller then restarts.
func (m *mesh) report(status vm.SandboxStatus) {
	m.Settle()
	m.exec(`UPDATE mesh.reports SET body = jsonb_build_object('inventory', jsonb_build_object('sandboxes',
  (SELECT jsonb_object_agg(id, $1::jsonb) FROM mesh.sandboxes WHERE node = 'n2'))) WHERE node = 'n2'`, status)
	m.Hosts = nil
	m.AddController()
	m.Advance(16 * time.Second)
}

func (m *mesh) create(seconds int) api.Sandbox {
	m.t.Helper()
	s, err := api.SandboxCreate.Do(m.t.Context(), m, api.SandboxCreateIn{Module: "ci", Seconds: seconds})
	m.check(err)
	return s
}

func (m *mesh) get(id string) sandbox {
	m.t.Helper()
	s, err := get(m.t.Context(), m.Store, id)
	m.check(err)
	return s
}

func (m *mesh) wantError(err error, want string) {
	m.t.Helper()
	if !strings.Contains(fmt.Sprint(err), want) {
		m.t.Errorf("error = %v, want %q", err, want)
	}
}

func TestConcurrentRequestsGetDifferentSandboxes(t *testing.T) {
	m := newMesh(t)
	m.deploy(8)
	m.report(vm.SandboxStatus{})
	var requests sync.WaitGroup
	got := make([]api.Sandbox, 20)
	for i := range got {
		requests.Go(func() {
			var err error
			if got[i], err = api.SandboxCreate.Do(t.Context(), m, api.SandboxCreateIn{Module: "ci", Seconds: 60}); err != nil {
				t.Error(err)
			}
		})
	}
	requests.Wait()
	ids, states := map[string]bool{}, map[string]int{}
	for _, s := range got {
		ids[s.ID] = true
		states[s.State]++
	}
	if len(ids) != 20 || states[api.SandboxReady] != 8 {
		t.Fatalf("20 requests got %d sandboxes in the states %v, want 20, of which the 8 warm ones are ready", len(ids), states)
	}
	m.report(vm.SandboxStatus{})
	m.want(reservedSQL, 24)
	m.want(`SELECT string_agg(DISTINCT node, ',') FROM mesh.allocations`, "n2")

	m.Advance(80 * time.Second)
	m.want(messagesSQL, "expired")
	m.want(stopsSQL, 20)
	m.want(reservedSQL, 8)
	m.want(`SELECT count(*) FROM mesh.outbox WHERE type IN ('sandbox.ready', 'sandbox.deleted')`, 40)
}

func TestRequestWithoutRoomLeavesNothing(t *testing.T) {
	m := newMesh(t)
	m.exec(`UPDATE mesh.node_capacity SET cpu = 1000`)
	m.deploy(0)
	m.create(0)
	_, err := api.SandboxCreate.Do(t.Context(), m, api.SandboxCreateIn{Module: "ci"})
	m.wantError(err, "there is no room")
	m.want(`SELECT count(*) FROM mesh.reservations`, 1)
	for want, in := range map[string]api.SandboxCreateIn{
		"24 hours": {Module: "ci", Seconds: 86401}, `no template "other"`: {Module: "ci", Template: "other"}, "no deployed template": {Module: "shop"},
	} {
		_, err := api.SandboxCreate.Do(t.Context(), m, in)
		m.wantError(err, want)
	}
	_, err = api.JobStart.Do(t.Context(), m, api.JobStartIn{Module: "ci", Job: "runner"})
	m.wantError(err, "no deployed job")
}

func TestNodeGetsEachDeadline(t *testing.T) {
	m := newMesh(t)
	m.deploy(0)
	id := m.create(60).ID
	_, err := api.SandboxExtend.Do(t.Context(), m, api.SandboxExtendIn{ID: id})
	m.wantError(err, "is starting")
	m.report(vm.SandboxStatus{})
	m.want(`SELECT payload->'job'->'timeout' FROM mesh.commands WHERE kind = 'job.start'`, 660)
	s, err := api.SandboxExtend.Do(t.Context(), m, api.SandboxExtendIn{ID: id, Seconds: 120})
	m.check(err)
	var payload []byte
	var sent command.JobDeadlineIn
	m.check(m.Store.QueryRow(t.Context(), `SELECT payload FROM mesh.commands WHERE id = $1`, s.Command).Scan(&payload))
	if m.check(json.Unmarshal(payload, &sent)); !sent.Deadline.Equal(m.Now().Add(2*time.Minute)) || sent.Revision != 2 {
		t.Errorf("command = %+v, want revision 2 and 2 minutes after %s", sent, m.Now())
	}
	m.Advance(90 * time.Second)
	m.check(m.get(id).checkReady(extension.Scope{}))
	m.wantError(m.get(id).checkReady(extension.Scope{Limited: true}), "there is no sandbox")
	_, err = api.SandboxRemove.Do(t.Context(), m, api.SandboxRef{ID: id})
	m.check(err)
	m.Settle()
	m.want(stopsSQL, 1)
	m.want(reservedSQL, 0)
}

func TestWarmSandboxIsUnusedAndCurrent(t *testing.T) {
	m := newMesh(t)
	m.deploy(2)
	m.report(vm.SandboxStatus{})
	warm, err := read(t.Context(), m.Store, `true`)
	m.check(err)
	m.wantError(warm[0].checkReady(extension.Scope{}), "is warm")
	claimed := m.create(0)
	m.exec(`INSERT INTO mesh.declarations (node, epoch, generation, hash, body, pushed_by, pushed_at, outcome)
SELECT node, epoch, 2, hash, jsonb_set(body, '{resources,0,image}', '"broken"'), '', pushed_at, 'rolled-back' FROM mesh.declarations`)
	m.generation++
	m.Advance(20 * time.Second)
	m.want(messagesSQL, "")
	m.deploy(2)
	m.want(messagesSQL, "the template has changed")
	if s := m.get(claimed.ID); s.State != api.SandboxReady {
		t.Errorf("state of a claimed sandbox after a deploy = %s, want ready", s.State)
	}
	m.report(vm.SandboxStatus{})
	m.check(m.Context().Transact(t.Context(), func(tx pgx.Tx) error { return deleteAfterRestore(t.Context(), nil, tx, extension.Restore{}) }))
	if s := m.create(0); s.State != api.SandboxStarting {
		t.Errorf("state of the first sandbox after a restore = %s, want a new one that is starting", s.State)
	}
}

func TestSandboxEndsWithItsCause(t *testing.T) {
	m := newMesh(t)
	m.deploy(1)
	for _, c := range [][2]string{
		{`UPDATE mesh.reports SET body = '{}'`, "node n2 has lost it"},
		{`UPDATE mesh.sandboxes SET created_at = created_at - interval '1 hour'`, "not claimed within 1h0m0s"},
		{`UPDATE mesh.sandboxes SET tenant = 'acme'`, "the tenant acme was deleted"},
		{`INSERT INTO mesh.stopped_modules (module) VALUES ('ci')`, "ci/runner is no longer deployed on n2"},
	} {
		m.report(vm.SandboxStatus{})
		m.exec(`DELETE FROM mesh.sandboxes WHERE cleaned; ` + c[0])
		_, err := deleteOfTenant(t.Context(), m.Context(), "acme")
		m.check(err)
		m.Advance(16 * time.Second)
		m.want(messagesSQL, c[1])
	}
	m.want(reservedSQL, 0)
}

func TestTemplateThatDoesNotBootIsReportedAndRetriedLater(t *testing.T) {
	m := newMesh(t)
	m.deploy(1)
	m.report(vm.SandboxStatus{Ended: true, Message: "QEMU failed"})
	m.want(reservedSQL, 0)
	if findings, err := checkTemplates(t.Context(), m.Context()); len(findings) != 1 || !strings.Contains(findings[0].Message, "QEMU failed") {
		t.Errorf("findings = %+v, %v; want the failure", findings, err)
	}
	m.Advance(failureDelay)
	m.want(reservedSQL, 1)
}
