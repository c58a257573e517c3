package reconcile_test

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"pgregory.net/rapid"

	"github.com/mesh-control/mesh/internal/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/builds"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// A node is composed anew only after what bears on it. TestSoakNodesAreAlwaysAsComposedAfresh holds
// that rule against composing every node after every change.

var (
	drawnNodes      = []string{"n1", "n2", "n3"}
	drawnModules    = []string{"a", "b", "c", "d"}
	drawnProvisions = []string{"x", "y", compose.PrivateNetwork}
)

// changing makes random changes to a mesh.
type changing struct {
	*mesh
	keys     map[string]api.NodeAddIn
	versions int // of modules
}

func TestSoakNodesAreAlwaysAsComposedAfresh(t *testing.T) {
	few(t, testenv.Scale(3, 100))
	c := &changing{mesh: newMesh(t)}
	rapid.Check(t, func(t *rapid.T) {
		c.clear()
		c.begin(t)
		for range rapid.IntRange(5, 15).Draw(t, "changes") {
			c.compare(t, c.change(t))
		}
	})
}

// few bounds how much is drawn where nobody says how much.
func few(t *testing.T, checks int) {
	t.Helper()
	asked := false
	flag.Visit(func(f *flag.Flag) { asked = asked || f.Name == "rapid.checks" })
	if asked {
		return
	}
	if err := flag.Set("rapid.checks", strconv.Itoa(checks)); err != nil {
		t.Fatal(err)
	}
}

// Changes that were once felt by the nodes they were made on alone.
func TestWhoeverAChangeBearsOnIsComposedAnew(t *testing.T) {
	c := &changing{mesh: newMesh(t)}
	provides := func(version, provision string) schema.Manifest {
		return manifest("a", version, func(m *schema.Manifest) {
			m.Provides = []schema.Provision{{Name: provision, Scope: "mesh", Port: 1000}}
		})
	}
	telling := func(name, content string, requires ...schema.Requirement) schema.Manifest {
		return manifest(name, "1", func(m *schema.Manifest) {
			m.Requires = requires
			m.Resources = []schema.Resource{{ID: "told", Type: schema.TypeFile, Path: "/told/" + name, Mode: "0444", Content: &content}}
		})
	}
	x := "${provision.x.host}:${provision.x.port}"
	needs, wants := telling("b", x, schema.Requirement{Name: "x"}), telling("c", x, schema.Requirement{Name: "x", Optional: true})
	listing := telling("d", schema.ModuleNodes)
	assign := func(module, node, at string) func() (string, error) {
		return c.assigning(api.AssignIn{Module: module, Node: node, At: at, Latest: at == ""})
	}
	type steps = []func() (string, error)
	for name, steps := range map[string]steps{
		"a provider that is built late is brought along": {
			c.recording(needs), c.recording(wants), assign("b", "n1", ""), assign("c", "n2", ""), assign("c", "n3", ""), c.recording(provides("1", "x")),
		},
		"a pinned provider is released": {
			c.recording(provides("1", "x")), c.recording(provides("2", "y")), c.recording(wants),
			assign("a", "n1", result(provides("1", "x")).Digest), assign("c", "n2", ""), assign("a", "n1", ""),
		},
		"a pinned provider is taken away": {
			c.recording(provides("1", "x")), c.recording(provides("2", "y")), c.recording(wants),
			assign("a", "n1", result(provides("1", "x")).Digest), assign("c", "n2", ""), c.unassigning(api.UnassignIn{Module: "a", Node: "n1"}),
		},
		"the private network is built late": {
			c.recording(provides("1", "y")), c.recording(listing), c.able("n1", schema.CapabilityTunnel), assign("a", "n1", ""), assign("d", "n1", ""), assign("d", "n2", ""),
			c.recording(provides("2", compose.PrivateNetwork)),
		},
		"a module is pinned to a manifest that is told of its nodes": {
			c.recording(listing), c.recording(manifest("d", "2", nil)), assign("d", "n1", result(listing).Digest), assign("d", "n2", ""),
		},
	} {
		t.Run(name, func(t *testing.T) {
			c.clear()
			for _, node := range drawnNodes {
				steps = append([]func() (string, error){c.adding(node)}, steps...)
			}
			for _, do := range steps {
				done, err := do()
				if err != nil {
					t.Fatalf("%s: %v", done, err)
				}
				c.compare(t, done)
			}
		})
	}
}

