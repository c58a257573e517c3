package fleet_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

const (
	modulesPerNode = 50
	stepTimeout    = 15 * time.Minute
)

// fleet is a mesh with as many modules as nodes, and at least modulesPerNode. It is seeded with SQL that both releases' schemas accept.
type fleet struct {
	*controller
	nodes   []string
	modules int
	version int // of the last build
}

// startFleet returns a mesh of the first size hosts, which run their modules. The caller must call stop.
func startFleet(b *testing.B, p program, hosts *hosts, size int) *fleet {
	hosts.grow(size)
	c := startController(b, p, hosts)
	f := &fleet{controller: c, modules: max(size, modulesPerNode)}
	for _, host := range hosts.all[:size] {
		f.nodes = append(f.nodes, host.name)
	}
	_, key, err := pki.NewSealingKey()
	must(c.b, err)
	c.exec(`INSERT INTO mesh.registries (node, url, ca, fingerprint, in_use) VALUES ('', $1, 'none', 'sha256:aa', true)`,
		fmt.Sprintf("https://127.0.0.1:%d", testenv.FreePort(c.b))) // nothing pulls from it
	c.exec(`
INSERT INTO mesh.nodes (name, address, identity, sealing_key, fingerprint, platform, schema)
SELECT name, name || '.test', $2, $3, $4, 'linux/amd64', 1 FROM unnest($1::text[]) name`, f.nodes, []byte(publicIdentity), key, pki.KeyFingerprint(key))
	f.recordAccounts(hosts)
	f.storeBuilds(ingressManifest)
	f.rebuildModules(f.modules)
	c.exec(`
INSERT INTO mesh.assignments (node, module, origin)
SELECT 'n' || i, 'm' || (i + j) % $1, 'hand' FROM generate_series(0, $2::int - 1) i, generate_series(1, $3::int) j`,
		f.modules, size, modulesPerNode)
	f.install(hosts)
	return f
}

// recordAccounts keeps the controller from deleting the hosts' broker accounts as orphans, once it has run for ten minutes.
func (f *fleet) recordAccounts(hosts *hosts) {
	onBroker, err := hosts.admin.PasswordHashes(f.b.Context())
	must(f.b, err)
	var names, hashes []string
	for _, node := range f.nodes {
		name := bus.NodeName(node)
		names = append(names, name)
		hashes = append(hashes, onBroker[name])
	}
	f.exec(`INSERT INTO mesh.accounts (name, node, password_hash) SELECT * FROM unnest($1::text[], $2::text[], $3::text[])`, names, f.nodes, hashes)
}

// install gives each node its first declaration.
func (f *fleet) install(hosts *hosts) {
	hosts.each(hosts.all[:len(f.nodes)], func(ctx context.Context, h *host) error {
		return h.send(ctx, schema.Report{Resources: []schema.ResourceStatus{}})
	})
	f.await("all hosts have reported", `SELECT count(*) = $1 FROM mesh.reports`, len(f.nodes))
	f.exec(`ANALYZE`)
	f.compose(f.nodes)
	defer f.keepReachable()()
	f.push(len(f.nodes), modulesPerNode)
	f.awaitDueWork()
	f.exec(`ANALYZE`)
}

// pushBuilds builds count modules, and measures their push. The usage includes the work that the push leaves for the
// background, but its elapsed time does not.
func (f *fleet) pushBuilds(count int) usage {
	nodes := f.nodesOf(f.rebuildModules(count))
	f.compose(nodes)
	defer f.keepReachable()()
	stop := f.startMeasuring(fmt.Sprintf("push-%d", count))
	elapsed := f.push(len(nodes), min(count, modulesPerNode))
	f.awaitDueWork()
	used := stop()
	used.seconds = elapsed.Seconds()
	return used
}

func (f *fleet) nodesOf(modules []string) (nodes []string) {
	must(f.b, f.pool.QueryRow(f.b.Context(), `SELECT ARRAY(SELECT DISTINCT node FROM mesh.assignments WHERE module = ANY($1))`, modules).Scan(&nodes))
	return nodes
}

// uncheckedReleases counts the releases with a replica that was not scanned for written files.
func (f *fleet) uncheckedReleases() (count int) {
	must(f.b, f.pool.QueryRow(f.b.Context(), `SELECT count(*) FROM mesh.releases WHERE status->>'warnings' LIKE '%was not checked%'`).Scan(&count))
	return count
}

// rebuildModules gives count modules a new manifest with one container, a secret and a route.
func (f *fleet) rebuildModules(count int) (modules []string) {
	f.version++
	var manifests []schema.Manifest
	for i := range count {
		modules = append(modules, fmt.Sprintf("m%d", i))
		manifests = append(manifests, reconciletest.Manifest(modules[i], fmt.Sprint(f.version), func(m *schema.Manifest) {
			m.OwnSecrets = map[string]schema.OwnSecret{"key": {Path: "/etc/mesh/" + m.Module + "/key"}}
			m.Resources[0].Routes = []schema.Route{{Host: m.Module + ".example.org", Port: 8080}}
		}))
	}
	f.storeBuilds(manifests...)
	return modules
}

