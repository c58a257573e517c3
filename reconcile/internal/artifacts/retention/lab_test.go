package retention_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/retention"
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

func TestMain(m *testing.M) { testenv.Run(m, registrytest.Leaks()) }

// retentionFixture is a registry and a minimal controller that runs the retention extension.
type retentionFixture struct {
	t            *testing.T
	store        *registrytest.Registry
	client       *registry.Client
	pool         *store.Pool
	host         *extension.Host
	scanInterval time.Duration // 0 disables periodic scans
	automatic    bool
	plugins      []extension.Extension
}

func newRetentionFixture(t *testing.T, from *registrytest.Registry, plugins ...extension.Extension) *retentionFixture {
	t.Helper()
	pool, err := store.Open(t.Context(), testenv.Database(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	l := &retentionFixture{t: t, store: from, client: from.Client(t), pool: pool, plugins: plugins}
	l.host = l.startController(l.newRegistryClient)
	return l
}

// clientFactory creates a controller's registry client.
type clientFactory = func(context.Context, inventory.Queryer) (*registry.Client, error)

func (l *retentionFixture) newRegistryClient(context.Context, inventory.Queryer) (*registry.Client, error) {
	return registry.NewClient(l.clientConfig())
}

// clientConfig returns a client configuration with the permissions that retention needs.
func (l *retentionFixture) clientConfig() registry.Config {
	config := l.store.Config()
	config.Token = l.store.Token("*", registry.ActionPull, registry.ActionDelete, registry.ActionList, registry.ActionCollect)
	config.Attempts, config.Delay = 3, time.Millisecond
	return config
}

// databaseOnlyExtension returns e with only its migrations and database queries, so that it runs without a
// broker.
func databaseOnlyExtension(e extension.Extension) extension.Extension {
	return extension.Extension{Name: e.Name, Migrations: e.Migrations, References: e.References, Gives: e.Gives}
}

// startController starts a controller on the fixture's database. Several can run at once.
func (l *retentionFixture) startController(client clientFactory) *extension.Host {
	l.t.Helper()
	scheduler, err := capacity.New(capacity.Config{})
	if err != nil {
		l.t.Fatal(err)
	}
	host, err := extension.New(extension.Config{
		Store: l.pool, Mesh: "lab", Plugins: l.plugins, Extensions: []extension.Extension{
			databaseOnlyExtension(inventory.New(inventory.Config{}).Extension()),
			databaseOnlyExtension(secrets.New(secrets.Config{}).Extension()),
			databaseOnlyExtension(builds.New(builds.Config{}).Extension()),
			databaseOnlyExtension(delivery.New(delivery.Config{}).Extension()),
			databaseOnlyExtension(scheduler.Extension()),
			retention.New(retention.Config{Registry: client, Interval: l.scanInterval, Automatic: l.automatic}).Extension(),
		},
	})
	if err == nil {
		err = host.Initialize(l.t.Context())
	}
	if err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(func() { l.stopController(host) })
	return host
}

func (l *retentionFixture) stopController(host *extension.Host) {
	if err := host.Stop(l.t.Context()); err != nil && l.t.Context().Err() == nil {
		l.t.Error(err)
	}
}

func (l *retentionFixture) transact(fn func(tx pgx.Tx) error) {
	l.t.Helper()
	if err := l.host.Context().Transact(l.t.Context(), fn); err != nil {
		l.t.Fatal(err)
	}
}

func (l *retentionFixture) execSQL(sql string, args ...any) {
	l.t.Helper()
	if _, err := l.pool.Exec(l.t.Context(), sql, args...); err != nil {
		l.t.Fatal(err)
	}
}

// publishModule pushes a module version to the registry without recording a build.
func (l *retentionFixture) publishModule(module, version string) schema.Result {
	l.t.Helper()
	r, err := reconciletest.Publish(l.t.Context(), l.client, module, version)
	if err != nil {
		l.t.Fatal(err)
	}
	return r
}

// buildVersions publishes and records each version. The last one becomes current.
func (l *retentionFixture) buildVersions(module string, versions ...string) (results []schema.Result) {
	l.t.Helper()
	for _, version := range versions {
		r := l.publishModule(module, version)
		r.Started = r.Started.Add(time.Duration(len(results)) * time.Second)
		l.transact(func(tx pgx.Tx) error { return builds.Adopt(l.t.Context(), tx, "test", r) })
		results = append(results, r)
	}
	return results
}

func (l *retentionFixture) addNode(name string) {
	l.t.Helper()
	l.transact(func(tx pgx.Tx) error {
		return inventory.PutNode(l.t.Context(), tx, api.NodeAddIn{
			Name: name, Address: "10.0.0.1", Identity: make([]byte, 32), SealingKey: []byte(fmt.Sprintf("%-32s", name)),
		})
	})
	l.execSQL(`INSERT INTO mesh.node_state (node, hash, document) VALUES ($1, '', '{}')`, name)
}

// recordPushedDeclaration records that the module version in build result r was pushed to node, as the node's
// next generation.
func (l *retentionFixture) recordPushedDeclaration(node string, r schema.Result) (generation int64) {
	l.t.Helper()
	if err := l.pool.QueryRow(l.t.Context(), `SELECT pushed + 1 FROM mesh.node_state WHERE node = $1`, node).Scan(&generation); err != nil {
		l.t.Fatal(err)
	}
	body, err := schema.Encode(schema.Declaration{
		Schema: 1, Node: node, Epoch: 1, Generation: generation, Hash: r.Digest,
		Modules: map[string]string{r.Module: r.Digest}, Resources: r.Manifest.Resources,
	})
	if err != nil {
		l.t.Fatal(err)
	}
	l.execSQL(`
WITH latest AS (UPDATE mesh.node_state SET pushed = $2, pushed_hash = $3 WHERE node = $1)
INSERT INTO mesh.declarations (node, epoch, generation, hash, body, pushed_by) VALUES ($1, 1, $2, $3, $4, 'anna')`,
		node, generation, r.Digest, body)
	l.transact(func(tx pgx.Tx) error { return delivery.CatchUp(l.t.Context(), tx) })
	return generation
}

// reportApplied records that a node has applied a generation.
func (l *retentionFixture) reportApplied(node string, generation int64) {
	l.t.Helper()
	l.execSQL(`
INSERT INTO mesh.reports (node, epoch, sequence, seen, applied, body) VALUES ($1, 1, $2, $2, $2, '{}')
ON CONFLICT (node) DO UPDATE SET sequence = $2, seen = $2, applied = $2`, node, generation)
}

// callAPI calls a controller method as an operator with all permissions.
func callAPI[In, Out any](l *retentionFixture, host *extension.Host, c api.Call[In, Out], in In) (Out, error) {
	l.t.Helper()
	return c.Do(l.t.Context(), reconciletest.Operator{Host: host}, in)
}

// createRetentionPlan requests a retention plan and waits for it.
func (l *retentionFixture) createRetentionPlan(in api.RegistryPlanIn) api.Retention {
	l.t.Helper()
	in.Keep = max(in.Keep, 1)
	for {
		out, err := callAPI(l, l.host, api.RegistryPlan, in)
		if err != nil {
			l.t.Fatal(err)
		}
		if out.State != api.RetentionLooking {
			return out
		}
		in.ID = out.ID
	}
}

// applyRetentionPlan confirms a retention plan and waits until its deletions finish.
func (l *retentionFixture) applyRetentionPlan(id string) api.Retention {
	l.t.Helper()
	for {
		out, err := callAPI(l, l.host, api.RegistryRetain, api.RegistryRetainIn{ID: id})
		if err != nil {
			l.t.Fatal(err)
		}
		if out.State == api.RetentionDone || out.State == api.RetentionFailed {
			return out
		}
	}
}

// planAndApply runs retention and checks that every planned deletion succeeded.
func (l *retentionFixture) planAndApply(in api.RegistryPlanIn) api.Retention {
	l.t.Helper()
	plan := l.createRetentionPlan(in)
	out := l.applyRetentionPlan(plan.ID)
	if out.State != api.RetentionDone || out.Deleted != plan.Plan.Goes || out.Trouble != "" {
		l.t.Fatalf("want %d deletions without errors, got %+v", plan.Plan.Goes, out)
	}
	return out
}

// expectPullable checks that the registry still serves all the content of each build.
func (l *retentionFixture) expectPullable(results ...schema.Result) {
	l.t.Helper()
	for _, r := range results {
		if err := reconciletest.Pull(l.t.Context(), l.client, r.Module, r.Digest); err != nil {
			l.t.Errorf("pull %s at commit %s: %v", r.Module, r.Commit, err)
		}
	}
}

// expectDeleted checks that the modules' manifests and images are gone from the registry.
func (l *retentionFixture) expectDeleted(results ...schema.Result) {
	l.t.Helper()
	for _, r := range results {
		image := r.Manifest.Artifacts["server"].Digest
		if err := l.client.Resolve(l.t.Context(), registry.ManifestRepository(r.Module), r.Digest); !registry.NotFound(err) {
			l.t.Errorf("resolve %s at commit %s = %v, want not found", r.Module, r.Commit, err)
		}
		if err := l.client.Resolve(l.t.Context(), registry.ImageRepository(r.Module, "server"), image); !registry.NotFound(err) {
			l.t.Errorf("resolve image of %s at commit %s = %v, want not found", r.Module, r.Commit, err)
		}
	}
}

// expectAPIError checks that err has the given code and that its message contains all of words.
func expectAPIError(t *testing.T, err error, code string, words ...string) {
	t.Helper()
	var refused *api.Error
	if !errors.As(err, &refused) || refused.Code != code {
		t.Fatalf("got %v, want %s", err, code)
	}
	for _, word := range words {
		if !strings.Contains(refused.Message, word) {
			t.Errorf("message %q does not contain %q", refused.Message, word)
		}
	}
}