// compare checks that every node is what it would be if it were composed now.
func (c *changing) compare(t rapid.TB, done string) {
	t.Helper()
	c.settle()
	c.partsAreEnough(t, done)
	was := c.composed()
	c.Recompose(c.names()...)
	c.settle()
	for node, is := range c.composed() {
		if was[node] != is {
			t.Fatalf("after %s, %s was left as it was. Composed afresh it is other in\n%s", done, node, differing(was[node], is))
		}
	}
}

// clear takes everything away that changes have made.
func (c *changing) clear() {
	c.t.Helper()
	c.keys = map[string]api.NodeAddIn{}
	c.settle()
	for _, table := range []string{"nodes", "manifests", "manifest_documents", "builds"} {
		if _, err := c.Pool.Exec(c.t.Context(), `DELETE FROM mesh.`+table); err != nil {
			c.t.Fatal(err)
		}
	}
}

func (c *changing) names() []string {
	c.t.Helper()
	names, err := inventory.NodeNames(c.t.Context(), c.Pool)
	if err != nil {
		c.t.Fatal(err)
	}
	return names
}

// settle waits until no node is about to be composed.
func (c *changing) settle() {
	c.t.Helper()
	until(c.t, "every node is composed", func() bool {
		var left int
		if err := c.Pool.QueryRow(c.t.Context(), `SELECT count(*) FROM mesh.work WHERE kind = 'node.compose'`).Scan(&left); err != nil {
			c.t.Fatal(err)
		}
		return left == 0
	})
}

// composed is what each node was composed to.
func (c *changing) composed() map[string]string {
	c.t.Helper()
	rows, err := c.Pool.Query(c.t.Context(), `SELECT node, jsonb_pretty(document) || jsonb_pretty(blocked) FROM mesh.node_state`)
	if err != nil {
		c.t.Fatal(err)
	}
	all := map[string]string{}
	var node, text string
	if _, err := pgx.ForEachRow(rows, []any{&node, &text}, func() error { all[node] = text; return nil }); err != nil {
		c.t.Fatal(err)
	}
	return all
}

// differing are the lines that one text has and the other has not.
func differing(was, is string) string {
	before, after := strings.Split(was, "\n"), strings.Split(is, "\n")
	var lines []string
	for _, line := range before {
		if !slices.Contains(after, line) {
			lines = append(lines, "- "+line)
		}
	}
	for _, line := range after {
		if !slices.Contains(before, line) {
			lines = append(lines, "+ "+line)
		}
	}
	return strings.Join(lines, "\n")
}

// partsAreEnough checks that what is read of the mesh for one node says the same of it as all of the mesh.
func (c *changing) partsAreEnough(t rapid.TB, done string) {
	whole, err := inventory.Mesh(c.t.Context(), c.Pool)
	if err != nil {
		t.Fatal(err)
	}
	composed := func(mesh compose.Mesh, node string) string {
		out, err := compose.Compose(compose.Input{Mesh: mesh, Node: node})
		if err != nil {
			t.Fatal(err)
		}
		text, err := json.MarshalIndent(out, "", " ")
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	for _, node := range c.names() {
		part, err := inventory.MeshOf(c.t.Context(), c.Pool, node)
		if err != nil {
			t.Fatal(err)
		}
		if has, wants := composed(part, node), composed(whole, node); has != wants {
			t.Fatalf("after %s, %s is composed of all of the mesh to something else than of a part of it:\n%s", done, node, differing(has, wants))
		}
	}
}

// change makes one change, or several at once, and says which.
func (c *changing) change(t *rapid.T) string {
	kinds := map[string]func(*rapid.T) func() (string, error){
		"add": c.drawNode, "move": c.drawMove, "rejoin": c.drawRejoin, "forget": c.drawForget, "label": c.drawLabel, "report": c.drawReport,
		"build": c.drawBuild, "build again": c.drawBuild, "build more": c.drawBuild,
		"assign": c.drawAssign, "assign again": c.drawAssign, "assign more": c.drawAssign, "unassign": c.drawUnassign, "unassign more": c.drawUnassign, "apply": c.drawApply,
		"push": c.drawPush, "push again": c.drawPush, "roll back": c.drawRollback, "rotate": c.drawRotate,
	}
	names := make([]string, 0, len(kinds))
	for name := range kinds {
		names = append(names, name)
	}
	slices.Sort(names)
	at := rapid.IntRange(1, 2).Draw(t, "at once")
	texts, problems := make([]string, at), make([]error, at)
	var running sync.WaitGroup
	for i := range at {
		do := kinds[rapid.SampledFrom(names).Draw(t, "kind")](t)
		running.Go(func() { texts[i], problems[i] = do() })
	}
	running.Wait()
	for i, err := range problems {
		var refusal *api.Error
		switch {
		case errors.As(err, &refusal) && refusal.Code != api.CodeInternal:
			texts[i] += " (refused: " + refusal.Message + ")"
		case err != nil:
			t.Fatalf("%s: %v", texts[i], err)
		}
	}
	t.Log(strings.Join(texts, " | "))
	return strings.Join(texts, " while ")
}

func (c *changing) transact(fn func(pgx.Tx) error) error {
	return c.Host.Context().Transact(c.t.Context(), fn)
}

func called[In, Out any](c *changing, call api.Call[In, Out], in In) (string, Out, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), reconciletest.Patience)
	defer cancel()
	text, _ := json.Marshal(in)
	out, err := call.Do(ctx, c, in)
	return call.Group + "/" + call.Method + string(text), out, err
}

