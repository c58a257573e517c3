package appbackup

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/test/history"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/iam"
	"github.com/mesh-control/mesh/reconcile/internal/access/tenancy"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/data/backup"
	"github.com/mesh-control/mesh/reconcile/internal/machines/dispatch"
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/nodehealth"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/reconcile/internal/network/routing"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/desired"
	"github.com/mesh-control/mesh/reconcile/internal/release/jobs"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
	"github.com/mesh-control/mesh/reconcile/internal/release/removal"
	storedoperations "github.com/mesh-control/mesh/reconcile/internal/workflows/operations"
	"github.com/mesh-control/mesh/reconcile/simulator"
	"github.com/mesh-control/mesh/schema"
)

func TestMain(m *testing.M) { simulator.Main(m) }

var target = api.BackupTargetIn{
	Target:    api.BackupTarget{Location: "https://s3.example.com/bucket", AccessKey: "access", SecretKey: "the secret key"},
	Secret:    strings.Repeat("s", 64),
	Recipient: "age1recovery",
}

// nightly is the policy of the test meshes, so that few scheduled backups come between the steps of a test.
var nightly = api.BackupPolicy{Schedule: "17 3 * * *", Keep: defaultPolicy.Keep}

var nodeNames = []string{"n1", "n2", "n3", "n4"}

// mesh is a controller with its real scheduler, releases and jobs, on a simulated clock. The test plays the hosts.
type mesh struct {
	*simulator.Simulation
	t     *testing.T
	epoch int64

	hosts      map[string]*host
	stored     map[string][]api.DataBackup // at the target, by module
	snapshots  map[string][]int            // the writes in each
	writes     []history.Write             // that were acknowledged, by number
	serving    bool                        // each replica attempts a write in each tick
	holdJobs   bool                        // jobs keep running
	log        []string                    // what the hosts did, such as "n1 backup.save" or "n1 stop shop"
	broken     string                      // the log entry that fails, once
	targetDown bool                        // every backup command fails
	targetSlow bool                        // no upload ends
	missing    string                      // the name of the part that does not exist
	access     command.BackupAccess        // of the last command
	keep       api.BackupRetention         // of the last expiry
	applied    map[string]bool             // the manifests that some host has applied
	swaps      map[string]int              // by run: the number of writes before its last swap
	deleted    []int                       // the writes that a host has deleted on command

	records       map[string][]byte // the versions at the target, by their path at the controller
	config        Config
	commands      map[string]command.BackupIn // the last one of each kind
	keeping       []string                    // the commands that were to keep a database
	encryptedTo   string                      // the public key of the mesh's last backup
	registryLost  bool                        // the registry has no content
	rehearsal     bool                        // the next restore of the mesh starts one
	slowToCompose bool                        // a step of an operation times out waiting for the declarations
}

func newEmptyMesh(t *testing.T) *mesh {
	t.Parallel()
	return newSerialMesh(t)
}

// newSerialMesh returns a mesh with a backup target, and postgres assigned to n2.
func newSerialMesh(t *testing.T) *mesh {
	m := &mesh{
		t: t, epoch: 1, hosts: map[string]*host{}, commands: map[string]command.BackupIn{},
		stored: map[string][]api.DataBackup{}, snapshots: map[string][]int{}, applied: map[string]bool{}, swaps: map[string]int{},
	}
	m.Simulation = simulator.New(t, extension.Config{Extensions: m.extensions()})
	for _, node := range nodeNames {
		m.addHost(node)
	}
	m.record(postgres())
	do(m, api.AssignmentAdd, api.AssignIn{Module: "postgres", Node: "n2"})
	m.exec(`INSERT INTO mesh.recovery_key (recipient, made_by) VALUES ($1, '')`, target.Recipient)
	m.finish(do(m, api.BackupTargetSet, target))
	do(m, api.BackupPolicySet, nightly)
	m.exec(`DELETE FROM mesh.due_backups`)
	return m
}

