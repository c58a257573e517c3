package appbackup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/backup"
	"github.com/mesh-control/mesh/reconcile/capacity"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/delivery"
	"github.com/mesh-control/mesh/reconcile/dispatch"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/jobs"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/reconcile/nodes"
	"github.com/mesh-control/mesh/reconcile/secrets"
	"github.com/mesh-control/mesh/reconcile/simulator"
	"github.com/mesh-control/mesh/reconcile/tenancy"
	"github.com/mesh-control/mesh/schema"
)

func TestMain(m *testing.M) { simulator.Main(m) }

var target = api.BackupTargetIn{
	Target:    api.BackupTarget{Location: "https://s3.example.com/bucket", AccessKey: "access", SecretKey: "the secret key"},
	Secret:    strings.Repeat("s", 64),
	Recipient: "age1recovery",
}

// mesh is a simulated control plane with the nodes n1 to n3. The module shop has a volume on n1 and a database on n2,
// which worker shares. The test plays the hosts and the releases.
type mesh struct {
	*simulator.Simulation
	t          *testing.T
	sealingKey []byte
	stored     map[string][]api.DataBackup // at the target, by module
	log        []string                    // what was done, such as "n1 backup.save" or "stop shop"
	broken     string                      // the log entry that fails, once
	missing    string                      // the name of the part that does not exist
	down       string                      // the node that neither reports nor responds
	access     command.BackupAccess        // of the last command
	keep       api.BackupRetention         // of the last expiry
}

func newMesh(t *testing.T) *mesh {
	t.Parallel()
	m := &mesh{t: t, stored: map[string][]api.DataBackup{}}
	capacityExt, err := capacity.New(capacity.Config{})
	m.check(err)
	commands := dispatch.New(dispatch.Config{}).Extension()
	commands.Requires, commands.Reconcilers = nil, commands.Reconcilers[:1]
	commands.Reconcilers[0].Run = func(context.Context, *extension.Run, string) (string, error) { return extension.Done, nil }
	inventoryExt := inventory.New(inventory.Config{}).Extension()
	inventoryExt.Start, inventoryExt.Stop, inventoryExt.Reconcilers = nil, nil, nil // these need a broker
	others := []extension.Extension{
		{Name: "others", Catalog: extension.Catalog{Actions: []string{api.NodeList.Action, api.BackupShow.Action, api.BackupWrite.Action}, ResourceTypes: []string{"module"}}},
		nodes.Extension(), inventoryExt, capacityExt.Extension(), tenancy.Extension(), secrets.New(secrets.Config{Key: make([]byte, 32)}).Extension(),
		{Name: "delivery", Migrations: delivery.Migrations()}, commands, jobs.Extension(), {Name: "backup", Migrations: backup.Migrations()},
		{Name: "releases", Gives: extension.Ports{Workflows: releases{m}}, Migrations: []extension.Migration{
			{Name: "releases/0001_releases", SQL: `CREATE TABLE releases (id bigint GENERATED ALWAYS AS IDENTITY, status jsonb)`},
		}},
	}
	for i := range others { // periodic work would slow down each simulated day
		others[i].Reconcilers = slices.DeleteFunc(others[i].Reconcilers, func(r extension.Reconciler) bool { return len(r.Periodic) > 0 })
	}
	m.Simulation = simulator.New(t, extension.Config{Extensions: append(others, Extension(Config{
		MoveReplica: capacityExt.MoveReplica,
		MeshBackup:  func(context.Context, *extension.Context, string) (api.File, error) { return nil, nil },
	}))})
	m.addNodes()
	m.addModules()
	m.exec(`INSERT INTO mesh.recovery_key (recipient, made_by) VALUES ($1, '')`, target.Recipient)
	m.finish(do(m, api.BackupTargetSet, target))
	m.log = nil
	return m
}

func (m *mesh) addNodes() {
	private, public, err := pki.NewSealingKey()
	m.check(err)
	m.sealingKey = private
	m.exec(`
INSERT INTO mesh.nodes (name, address, identity, sealing_key, fingerprint, capabilities) SELECT unnest('{n1,n2,n3}'::text[]), '', '', $1, '', $2`,
		public, []string{command.CapabilityBackups, schema.CapabilityContainers, schema.CapabilityApplications, schema.CapabilityReleases})
	m.exec(`INSERT INTO mesh.node_health (node, healthy) SELECT name, true FROM mesh.nodes`)
}