func node(t *rapid.T) string   { return rapid.SampledFrom(drawnNodes).Draw(t, "node") }
func module(t *rapid.T) string { return rapid.SampledFrom(drawnModules).Draw(t, "module") }

func (c *changing) drawNode(t *rapid.T) func() (string, error) { return c.adding(node(t)) }

func (c *changing) adding(name string) func() (string, error) {
	in := c.Machine(name).Keys
	if known, ok := c.keys[in.Name]; ok {
		in = known
	}
	c.keys[in.Name] = in
	return func() (string, error) {
		_, _, err := called(c, api.NodeAdd, in)
		return "adding " + in.Name, err
	}
}

// begin makes a mesh that has everything, some of it assigned.
func (c *changing) begin(t *rapid.T) {
	var first []func() (string, error)
	for _, name := range drawnModules {
		first = append(first, c.building(t, name))
	}
	for _, name := range drawnNodes {
		first = append(first, c.adding(name))
	}
	for _, name := range drawnNodes {
		for _, one := range rapid.SliceOfDistinct(rapid.SampledFrom(drawnModules), rapid.ID).Draw(t, "on "+name) {
			first = append(first, c.assigning(api.AssignIn{Module: one, Node: name}))
		}
	}
	for _, do := range first {
		text, err := do()
		if refusal := (*api.Error)(nil); err != nil && !errors.As(err, &refusal) {
			t.Fatalf("%s: %v", text, err)
		}
		t.Log(text, err)
	}
	c.settle()
}

func (c *changing) drawMove(t *rapid.T) func() (string, error) {
	in, known := c.keys[node(t)]
	in.Address = fmt.Sprintf("10.0.1.%d", rapid.IntRange(1, 9).Draw(t, "address"))
	if known {
		c.keys[in.Name] = in
	}
	return func() (string, error) {
		_, _, err := called(c, api.NodeAdd, in)
		return "moving " + in.Name + " to " + in.Address, err
	}
}

func (c *changing) drawRejoin(t *rapid.T) func() (string, error) {
	in := c.Machine(node(t)).Keys
	c.keys[in.Name] = in
	return func() (string, error) {
		return in.Name + " joins again", c.transact(func(tx pgx.Tx) error { return inventory.Rejoin(c.t.Context(), c.Host.Context(), tx, in) })
	}
}

func (c *changing) drawForget(t *rapid.T) func() (string, error) {
	name := node(t)
	delete(c.keys, name)
	return func() (string, error) {
		text, _, err := called(c, api.NodeForget, api.NodeRef{Node: name})
		return text, err
	}
}

func (c *changing) drawLabel(t *rapid.T) func() (string, error) {
	in := api.NodeLabelIn{Node: node(t), Labels: map[string]string{"stage": rapid.SampledFrom([]string{"", "test", "live"}).Draw(t, "stage")}}
	return func() (string, error) {
		text, _, err := called(c, api.NodeLabel, in)
		return text, err
	}
}

