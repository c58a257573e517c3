// Package fleet_test measures how fast a controller composes and pushes for a large mesh, beside the last release.
package fleet_test

import (
	"context"
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/reconcile/work"
	"github.com/mesh-control/mesh/schema"
)

func TestMain(m *testing.M) { testenv.Run(m) }

var (
	fleetSize     = flag.Int("nodes", 1000, "number of nodes in the comparison, at least 250")
	measureGrowth = flag.Bool("growth", true, "also measure a fifth of the nodes, and twice as many")
)

const (
	modulesPerNode = 50
	rounds         = 3
	stepTimeout    = 5 * time.Minute
)

// BenchmarkFleet rebuilds every module of a mesh that has as many modules as nodes, and pushes the result. It fails
// if this checkout is not fast and small enough beside the last release, or if the cost of a node grows with the mesh.
// Both controllers get the same broker, hosts and client, and the same number of rounds.
func BenchmarkFleet(b *testing.B) {
	const baseline = testenv.Version2
	release := filepath.Join(testenv.ReleasedCheckout(b, baseline, "mesh-controller"), "bin", "mesh-controller")
	current := testenv.Program(b, "../../cmd/mesh-controller")
	hosts := newHosts(b)
	var small result
	if *measureGrowth { // first, because hosts are only ever added
		small = measure(b, "this checkout", current, hosts, *fleetSize/5)
	}
	before := measure(b, baseline, release, hosts, *fleetSize)
	after := measure(b, "this checkout", current, hosts, *fleetSize)

	requireAtMost(b, "composition-time-of-"+baseline, after.compose/before.compose, 1.2)
	requireAtMost(b, "push-time-of-"+baseline, after.push/before.push, 0.5)
	requireAtMost(b, "memory-of-"+baseline, after.peak/before.peak, 0.5)
	b.ReportMetric(0, "ns/op")
	if !*measureGrowth {
		return
	}
	large := measure(b, "this checkout", current, hosts, *fleetSize*2)
	growth := fmt.Sprintf("-per-node-at-%d-of-%d", large.nodes, small.nodes)
	requireAtMost(b, "composition"+growth, large.compose/small.compose, 1.5)
	requireAtMost(b, "push"+growth, large.push/small.push, 1.5)
	requireAtMost(b, "memory"+growth, large.memory/small.memory, 1.5)
}

func requireAtMost(b *testing.B, name string, value, target float64) {
	b.ReportMetric(value, name)
	if value > target {
		b.Errorf("%s = %.2f, want at most %g", name, value, target)
	}
}

type result struct {
	nodes         int
	compose, push float64 // seconds per node; the median of all rounds
	peak          float64 // the resident memory of the controller's process, in MiB
	memory        float64 // MiB per node by which that exceeds the peak with no nodes
}