// ingressManifest is the module that routes add to each node. The simulated hosts do not start it.
var ingressManifest = reconciletest.Manifest(schema.IngressModule, "1", func(m *schema.Manifest) {
	m.Provides = []schema.Provision{{Name: schema.IngressProvision, Scope: "node"}}
	m.Resources = []schema.Resource{{ID: "server", Type: schema.TypeService, Exec: "/mesh-ingress"}}
})

func (f *fleet) storeBuilds(manifests ...schema.Manifest) {
	var modules, digests, documents []string
	for _, manifest := range manifests {
		document, err := schema.Canonical(manifest)
		must(f.b, err)
		modules = append(modules, manifest.Module)
		digests = append(digests, schema.Digest(document))
		documents = append(documents, string(document))
	}
	f.exec(`
WITH built AS (
  INSERT INTO mesh.manifest_documents (module, digest, document) SELECT * FROM unnest($1::text[], $2::text[], $3::text[]::jsonb[]) RETURNING *)
INSERT INTO mesh.manifests (module, digest, document, build) SELECT module, digest, document, 'bench' FROM built
ON CONFLICT (module) DO UPDATE SET digest = excluded.digest, document = excluded.document`, modules, digests, documents)
}

// compose invalidates nodes, as a build does, and waits until their declarations are stored.
func (f *fleet) compose(nodes []string) {
	ctx := f.b.Context()
	must(f.b, f.pool.Tx(ctx, func(tx pgx.Tx) error {
		return work.NewQueue("bench").EnqueueMany(ctx, tx, extension.ComposeKind, nodes)
	}))
	f.awaitDueWork()
}

func (f *fleet) awaitDueWork() {
	f.await("no work is due", `SELECT NOT EXISTS (SELECT FROM mesh.work WHERE due <= mesh.mesh_now() OR kind = $1)`, extension.ComposeKind)
}

func (f *fleet) await(description, conditionSQL string, args ...any) {
	for start, done := time.Now(), false; ; time.Sleep(20 * time.Millisecond) { // polls without loading the database
		if must(f.b, f.pool.QueryRow(f.b.Context(), conditionSQL, args...).Scan(&done)); done {
			return
		}
		if time.Since(start) > stepTimeout {
			f.b.Fatalf("timed out waiting until %s", description)
		}
	}
}

// keepReachable simulates the hosts' heartbeats until stop is called. A release does not wait for an unreachable node, and the
// controller examines every node that has stopped reporting.
func (f *fleet) keepReachable() (stop func()) {
	ctx, cancel := context.WithCancel(f.b.Context())
	beat := func() {
		_, _ = f.pool.Exec(ctx, `
UPDATE mesh.node_health SET heard = now() WHERE node IN (SELECT node FROM mesh.node_health FOR UPDATE SKIP LOCKED)`)
		_, _ = f.pool.Exec(ctx, `
UPDATE mesh.reports SET received_at = now() WHERE node IN (
  SELECT node FROM mesh.reports WHERE received_at < now() - interval '10 seconds' FOR UPDATE SKIP LOCKED)`)
	}
	beat()
	go func() {
		for backoff.Sleep(ctx, 5*time.Second) {
			beat()
		}
	}()
	return cancel
}

// push makes the calls of `mesh push --behind`, and returns the time until the nodes that were behind have applied the result.
func (f *fleet) push(behind, changesPerNode int) time.Duration {
	start := time.Now()
	plans, generations := map[string]string{}, map[string]int64{}
	planned := call(f.controller, api.DeliveryPlan, api.PlanIn{Behind: true, Modules: true})
	for _, plan := range planned.Nodes {
		if len(plan.Changes) < changesPerNode {
			f.b.Fatalf("the plan of %s has %d changes, want at least %d; blocked: %v", plan.Node, len(plan.Changes), changesPerNode, plan.Blocked)
		}
		plans[plan.Node] = plan.Hash
	}
	for _, push := range call(f.controller, api.DeliveryPush, api.PushIn{Plans: plans, SoakSeconds: new(0)}).Nodes {
		generations[push.Node] = push.Generation
	}
	var watched api.DeliveryWatchOut
	for !watched.Done && time.Since(start) < stepTimeout {
		var err error
		watched, err = api.DeliveryWatch.Do(f.b.Context(), f.client, api.DeliveryWatchIn{Generations: generations})
		if !errors.Is(err, apiclient.ErrUnreachable) { // the CLI repeats a watch that has timed out
			must(f.b, err)
		}
	}
	took := time.Since(start)
	if applied := slices.DeleteFunc(watched.Nodes, func(n api.NodePush) bool { return n.State != api.NodeApplied }); len(applied) != behind {
		f.b.Fatalf("%d nodes have applied the push, want %d", len(applied), behind)
	}
	return took
}