// newMesh returns a mesh in which shop has a volume on n1 and a database on n2, which worker on n3 shares.
func newMesh(t *testing.T) *mesh {
	m := newEmptyMesh(t)
	m.record(application("shop", "1", withVolume))
	m.record(application("worker", "1"))
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n1")
	m.assignAndDeploy(api.AssignIn{Module: "worker", Shares: map[string]string{survey.PostgresProvision: "shop"}}, "n3")
	return m
}

// newReplicatedMesh returns a mesh in which shop has jobs, replicas on n1 and n3, and only a database, on n2.
func newReplicatedMesh(t *testing.T) *mesh {
	m := newEmptyMesh(t)
	m.record(application("shop", "1", withJobs))
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n1", "n3")
	m.serving = true
	m.tick()
	return m
}

func postgres() schema.Manifest {
	return schema.Manifest{
		Module: "postgres", Provides: []schema.Provision{{Name: survey.PostgresProvision, Scope: "mesh", Port: 5432, Grants: "/pg/grants"}},
		Resources: []schema.Resource{
			{ID: "server", Type: schema.TypeContainer, Image: "postgres", Mounts: []schema.Mount{{Source: "/pg/data", Target: "/data"}}},
			{ID: "receipts", Type: schema.TypeDirectory, Path: "/pg/grants/receipts"},
		},
	}
}

func application(module, version string, options ...func(*schema.Manifest)) schema.Manifest {
	manifest := schema.Manifest{
		Module: module, Requires: []schema.Requirement{{Name: survey.PostgresProvision}}, Secrets: map[string]string{survey.PostgresProvision: "/etc/" + module},
		Resources: []schema.Resource{{ID: "server", Type: schema.TypeContainer, Image: module, Env: map[string]string{"VERSION": version}}},
	}
	for _, apply := range options {
		apply(&manifest)
	}
	return manifest
}

func withVolume(m *schema.Manifest) {
	m.Resources[0].Mounts = []schema.Mount{{Volume: "files", Target: "/data"}, {Volume: "cache", Target: "/cache", Disposable: true}}
}

func withJobs(m *schema.Manifest) {
	job := schema.Resource{ID: "import", Type: schema.TypeJob, Image: m.Module, Env: m.Resources[0].Env}
	migrate := job
	migrate.ID, migrate.When = "migrate", schema.WhenRelease
	m.Resources = append(m.Resources, job, migrate)
}

// extensions returns the controller's extensions, without the parts that need a broker.
func (m *mesh) extensions() []extension.Extension {
	capacityExt, err := capacity.New(capacity.Config{})
	m.check(err)
	secretStore := secrets.New(secrets.Config{Mesh: "lab", Key: make([]byte, 32)})
	deliveryExt := delivery.New(delivery.Config{Key: ed25519.NewKeyFromSeed(make([]byte, 32)), Epoch: m.epoch})
	composer := desired.Composer{Secrets: secretStore}
	releasesExt, rolloutsExt := releases.Extensions(releases.Config{Delivery: deliveryExt, Composer: composer, Points: Points{&m.config}})
	advanceRelease := releasesExt.Reconcilers[0].Run
	releasesExt.Reconcilers[0].Run = func(ctx context.Context, run *extension.Run, key string) (string, error) {
		m.compose() // the release would wait for a worker to do so
		return advanceRelease(ctx, run, key)
	}
	broker := httptest.NewServer(http.NotFoundHandler()) // has no accounts to delete
	m.t.Cleanup(broker.Close)
	inventoryExt := inventory.New(inventory.Config{Admin: bus.Admin{URL: broker.URL}}).Extension()
	inventoryExt.SelfCheck = nil
	others := []extension.Extension{
		nodehealth.Extension(), withoutBroker(inventoryExt), capacityExt.Extension(), tenancy.ExtensionWith(storedoperations.DescribeTenant),
		iam.Extension(), secretStore.Extension(),
		{
			Name: "builds", Migrations: builds.Migrations(),
			Catalog: extension.Catalog{Actions: []string{api.BackupShow.Action, api.BackupWrite.Action}, ResourceTypes: []string{"module"}},
		},
		withoutBroker(deliveryExt.Extension()), {Name: "quorum"}, withoutBroker(dispatch.New(dispatch.Config{}).Extension()), jobs.Extension(),
		composer.Extension(), routing.Extension("lab", routing.NewGateway()), releasesExt, rolloutsExt,
		removal.Extension(), m.operationsExtension(),
		{Name: "backup", Migrations: backup.Migrations()},
		{Name: "streams", Catalog: extension.Catalog{Actions: []string{api.TunnelImport.Action}}},
	}
	for _, e := range others {
		for i := range e.Reconcilers {
			e.Reconcilers[i].Periodic = nil // the clock would stop at each of their times
		}
	}
	m.config = Config{
		Releases: releasesExt.Gives.Workflows, MoveReplica: capacityExt.MoveReplica,
		Placements: capacityExt.Placements, Secrets: secretStore, Registry: m.registryClient,
		Delivery: deliveryExt,
		MeshBackup: func(_ context.Context, _ *extension.Context, _ api.BackupRun, recipient string) (api.File, error) {
			m.encryptedTo = recipient
			return nil, nil
		},
	}
	return append(others, Extension(m.config))
}