func measure(b *testing.B, name, program string, hosts *hosts, nodes int) result {
	hosts.grow(nodes)
	c := startController(b, program, hosts)
	defer c.stop()
	empty := c.cost()
	f := newFleet(c, hosts)
	f.install(hosts)
	var composed, pushed, ownCPU, hostsCPU []float64
	for round := range rounds {
		f.rebuildModules(round+2, nodes)
		composed = append(composed, f.compose().Seconds())
		own, others := c.cost(), hosts.cost()
		pushed = append(pushed, f.push(nodes, modulesPerNode).Seconds())
		ownCPU = append(ownCPU, (c.cost().Processor - own.Processor).Seconds())
		hostsCPU = append(hostsCPU, (hosts.cost().Processor - others.Processor).Seconds())
	}
	n, peak := float64(nodes), c.cost().MiB()
	b.Logf("%s, %d nodes: composed in %.1f s, pushed and applied in %.1f s (CPU: controller %.1f s, hosts and client %.1f s), %.0f MiB",
		name, nodes, median(composed), median(pushed), median(ownCPU), median(hostsCPU), peak)
	return result{nodes: nodes, compose: median(composed) / n, push: median(pushed) / n, peak: peak, memory: (peak - empty.MiB()) / n}
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

// fleet is a mesh of all connected hosts. It is seeded with SQL that both releases' schemas accept.
type fleet struct {
	*controller
	nodes  []string
	staged bool // see [api.PlanOut.Staged]
}

func newFleet(c *controller, hosts *hosts) *fleet {
	f := &fleet{controller: c}
	for _, host := range hosts.all {
		f.nodes = append(f.nodes, host.name)
	}
	_, key, err := pki.NewSealingKey()
	must(c.b, err)
	c.exec(`INSERT INTO mesh.registries (node, url, ca, fingerprint, in_use) VALUES ('', $1, 'none', 'sha256:aa', true)`,
		fmt.Sprintf("https://127.0.0.1:%d", testenv.FreePort(c.b))) // nothing pulls from it
	c.exec(`
INSERT INTO mesh.nodes (name, address, identity, sealing_key, fingerprint, platform, schema)
SELECT name, name || '.test', $2, $2, $3, 'linux/amd64', 1 FROM unnest($1::text[]) name`, f.nodes, key, pki.KeyFingerprint(key))
	f.recordAccounts(hosts)
	f.rebuildModules(1, len(f.nodes))
	c.exec(`
INSERT INTO mesh.assignments (node, module, origin)
SELECT 'n' || i, 'm' || (i + j) % $1, 'hand' FROM generate_series(0, $1::int - 1) i, generate_series(1, $2::int) j`, len(f.nodes), modulesPerNode)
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
	hosts.each(hosts.all, func(ctx context.Context, h *host) error {
		return h.send(ctx, schema.Report{Resources: []schema.ResourceStatus{}})
	})
	f.await("all hosts have reported", `SELECT count(*) = $1 FROM mesh.reports`, len(f.nodes))
	f.exec(`ANALYZE`)
	f.compose()
	f.push(len(f.nodes), modulesPerNode)
	f.exec(`ANALYZE`)
}

// rebuildModules gives count modules a new manifest with one container.
func (f *fleet) rebuildModules(version, count int) {
	var modules, digests, documents []string
	for i := range count {
		manifest := reconciletest.Manifest(fmt.Sprintf("m%d", i), fmt.Sprint(version), nil)
		document, err := schema.Canonical(manifest)
		must(f.b, err)
		modules, digests, documents = append(modules, manifest.Module), append(digests, schema.Digest(document)), append(documents, string(document))
	}
	f.exec(`
WITH built AS (
  INSERT INTO mesh.manifest_documents (module, digest, document) SELECT * FROM unnest($1::text[], $2::text[], $3::text[]::jsonb[]) RETURNING *)
INSERT INTO mesh.manifests (module, digest, document, build) SELECT module, digest, document, 'bench' FROM built
ON CONFLICT (module) DO UPDATE SET digest = excluded.digest, document = excluded.document`, modules, digests, documents)
}

// compose invalidates all nodes, and returns the time until their declarations are stored.
func (f *fleet) compose() time.Duration {
	ctx, start := f.b.Context(), time.Now()
	must(f.b, f.pool.Tx(ctx, func(tx pgx.Tx) error {
		return work.NewQueue("bench").EnqueueMany(ctx, tx, extension.ComposeKind, f.nodes)
	}))
	f.await("all nodes are composed", `SELECT NOT EXISTS (SELECT FROM mesh.work WHERE kind = $1)`, extension.ComposeKind)
	return time.Since(start)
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
	defer f.keepReachable()()
	start := time.Now()
	plans, generations := map[string]string{}, map[string]int64{}
	planned := call(f.controller, api.DeliveryPlan, api.PlanIn{Behind: true, Modules: f.staged})
	f.staged = planned.Staged
	for _, plan := range planned.Nodes {
		if len(plan.Changes) < changesPerNode {
			f.b.Fatalf("the plan of %s has %d changes, want at least %d; blocked: %v", plan.Node, len(plan.Changes), changesPerNode, plan.Blocked)
		}
		plans[plan.Node] = plan.Hash
	}
	for _, push := range call(f.controller, api.DeliveryPush, api.PushIn{Plans: plans}).Nodes {
		generations[push.Node] = push.Generation
	}
	var watched api.DeliveryWatchOut
	for !watched.Done && time.Since(start) < stepTimeout {
		watched = call(f.controller, api.DeliveryWatch, api.DeliveryWatchIn{Generations: generations})
	}
	took := time.Since(start)
	if applied := slices.DeleteFunc(watched.Nodes, func(n api.NodePush) bool { return n.State != api.NodeApplied }); len(applied) != behind {
		f.b.Fatalf("%d nodes have applied the push, want %d", len(applied), behind)
	}
	return took
}