// drawReport has a host say what it can, and that it applied what it was told.
func (c *changing) drawReport(t *rapid.T) func() (string, error) {
	name := node(t)
	return c.able(name, rapid.SliceOfDistinct(rapid.SampledFrom([]string{schema.CapabilityTunnel, "gpu"}), rapid.ID).Draw(t, "capabilities")...)
}

func (c *changing) able(name string, capabilities ...string) func() (string, error) {
	return func() (string, error) {
		return fmt.Sprint(name, " can ", capabilities), c.transact(func(tx pgx.Tx) error {
			report := schema.Report{Schema: 1, Node: name, Epoch: 1, Capabilities: capabilities, Agent: schema.Agent{Schema: 1, Platform: "linux/amd64"}}
			if err := tx.QueryRow(c.t.Context(), `
SELECT coalesce(max(sequence), 0) + 1, (SELECT coalesce(max(generation), 0) FROM mesh.declarations WHERE node = $1) FROM mesh.reports WHERE node = $1`,
				name).Scan(&report.Sequence, &report.Applied); err != nil {
				return err
			}
			report.Seen = report.Applied
			err := inventory.Report(c.t.Context(), c.Host.Context(), tx, report)
			if err != nil && strings.Contains(err.Error(), "no such node") {
				return &api.Error{Code: api.CodeNotFound, Message: err.Error()}
			}
			return err
		})
	}
}

// drawManifest is any manifest of a module that says what others are told of.
func drawManifest(t *rapid.T, name, version string) schema.Manifest {
	return manifest(name, version, func(m *schema.Manifest) {
		m.Secrets, m.OwnSecrets = map[string]string{}, map[string]schema.OwnSecret{}
		content := ""
		for i, provision := range drawnProvisions {
			switch rapid.SampledFrom([]string{"", "", "provides", "requires", "wants"}).Draw(t, provision) {
			case "provides":
				one := schema.Provision{Name: provision, Scope: rapid.SampledFrom([]string{"mesh", "mesh", "node"}).Draw(t, "scope"), Port: rapid.IntRange(1000, 1003).Draw(t, "port")}
				if rapid.Bool().Draw(t, "grants") {
					one.Grants = "/grants/" + name + "/" + provision
				}
				m.Provides = append(m.Provides, one)
			case "requires":
				m.Requires = append(m.Requires, schema.Requirement{Name: provision})
				m.Secrets[provision] = fmt.Sprintf("/secrets/%s/%d", name, i)
				content += "${provision." + provision + ".host}:${provision." + provision + ".port} "
			case "wants":
				m.Requires = append(m.Requires, schema.Requirement{Name: provision, Optional: true})
				content += "${provision." + provision + ".host}:${provision." + provision + ".port} "
			}
		}
		if rapid.Bool().Draw(t, "told where it is") {
			content += schema.ModuleNodes
			if rapid.Bool().Draw(t, "key pair") {
				m.OwnSecrets["key"] = schema.OwnSecret{Path: "/secrets/" + name + "/key", KeyPair: "x25519"}
			}
		}
		if rapid.IntRange(0, 3).Draw(t, "private") == 0 {
			content += "${node.private-address}"
		}
		m.Resources = append(m.Resources, schema.Resource{ID: "told", Type: schema.TypeFile, Path: "/told/" + name, Mode: "0444", Content: &content})
		if port := rapid.SampledFrom([]int{0, 0, 80, 81}).Draw(t, "published"); port != 0 {
			m.Resources[0].Ports = []schema.Port{{Host: port, Container: 80}}
		}
		if rapid.IntRange(0, 5).Draw(t, "needs") == 0 {
			m.Capabilities = []string{"gpu"}
		}
	})
}

func (c *changing) drawBuild(t *rapid.T) func() (string, error) { return c.building(t, module(t)) }

func (c *changing) building(t *rapid.T, name string) func() (string, error) {
	c.versions++
	return c.recording(drawManifest(t, name, strconv.Itoa(c.versions)))
}