// operationsExtension composes declarations beside a running step, which can change assignments and then wait for a worker.
func (m *mesh) operationsExtension() extension.Extension {
	e := storedoperations.Extension(Points{&m.config}, nil) // no test promotes a build
	advance := e.Reconcilers[0].Run
	e.Reconcilers[0].Run = func(ctx context.Context, run *extension.Run, key string) (string, error) {
		var worker sync.WaitGroup
		defer worker.Wait()
		running, stop := context.WithCancel(ctx)
		defer stop()
		worker.Go(func() {
			for !m.slowToCompose && backoff.Sleep(running, 100*time.Millisecond) {
				m.compose()
			}
		})
		return advance(ctx, run, key)
	}
	return e
}

// withoutBroker relies on runDue, which leaves out the work that would publish messages.
func withoutBroker(e extension.Extension) extension.Extension {
	e.Start, e.Stop = nil, nil
	return e
}

// compose runs the placements and compositions that are due.
func (m *mesh) compose() { m.runDue(extension.PlaceKind, extension.ComposeKind) }

// runDue runs work of the given kinds until none is due. Unlike Settle, it spends no time on the other kinds.
func (m *mesh) runDue(kinds ...string) {
	for {
		var due []string
		m.check(m.Store.QueryRow(m.t.Context(),
			`SELECT ARRAY(SELECT DISTINCT kind FROM mesh.work WHERE kind = ANY($1) AND due <= mesh.mesh_now() ORDER BY 1)`, kinds).Scan(&due))
		ran := 0
		for _, kind := range due {
			n, err := m.Hosts[0].Tick(m.t.Context(), kind)
			m.check(err)
			ran += n
		}
		if ran == 0 {
			return
		}
	}
}