func (m *mesh) addModules() {
	server := schema.Resource{ID: "server", Type: schema.TypeContainer}
	client := server
	client.Env = map[string]string{"URL": "${provision.postgresql.url}"}
	shop := client
	shop.Mounts = []schema.Mount{{Volume: "files", Target: "/data"}, {Volume: "cache", Target: "/cache", Disposable: true}}
	server.Mounts = []schema.Mount{{Source: "/pg/data", Target: "/data"}}
	requires := []schema.Requirement{{Name: postgresProvision}}
	m.inTx(func(ctx context.Context, tx pgx.Tx) (err error) {
		for node, manifest := range map[string]schema.Manifest{
			"n1": {Module: "shop", Requires: requires, Resources: []schema.Resource{shop}},
			"n3": {Module: "worker", Requires: requires, Resources: []schema.Resource{client}},
			"n2": {
				Module: "postgres", Provides: []schema.Provision{{Name: postgresProvision, Scope: "mesh", Port: 5432, Grants: "/pg/grants"}},
				Resources: []schema.Resource{server, {ID: "receipts", Type: schema.TypeDirectory, Path: "/pg/grants/receipts"}},
			},
		} {
			digest := schema.Digest([]byte(manifest.Module))
			err = errors.Join(err, inventory.RecordManifest(ctx, tx, digest, manifest, ""),
				inventory.PutAssignment(ctx, tx, api.Assignment{Module: manifest.Module, Node: node, Origin: inventory.OriginHand}))
			_, pushErr := tx.Exec(ctx, `
INSERT INTO mesh.declarations (node, epoch, generation, hash, body, pushed_by, pushed_at) VALUES ($1, 1, 1, '', $2, '', mesh.mesh_now())`,
				node, schema.Declaration{Modules: map[string]string{manifest.Module: digest}})
			err = errors.Join(err, pushErr)
		}
		database := compose.Database{Module: "shop", Provision: postgresProvision, Provider: "postgres", Node: "n2", Name: "shop", Shared: true, Exists: true}
		return errors.Join(err, inventory.RecordDatabase(ctx, tx, database),
			inventory.SetShares(ctx, m.Context(), tx, "worker", map[string]string{postgresProvision: "shop"}))
	})
}

// releases ends each release at once.
type releases struct{ *mesh }

func (r releases) Abort(context.Context, pgx.Tx, string) error { return errors.ErrUnsupported }

func (r releases) Start(ctx context.Context, tx pgx.Tx, _ string, input any) (id string, err error) {
	in := input.(api.ReleaseWorkflow)
	status := api.Release{State: api.ReleaseSucceeded}
	if action, _, _ := strings.Cut(in.Reason, " "); !r.record(action + " " + in.Module) {
		status = api.Release{State: api.ReleaseRolledBack, Message: "it is broken"}
	}
	err = tx.QueryRow(ctx, `INSERT INTO mesh.releases (status) VALUES ($1) RETURNING id::text`, status).Scan(&id)
	return id, err
}