func (c *changing) recording(m schema.Manifest) func() (string, error) {
	r := result(m)
	said, _ := json.Marshal([]any{m.Provides, m.Requires, m.Secrets, m.OwnSecrets, m.Resources})
	return func() (string, error) {
		return fmt.Sprintf("building %s %s %s", m.Module, r.Digest, said), c.transact(func(tx pgx.Tx) error {
			_, err := tx.Exec(c.t.Context(), `
INSERT INTO mesh.builds (id, repository, path, ref, module, job, requested_by, requested_at) VALUES ($1, $2, $3, $4, $5, '{}', 'test', clock_timestamp())`,
				r.ID, r.Repository, r.Path, r.Ref, r.Module)
			if err != nil {
				return err
			}
			return builds.New(builds.Config{}).Record(c.t.Context(), c.Host.Context(), tx, "b", r)
		})
	}
}

// drawBuilt is the digest of any manifest of a module; "" where there is none.
func (c *changing) drawBuilt(t *rapid.T, module string) string {
	rows, err := c.Pool.Query(c.t.Context(), `SELECT digest FROM mesh.manifest_documents WHERE module = $1 ORDER BY recorded_at`, module)
	if err != nil {
		t.Fatal(err)
	}
	digests, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil || len(digests) == 0 {
		return ""
	}
	return digests[rapid.IntRange(0, len(drawnModules)).Draw(t, "at")%len(digests)]
}

func (c *changing) drawAssign(t *rapid.T) func() (string, error) {
	in := api.AssignIn{Module: module(t), Node: node(t)}
	switch rapid.IntRange(0, 5).Draw(t, "how") {
	case 0:
		in.At = c.drawBuilt(t, in.Module)
	case 1:
		in.Latest = true
	case 2:
		in.Bindings = map[string]string{rapid.SampledFrom(drawnProvisions).Draw(t, "bound"): module(t) + "@" + node(t)}
	case 3:
		in.Unset = drawnProvisions
	}
	return c.assigning(in)
}

func (c *changing) assigning(in api.AssignIn) func() (string, error) {
	return func() (string, error) {
		text, _, err := called(c, api.AssignmentAdd, in)
		return text, err
	}
}

func (c *changing) drawUnassign(t *rapid.T) func() (string, error) {
	return c.unassigning(api.UnassignIn{Module: module(t), Node: node(t)})
}

func (c *changing) unassigning(in api.UnassignIn) func() (string, error) {
	return func() (string, error) {
		text, _, err := called(c, api.AssignmentRemove, in)
		return text, err
	}
}

// drawApply is what a mesh.json changes.
func (c *changing) drawApply(t *rapid.T) func() (string, error) {
	put := []api.Assignment{{Module: module(t), Node: node(t), Origin: inventory.OriginHand}}
	var remove []api.UnassignIn
	if rapid.Bool().Draw(t, "removes") {
		remove = append(remove, api.UnassignIn{Module: module(t), Node: node(t)})
	}
	return func() (string, error) {
		return fmt.Sprintf("applying +%v -%v", put, remove), c.transact(func(tx pgx.Tx) error {
			_, err := inventory.ChangeAssignments(c.t.Context(), c.Host.Context(), tx, put, remove)
			return err
		})
	}
}

func (c *changing) drawPush(t *rapid.T) func() (string, error) {
	name := node(t)
	return func() (string, error) {
		text, plans, err := called(c, api.DeliveryPlan, api.PlanIn{Nodes: []string{name}})
		if err != nil || len(plans.Nodes) == 0 {
			return text, err
		}
		text, _, err = called(c, api.DeliveryPush, api.PushIn{Plans: map[string]string{name: plans.Nodes[0].Hash}})
		return text, err
	}
}

func (c *changing) drawRollback(t *rapid.T) func() (string, error) {
	in := api.RollbackIn{Node: node(t)}
	return func() (string, error) {
		text, plan, err := called(c, api.DeliveryRollbackPlan, in)
		if err != nil {
			return text, err
		}
		in.To, in.Hash = plan.To, plan.Plan.Hash
		text, _, err = called(c, api.DeliveryRollback, in)
		return text, err
	}
}

func (c *changing) drawRotate(t *rapid.T) func() (string, error) {
	in := api.SecretRotateIn{Module: module(t), Node: node(t), Name: rapid.SampledFrom([]string{"key", "x", "y"}).Draw(t, "secret")}
	return func() (string, error) {
		text, _, err := called(c, api.SecretRotate, in)
		return text, err
	}
}
