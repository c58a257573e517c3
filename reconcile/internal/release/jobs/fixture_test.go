package jobs

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/machines/dispatch"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/simulator"
	"github.com/mesh-control/mesh/schema"
)

func TestMain(m *testing.M) { simulator.Main(m) }

// mesh is a simulated control plane with the module shop on the nodes n1 and n2. Commands are never sent.
type mesh struct {
	*simulator.Simulation
	t          *testing.T
	generation int64
}

func newMesh(t *testing.T) *mesh {
	t.Parallel()
	commands := dispatch.New(dispatch.Config{}).Extension()
	commands.Requires, commands.Reconcilers = nil, commands.Reconcilers[:1]
	commands.Reconcilers[0].Run = func(context.Context, *extension.Run, string) (string, error) { return extension.Done, nil }
	m := &mesh{t: t, Simulation: simulator.New(t, extension.Config{Extensions: []extension.Extension{
		{Name: "inventory", Migrations: inventory.Migrations(), Catalog: extension.Catalog{ResourceTypes: []string{"module", "node"}}},
		{Name: "delivery", Migrations: delivery.Migrations()}, commands, Extension(),
	}})}
	m.exec(`
INSERT INTO mesh.nodes (name, address, identity, sealing_key, fingerprint) VALUES ('n1', '', '', '', ''), ('n2', '', '', '', '');
INSERT INTO mesh.node_state (node, hash, document) SELECT name, '', '{}' FROM mesh.nodes;
INSERT INTO mesh.reports (node, epoch, sequence, seen, applied, body, received_at) SELECT name, 1, 1, 1, 1, '{}', 'infinity' FROM mesh.nodes`)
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

func (m *mesh) inTx(fn func(ctx context.Context, c *extension.Context, tx pgx.Tx) error) {
	m.t.Helper()
	m.check(m.Context().Transact(m.t.Context(), func(tx pgx.Tx) error { return fn(m.t.Context(), m.Context(), tx) }))
	m.Settle()
}

func reportJob(schedule string) schema.Resource {
	return schema.Resource{ID: "shop/report", Type: schema.TypeJob, Schedule: schedule, TimeZone: "Europe/Paris", Timeout: 600}
}

// push declares a new release, which the nodes do not apply.
func (m *mesh) push(resources ...schema.Resource) {
	m.generation++
	m.exec(`
INSERT INTO mesh.declarations (node, epoch, generation, hash, body, pushed_by, pushed_at)
SELECT name, 1, $1, '', $2, '', mesh.mesh_now() FROM mesh.nodes`,
		m.generation, schema.Declaration{Modules: map[string]string{"shop": fmt.Sprint(m.generation)}, Resources: resources})
}

func (m *mesh) deploy(resources ...schema.Resource) {
	m.push(resources...)
	m.exec(`UPDATE mesh.reports SET body = $1`, fmt.Sprintf(`{"inventory": {%q: {"shop": "%d"}}}`, schema.InventoryReleases, m.generation))
}

// restartAt kills the controllers and starts a new one at a time in 2030, given in UTC as "01-02 15:04".
func (m *mesh) restartAt(when string) {
	at, err := time.Parse("2006-01-02 15:04", "2030-"+when)
	m.check(err)
	m.Hosts = nil
	m.Advance(at.Sub(m.Now()))
	m.AddController()
	m.Settle()
}

// runs returns the history, oldest first.
func (m *mesh) runs() []api.JobRun {
	m.t.Helper()
	out, err := api.JobRuns.Do(m.t.Context(), m, api.JobRunsIn{Module: "shop", Limit: maxRuns})
	m.check(err)
	slices.Reverse(out.Runs)
	return out.Runs
}

// wantRuns compares the history with entries such as "01-02 15:04 n1 pending".
func (m *mesh) wantRuns(want ...string) {
	m.t.Helper()
	var got []string
	for _, run := range m.runs() {
		got = append(got, run.Created.UTC().Format("01-02 15:04 ")+run.Node+" "+run.State)
	}
	if !slices.Equal(got, want) {
		m.t.Fatalf("runs = %q, want %q", got, want)
	}
}

func (m *mesh) wantStartCommands(want int) {
	m.t.Helper()
	var got int
	m.check(m.Store.QueryRow(m.t.Context(), `SELECT count(*) FROM mesh.commands WHERE kind = $1`, command.StartJob.Name).Scan(&got))
	if got != want {
		m.t.Errorf("start commands = %d, want %d", got, want)
	}
}

// report sends a status from n1 for the run with the given index.
func (m *mesh) report(index int, state string) {
	m.t.Helper()
	m.send("n1", command.JobStatus{Run: m.runs()[index].ID, State: state})
}

func (m *mesh) send(node string, status command.JobStatus) {
	m.t.Helper()
	m.inTx(func(ctx context.Context, c *extension.Context, tx pgx.Tx) error {
		return RecordStatus(ctx, c, tx, node, status)
	})
}

func (m *mesh) startReleaseJob() {
	m.t.Helper()
	job := reportJob("")
	job.Image = "registry.mesh/shop@" + schema.Digest(nil)
	m.inTx(func(ctx context.Context, c *extension.Context, tx pgx.Tx) error {
		_, err := Start(ctx, c, tx, Request{Job: job.ID, Node: "n1", Resources: []schema.Resource{job}, Trigger: api.TriggerRelease})
		return err
	})
}

func (m *mesh) wantFinding(check string) {
	m.t.Helper()
	if findings, err := checkSchedules(m.t.Context(), m.Context()); len(findings) != 1 || findings[0].Check != check {
		m.t.Errorf("findings = %+v, %v, want %s", findings, err, check)
	}
}
