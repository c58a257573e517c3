package secrets_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/nodehealth"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/reconcile/simulator"
	"github.com/mesh-control/mesh/schema"
)

func TestMain(m *testing.M) { simulator.Main(m) }

// mesh is a simulated controller with nodes n1 to n3, a provider and two consumers, web and worker. Tests
// compose, push and apply declarations themselves.
type mesh struct {
	*simulator.Simulation
	t      *testing.T
	store  *secrets.Secrets
	open   map[string]func(schema.Sealed) ([]byte, error)
	pushed map[string]schema.Declaration

	asPushed []string // modules that are composed without pending changes to their secrets
}

func newMesh(t *testing.T) *mesh {
	t.Helper()
	m := &mesh{
		t: t, store: secrets.New(secrets.Config{Mesh: "lab", Key: make([]byte, 32)}),
		open: map[string]func(schema.Sealed) ([]byte, error){}, pushed: map[string]schema.Declaration{},
	}
	inventoryExt := inventory.New(inventory.Config{}).Extension()
	inventoryExt.Start, inventoryExt.Stop, inventoryExt.Reconcilers, inventoryExt.SelfCheck = nil, nil, nil, nil // these need a broker
	m.Simulation = simulator.New(t, extension.Config{Extensions: []extension.Extension{
		{Name: "others", Catalog: extension.Catalog{Actions: []string{api.NodeList.Action}, ResourceTypes: []string{"module"}}},
		nodehealth.Extension(), inventoryExt, m.store.Extension(),
	}})
	for _, node := range []string{"n1", "n2", "n3"} {
		m.inTx(func(tx pgx.Tx) error { return inventory.PutNode(t.Context(), tx, m.newKeys(node)) })
	}
	m.buildProvider(true)
	for _, module := range []string{"web", "worker"} {
		m.build(schema.Manifest{
			Module: module, Requires: []schema.Requirement{{Name: "postgresql"}}, Secrets: map[string]string{"postgresql": "/etc/" + module},
		})
	}
	return m
}

func (m *mesh) check(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *mesh) inTx(fn func(pgx.Tx) error) {
	m.t.Helper()
	m.check(m.Context().Transact(m.t.Context(), fn))
}

func (m *mesh) exec(sql string) {
	m.t.Helper()
	_, err := m.Context().Store.Exec(m.t.Context(), sql)
	m.check(err)
}

func (m *mesh) newKeys(node string) api.NodeAddIn {
	private, public, err := pki.NewSealingKey()
	m.check(err)
	m.open[node] = func(sealed schema.Sealed) ([]byte, error) { return pki.Open(private, sealed) }
	return api.NodeAddIn{Name: node, Address: "10.0.0." + node[1:], Identity: make([]byte, 32), SealingKey: public}
}

func (m *mesh) rejoin(node string) {
	m.inTx(func(tx pgx.Tx) error { return inventory.Rejoin(m.t.Context(), m.Context(), tx, m.newKeys(node)) })
}

func (m *mesh) build(manifest schema.Manifest) {
	m.t.Helper()
	text, err := schema.Canonical(manifest)
	m.check(err)
	m.inTx(func(tx pgx.Tx) error {
		return inventory.RecordManifest(m.t.Context(), tx, schema.Digest(text), manifest, "b")
	})
}

func (m *mesh) buildProvider(sharedGrants bool) {
	manifest := schema.Manifest{
		Module: "postgres", Provides: []schema.Provision{{Name: "postgresql", Scope: "mesh", Port: 5432, Grants: "/srv/grants"}},
		Resources: []schema.Resource{{ID: "data", Type: schema.TypeDirectory, Path: "/srv/data"}},
	}
	if sharedGrants {
		manifest.Resources = append(manifest.Resources, schema.Resource{ID: "receipts", Type: schema.TypeDirectory, Path: "/srv/grants/receipts"})
	}
	m.build(manifest)
}

func call[In, Out any](m *mesh, method api.Call[In, Out], in In) Out {
	m.t.Helper()
	out, err := method.Do(m.t.Context(), m, in)
	m.check(err)
	return out
}

