package main

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// shopMesh has the module shop, its database on n1, and three fake hosts that log the changes to shop.
type shopMesh struct {
	*mesh
	nodes   []*reconciletest.Machine
	mu      sync.Mutex
	running map[string]map[string]string // by node and resource: shop's version, or "" for other resources
	changes []string                     // such as "n2 +shop/run"
	broken  string                       // a node on which shop fails to start
	off     string                       // a node that applies nothing
	missed  func()                       // applies the last declaration that the off node received
}

func shopBuild(version string) schema.Result {
	return builtResult("shop", version, func(m *schema.Manifest) {
		m.Requires = []schema.Requirement{{Name: "sql"}}
		m.Resources[0].Env = map[string]string{"VERSION": version, "DATABASE_URL": "${provision.sql.url}"}
	})
}

func newShopMesh(t *testing.T) *shopMesh {
	t.Helper()
	m := &shopMesh{mesh: newMesh(t), running: map[string]map[string]string{}}
	m.Hold(shopBuild("1"), builtResult("other", "1", nil), builtResult("db", "1", func(m *schema.Manifest) {
		m.Provides = []schema.Provision{{Name: "sql", Scope: "mesh", Port: 5432, Grants: "/var/lib/mesh/db/grants"}}
	}))
	for _, name := range []string{"n1", "n2", "n3"} {
		node := m.Join(name, shopHostCapabilities...)
		node.Listen(func(d schema.Declaration) { m.apply(node, d) })
		m.nodes = append(m.nodes, node)
	}
	m.run("assign", "db", "--node", "n1").wantExit(exitDone)
	return m
}

var shopHostCapabilities = []string{schema.CapabilityContainers}

func (m *shopMesh) apply(node *reconciletest.Machine, d schema.Declaration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if node.Name == m.off {
		m.missed = func() { m.apply(node, d) }
		return
	}
	node.Report(func(r *schema.Report) {
		r.Capabilities = shopHostCapabilities
		if node.Name == m.broken && d.Modules["shop"] != "" {
			r.Seen = d.Generation
			reconciletest.Failed(r, "failed", "shop/run", "exited with code 1", schema.Fault{})
			return
		}
		reconciletest.Applied(r, d)
		after := map[string]string{}
		for _, resource := range d.Resources {
			r.Resources = append(r.Resources, schema.ResourceStatus{ID: resource.ID, Type: resource.Type, Phase: "running"})
			after[resource.ID] = resource.Env["VERSION"]
		}
		m.logMissing(node.Name+" +", after, m.running[node.Name])
		m.logMissing(node.Name+" -", m.running[node.Name], after)
		m.running[node.Name] = after
	})
}

// logMissing logs the containers and grants that are in resources but not in others.
func (m *shopMesh) logMissing(prefix string, resources, others map[string]string) {
	for _, id := range slices.Sorted(maps.Keys(resources)) {
		if _, found := others[id]; !found && (strings.HasSuffix(id, "/run") || strings.Contains(id, "/grant.")) {
			m.changes = append(m.changes, prefix+id)
		}
	}
}

func (m *shopMesh) locked(fn func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	fn()
}

// takeChanges returns the changes since the last call, in the order in which the hosts applied them.
func (m *shopMesh) takeChanges() (changes string) {
	m.locked(func() { changes, m.changes = strings.Join(m.changes, ", "), nil })
	return changes
}

// versions returns the version of shop on each node that runs it, such as "n1=2 n3=2".
func (m *shopMesh) versions() string {
	var all []string
	m.locked(func() {
		for _, node := range slices.Sorted(maps.Keys(m.running)) {
			if version := m.running[node]["shop/run"]; version != "" {
				all = append(all, node+"="+version)
			}
		}
	})
	return strings.Join(all, " ")
}

// change runs a command that must succeed and leave the given versions running.
func (m *shopMesh) change(command, want string) result {
	m.t.Helper()
	r := m.run(append(strings.Fields(command), "-y", "--timeout=2m")...).wantExit(exitDone)
	if got := m.versions(); got != want {
		m.t.Fatalf("%s: versions = %q, want %q\n%s\n%s", r.command, got, want, r.stdout, r.stderr)
	}
	return r
}

func (m *shopMesh) execSQL(sql string) {
	m.t.Helper()
	if _, err := m.Pool.Exec(m.t.Context(), sql); err != nil {
		m.t.Fatal(err)
	}
}