func (m *mesh) record(entry string) (ok bool) {
	if m.log = append(m.log, entry); entry != m.broken {
		return true
	}
	m.broken = ""
	return false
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

func (m *mesh) inTx(fn func(context.Context, pgx.Tx) error) {
	m.t.Helper()
	m.check(m.Context().Transact(m.t.Context(), func(tx pgx.Tx) error { return fn(m.t.Context(), tx) }))
}

func do[In, Out any](m *mesh, call api.Call[In, Out], in In) Out {
	m.t.Helper()
	out, err := call.Do(m.t.Context(), m, in)
	m.check(err)
	return out
}

func wantError[In, Out any](m *mesh, call api.Call[In, Out], in In, want string) {
	m.t.Helper()
	if _, err := call.Do(m.t.Context(), m, in); !strings.Contains(fmt.Sprint(err), want) {
		m.t.Errorf("%s(%+v): error = %v, want %q", call.Method, in, err, want)
	}
}

// skip lets time pass without a controller, and then starts one.
func (m *mesh) skip(d time.Duration) {
	m.Hosts = nil
	m.Advance(d)
	m.exec(`UPDATE mesh.node_health SET heard = mesh.mesh_now() WHERE node <> $1`, m.down)
	m.AddController()
	m.Settle()
}

// respond runs the pending commands, and lets the controller continue.
func (m *mesh) respond() {
	m.t.Helper()
	m.Settle()
	rows, err := m.Store.Query(m.t.Context(), `SELECT id, node, kind, payload FROM mesh.commands WHERE ended_at IS NULL AND node <> $1 ORDER BY key`, m.down)
	m.check(err)
	pending, err := pgx.CollectRows(rows, pgx.RowToStructByPos[struct {
		ID, Node, Kind string
		In             command.BackupIn
	}])
	m.check(err)
	for _, c := range pending {
		state, result := command.StateFailed, []byte(nil)
		if m.record(c.Node + " " + c.Kind) {
			state = command.StateSucceeded
			result, err = json.Marshal(m.runCommand(c.Kind, c.In))
			m.check(err)
		}
		m.exec(`UPDATE mesh.commands SET state = $2, result = $3, message = 'it is broken', ended_at = mesh.mesh_now() WHERE id = $1`, c.ID, state, result)
	}
	m.inTx(func(ctx context.Context, tx pgx.Tx) error {
		return m.Context().Work.EnqueueMany(ctx, tx, workAdvance, []string{"shop", api.MeshBackups})
	})
	m.Settle()
}

func (m *mesh) runCommand(kind string, in command.BackupIn) (out command.BackupOut) {
	access, err := pki.Open(m.sealingKey, in.Access)
	m.check(errors.Join(err, json.Unmarshal(access, &m.access)))
	for _, part := range in.Parts {
		if kind == command.BackupSave.Name {
			if part.Name == m.missing {
				continue
			}
			part.Snapshot = "snapshot"
		}
		if part.Snapshot == "" {
			m.t.Errorf("%s of %s names no snapshot", kind, part)
		}
		out.Parts = append(out.Parts, part.BackupPart)
	}
	if kind == command.BackupRecord.Name {
		m.stored[in.Module] = slices.Insert(m.stored[in.Module], 0, api.DataBackup{ID: in.Run, Time: in.Time, Parts: out.Parts})
	}
	if kind == command.BackupExpire.Name {
		m.keep = in.Keep
	}
	out.Backups = m.stored[in.Module]
	return out
}

// finish responds to commands until a run has ended.
func (m *mesh) finish(run api.BackupRun) api.BackupRun {
	m.t.Helper()
	for range 50 {
		m.respond()
		if run = do(m, api.BackupRunShow, api.BackupRunRef{Module: run.Module, ID: run.ID}); run.State != api.RunRunning {
			return run
		}
	}
	m.t.Fatalf("the run has not ended: %+v", run)
	return run
}

func (m *mesh) backUp() {
	m.t.Helper()
	m.wantRun(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0], "", "n2 backup.save, n1 backup.save, n2 backup.record, n2 backup.expire")
}

// wantRun finishes a run, and compares its message and what it has done.
func (m *mesh) wantRun(run api.BackupRun, message, log string) {
	m.t.Helper()
	if run = m.finish(run); run.Message != message || (run.State == api.RunSucceeded) != (message == "") {
		m.t.Errorf("the run %s with the message %q, want %q", run.State, run.Message, message)
	}
	if got, want := strings.Join(m.log, ", "), strings.Join(strings.Fields(log), " "); got != want {
		m.t.Errorf("steps:\n%s\nwant:\n%s", got, want)
	}
	m.log = nil
}

// wantLayout compares the assignments, the database's node and the stopped modules.
func (m *mesh) wantLayout(want string) {
	m.t.Helper()
	var got string
	m.check(m.Store.QueryRow(m.t.Context(), `
SELECT concat_ws(' ', (SELECT string_agg(module || '@' || node, ' ' ORDER BY module, node) FROM mesh.assignments),
  (SELECT string_agg('database@' || node, ' ') FROM mesh.databases), (SELECT string_agg('stopped:' || module, ' ' ORDER BY module) FROM mesh.stopped_modules))`).Scan(&got))
	if got != want {
		m.t.Errorf("layout = %q, want %q", got, want)
	}
}

func (m *mesh) wantFindings(want ...string) {
	m.t.Helper()
	findings, err := checkBackups(m.t.Context(), m.Context())
	m.check(err)
	var got []string
	for _, f := range findings {
		got = append(got, f.Check+": "+f.Message)
	}
	if !slices.Equal(got, want) {
		m.t.Errorf("findings = %q, want %q", got, want)
	}
}