func wantRefusal[In, Out any](m *mesh, method api.Call[In, Out], in In, want string) {
	m.t.Helper()
	var refusal *api.Error
	if _, err := method.Do(m.t.Context(), m, in); !errors.As(err, &refusal) || !strings.Contains(refusal.Message, want) {
		m.t.Errorf("%s(%+v) = %v, want an error containing %q", method.Method, in, err, want)
	}
}

func (m *mesh) assign(module string, nodes ...string) {
	m.t.Helper()
	for _, node := range nodes {
		call(m, api.AssignmentAdd, api.AssignIn{Module: module, Node: node})
	}
}

func (m *mesh) unassign(module, node string) {
	m.t.Helper()
	call(m, api.AssignmentRemove, api.UnassignIn{Module: module, Node: node})
}

func (m *mesh) compose(node string) (out compose.Output) {
	m.t.Helper()
	m.inTx(func(tx pgx.Tx) error {
		state, _, err := inventory.AddDependencies(m.t.Context(), tx, node)
		if err != nil {
			return err
		}
		kept, err := m.store.EnsureAsPushed(m.t.Context(), tx, state, node, m.asPushed)
		if err != nil {
			return err
		}
		out, err = compose.Compose(compose.Input{
			Mesh: state, Node: node, Secrets: kept.Secrets, Credentials: kept.Credentials, Grants: kept.Grants, Previous: new(m.pushed[node]),
		})
		return err
	})
	return out
}

func (m *mesh) push(node string) {
	m.t.Helper()
	d := m.compose(node).Declaration
	d.Generation = m.pushed[node].Generation + 1
	m.pushed[node] = d
	m.inTx(func(tx pgx.Tx) error { return secrets.RecordPush(m.t.Context(), tx, d) })
}

func (m *mesh) apply(node string) {
	m.t.Helper()
	m.report(schema.Report{Node: node, Applied: m.pushed[node].Generation})
}

func (m *mesh) report(report schema.Report) {
	m.t.Helper()
	m.inTx(func(tx pgx.Tx) error {
		return m.store.Extension().StatusHandlers[0](m.t.Context(), m.Context(), tx, report)
	})
}

// deployAll pushes and applies every node twice, so that providers see their consumers' changes.
func (m *mesh) deployAll() {
	m.t.Helper()
	for _, node := range slices.Repeat(slices.Sorted(maps.Keys(m.open)), 2) {
		m.push(node)
		m.apply(node)
	}
}

// unseal returns the plaintext of the node's composed files whose IDs start with prefix.
func (m *mesh) unseal(node, prefix string) (files [][]byte) {
	m.t.Helper()
	for _, resource := range m.compose(node).Declaration.Resources {
		if strings.HasPrefix(resource.ID, prefix) {
			text, err := m.open[node](*resource.Sealed)
			m.check(err)
			files = append(files, text)
		}
	}
	return files
}

// wantLogin checks a replica's credential, as "user@host/database", or else the reason it is held back.
func (m *mesh) wantLogin(module, node, want string) {
	m.t.Helper()
	var c schema.Credential
	for _, text := range m.unseal(node, module+"/credential.") {
		m.check(json.Unmarshal(text, &c))
	}
	got := fmt.Sprintf("%s@%s/%s", c.User, c.Host, c.Database)
	blocked := m.compose(node).Blocked
	if i := slices.IndexFunc(blocked, func(b api.Blocked) bool { return b.Module == module }); i >= 0 {
		got = blocked[i].Reason
	}
	if got != want {
		m.t.Errorf("login of %s on %s = %s %+v, want %s", module, node, got, blocked, want)
	}
}

// wantGrants checks a provider's grants, as "user:create".
func (m *mesh) wantGrants(node string, want ...string) {
	m.t.Helper()
	var got []string
	for _, text := range m.unseal(node, "postgres/grant.") {
		var g schema.Grant
		m.check(json.Unmarshal(text, &g))
		got = append(got, g.User+":"+g.Create)
	}
	if !slices.Equal(got, want) {
		m.t.Errorf("grants on %s = %v, want %v", node, got, want)
	}
}