// restartController replaces the controller with one that remembers nothing.
func (m *mesh) restartController() {
	m.check(m.Hosts[0].Stop(m.t.Context()))
	controller, err := extension.New(extension.Config{
		Store: m.Store, Manual: true, Clock: m.Simulation, ID: "controller-1", Extensions: m.extensions(),
		Log: slog.New(slog.NewTextHandler(m.t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	m.check(err)
	m.check(controller.Initialize(m.t.Context()))
	m.check(controller.Beat(m.t.Context()))
	m.Hosts[0] = controller
}

// backUpMesh copies the controller's tables, and returns a function that restores the mesh from that copy.
func (m *mesh) backUpMesh() (restore func()) {
	const tablesSQL = `
SELECT ARRAY(SELECT tablename::text FROM pg_tables WHERE schemaname = 'mesh'
  AND tablename NOT IN ('simulated_clock', 'restores', 'restore_hooks', 'mesh_migrations', 'outbox', 'audit_records'))`
	var tables []string
	m.check(m.Store.QueryRow(m.t.Context(), tablesSQL).Scan(&tables))
	var queries []string
	for _, table := range tables {
		queries = append(queries, fmt.Sprintf(`(SELECT coalesce(json_agg(t), '[]')::text FROM mesh.%s t)`, table))
	}
	var rows []string
	m.check(m.Store.QueryRow(m.t.Context(), `SELECT ARRAY[`+strings.Join(queries, ", ")+`]`).Scan(&rows))
	return func() {
		m.inTx(func(ctx context.Context, tx pgx.Tx) error {
			var batch pgx.Batch
			batch.Queue(`SET LOCAL session_replication_role = replica`) // skips the foreign keys
			for i, table := range tables {
				if batch.Queue(`DELETE FROM mesh.` + table); rows[i] != "[]" {
					batch.Queue(fmt.Sprintf(`INSERT INTO mesh.%s OVERRIDING SYSTEM VALUE SELECT * FROM json_populate_recordset(NULL::mesh.%[1]s, $1::text::json)`, table), rows[i])
				}
			}
			return tx.SendBatch(ctx, &batch).Close()
		})
		m.epoch++
		m.restartController()
		m.inTx(func(ctx context.Context, tx pgx.Tx) error {
			return m.Hosts[0].RecordRestore(ctx, tx, extension.Restore{Epoch: m.epoch, Rehearsal: m.rehearsal})
		})
		m.exec(`UPDATE mesh.manifests SET lost = false`) // as after mesh build --behind
		for _, h := range m.hosts {
			h.changed = true // it reconnects
		}
	}
}

// record stores a build.
func (m *mesh) record(manifest schema.Manifest) {
	text, err := schema.Canonical(manifest)
	m.check(err)
	m.inTx(func(ctx context.Context, tx pgx.Tx) error {
		if err := inventory.RecordManifest(ctx, tx, schema.Digest(text), manifest, ""); err != nil {
			return err
		}
		return inventory.InvalidateUsers(ctx, m.Context(), tx, manifest.Module)
	})
}

func (m *mesh) assignAndDeploy(in api.AssignIn, nodes ...string) {
	m.t.Helper()
	for _, in.Node = range nodes {
		do(m, api.AssignmentAdd, in)
	}
	m.release(api.ReleaseIn{Module: in.Module})
	m.log = nil
}

// release runs a release, which must succeed.
func (m *mesh) release(in api.ReleaseIn) {
	m.t.Helper()
	if r := m.finishRelease(do(m, api.ReleaseStart, in)); r.State != api.ReleaseSucceeded {
		m.t.Fatalf("release = %+v, want a success", r)
	}
}

func (m *mesh) finishRelease(r api.Release) api.Release {
	m.t.Helper()
	m.until("the release has ended", func() bool {
		r = m.showRelease(r.ID)
		return r.Done()
	})
	return r
}

func (m *mesh) showRelease(id int64) (r api.Release) {
	m.check(m.Store.QueryRow(m.t.Context(), `SELECT status FROM mesh.releases WHERE id = $1`, id).Scan(&r))
	return r
}

// pushBehind pushes every node that is behind, and returns the results.
func (m *mesh) pushBehind() []api.NodePush {
	plans := map[string]string{}
	for _, plan := range do(m, api.DeliveryPlan, api.PlanIn{Behind: true}).Nodes {
		plans[plan.Node] = plan.Hash
	}
	if len(plans) == 0 {
		return nil
	}
	return do(m, api.DeliveryPush, api.PushIn{Plans: plans}).Nodes
}

// Post calls the API once the declarations have been composed, for which some methods would wait.
func (m *mesh) Post(ctx context.Context, path string, body []byte) ([]byte, error) {
	m.compose()
	return m.Simulation.Post(ctx, path, body)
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

// tick lets the controller and then each host do what is due.
func (m *mesh) tick() { m.skip(history.Tick) }

// skip is like tick, after a time in which the hosts only send their heartbeats.
func (m *mesh) skip(d time.Duration) {
	m.t.Helper()
	controllers := m.Hosts
	m.Hosts = nil
	m.Advance(d)
	m.Hosts = controllers
	connected := slices.DeleteFunc(slices.Clone(nodeNames), func(node string) bool { return !m.hosts[node].connected() })
	m.exec(`
WITH health AS (UPDATE mesh.node_health SET heard = mesh.mesh_now(), resumed_at = NULL WHERE node = ANY($1))
UPDATE mesh.reports SET received_at = mesh.mesh_now() WHERE node = ANY($1)`, connected)
	m.runController()
	m.playHosts()
}

func (m *mesh) runController() {
	m.runDue(extension.PlaceKind, extension.ComposeKind, "capacity.heal", "operation", "operation.tenant", "tenancy", "release", "jobs.advance", workAdvance, workPoints, workSweep,
		workRecover)
}

// until ticks until a condition holds.
func (m *mesh) until(description string, done func() bool) {
	m.t.Helper()
	for range 400 {
		if done() {
			return
		}
		m.tick()
	}
	m.t.Fatalf("timed out waiting until %s; the hosts did: %s", description, strings.Join(m.log, ", "))
}

// settle ticks until all runs, releases, jobs and operations have ended.
func (m *mesh) settle() {
	m.t.Helper()
	m.tick()
	m.until("everything has ended", func() (ended bool) {
		m.check(m.Store.QueryRow(m.t.Context(), `
SELECT NOT EXISTS (SELECT FROM mesh.backup_runs WHERE ended_at IS NULL UNION ALL SELECT FROM mesh.releases WHERE finished_at IS NULL
  UNION ALL SELECT FROM mesh.job_runs WHERE ended_at IS NULL UNION ALL SELECT FROM mesh.operations WHERE finished_at IS NULL)`).Scan(&ended))
		return ended
	})
}

func (m *mesh) untilLogged(entry string) {
	m.t.Helper()
	m.until(entry, func() bool { return slices.Contains(m.log, entry) })
}

func (m *mesh) show(run api.BackupRun) api.BackupRun {
	runs, err := queryRuns(m.t.Context(), m.Store, `WHERE id = $1`, run.ID)
	m.check(err)
	return runs[0].status()
}

// finish ticks until a run has ended.
func (m *mesh) finish(run api.BackupRun) api.BackupRun {
	m.t.Helper()
	m.until("the "+run.Kind+" has ended", func() bool { return m.show(run).State != api.RunRunning })
	return do(m, api.BackupRunShow, api.BackupRunRef{Module: run.Module, ID: run.ID})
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

// wantFix checks how the fix of the first finding about a module starts.
func (m *mesh) wantFix(check, module, want string) {
	m.t.Helper()
	findings, err := selfCheck(m.t.Context(), m.Context())
	m.check(err)
	i := slices.IndexFunc(findings, func(f api.Finding) bool { return f.Check == check && strings.Contains(f.Message, module) })
	if i < 0 || !strings.HasPrefix(findings[i].Fix, want) {
		m.t.Errorf("findings = %+v, want %s of %s with the fix %q", findings, check, module, want)
	}
}

func (m *mesh) wantFindings(want ...string) {
	m.t.Helper()
	findings, err := selfCheck(m.t.Context(), m.Context())
	m.check(err)
	var got []string
	for _, f := range findings {
		got = append(got, f.Check+": "+f.Message)
	}
	if !slices.Equal(got, want) {
		m.t.Errorf("findings = %q, want %q", got, want)
	}
}
