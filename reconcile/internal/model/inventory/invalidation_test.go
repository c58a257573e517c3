package inventory_test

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

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// After a change, the controller recomputes the declarations of only the affected nodes. These tests check
// that recomputing every node's declaration gives the same result.

var (
	drawnNodes      = []string{"n1", "n2", "n3"}
	drawnModules    = []string{"a", "b", "c", "d"}
	drawnProvisions = []string{"x", "y", compose.PrivateNetwork}
)

// meshMutator generates random changes to a mesh. Each change is a function that modifies the mesh and
// returns a description of what it did. The methods named draw… or …Step return such functions.
type meshMutator struct {
	*mesh
	keys     map[string]api.NodeAddIn
	versions int // counter for generating unique module versions
}

func TestSoakInvalidationMatchesFullRecompose(t *testing.T) {
	setDefaultRapidChecks(t, testenv.Scale(3, 100))
	c := &meshMutator{mesh: newMesh(t)}
	rapid.Check(t, func(t *rapid.T) {
		c.resetMesh()
		c.populateMesh(t)
		for range rapid.IntRange(5, 15).Draw(t, "changes") {
			c.checkDeclarationsUpToDate(t, c.applyRandomChanges(t))
		}
	})
}

// setDefaultRapidChecks sets -rapid.checks unless it was given on the command line.
func setDefaultRapidChecks(t *testing.T, checks int) {
	t.Helper()
	explicit := false
	flag.Visit(func(f *flag.Flag) { explicit = explicit || f.Name == "rapid.checks" })
	if explicit {
		return
	}
	if err := flag.Set("rapid.checks", strconv.Itoa(checks)); err != nil {
		t.Fatal(err)
	}
}

// Regression cases in which a change on one node must recompose others.
func TestLongChangesInvalidateAffectedNodes(t *testing.T) {
	c := &meshMutator{mesh: newMesh(t)}
	provides := func(version, provision string) schema.Manifest {
		return newManifest("a", version, func(m *schema.Manifest) {
			m.Provides = []schema.Provision{{Name: provision, Scope: "mesh", Port: 1000}}
		})
	}
	withFile := func(name, content string, requires ...schema.Requirement) schema.Manifest {
		return newManifest(name, "1", func(m *schema.Manifest) {
			m.Requires = requires
			m.Resources = []schema.Resource{{ID: "told", Type: schema.TypeFile, Path: "/told/" + name, Mode: "0444", Content: &content}}
		})
	}
	x := "${provision.x.host}:${provision.x.port}"
	needs, wants := withFile("b", x, schema.Requirement{Name: "x"}), withFile("c", x, schema.Requirement{Name: "x", Optional: true})
	listing := withFile("d", schema.ModuleNodes)
	assign := func(module, node, at string) func() (string, error) {
		return c.assignStep(api.AssignIn{Module: module, Node: node, At: at, Latest: at == ""})
	}
	type steps = []func() (string, error)
	for name, steps := range map[string]steps{
		"dependency is built after its consumer is assigned": {
			c.buildStep(needs), c.buildStep(wants), assign("b", "n1", ""), assign("c", "n2", ""), assign("c", "n3", ""), c.buildStep(provides("1", "x")),
		},
		"provider is unpinned": {
			c.buildStep(provides("1", "x")), c.buildStep(provides("2", "y")), c.buildStep(wants),
			assign("a", "n1", buildResult(provides("1", "x")).Digest), assign("c", "n2", ""), assign("a", "n1", ""),
		},
		"pinned provider is unassigned": {
			c.buildStep(provides("1", "x")), c.buildStep(provides("2", "y")), c.buildStep(wants),
			assign("a", "n1", buildResult(provides("1", "x")).Digest), assign("c", "n2", ""), c.unassignStep(api.UnassignIn{Module: "a", Node: "n1"}),
		},
		"the private network is built late": {
			c.buildStep(provides("1", "y")), c.buildStep(listing), c.reportStep("n1", schema.CapabilityTunnel),
			assign("a", "n1", ""), assign("d", "n1", ""), assign("d", "n2", ""),
			c.buildStep(provides("2", compose.PrivateNetwork)),
		},
		"container file uses the node list": {
			c.buildStep(newManifest("d", "1", func(m *schema.Manifest) {
				m.Resources[0].Files = []schema.ContainerFile{{Target: "/peers", Content: new(schema.ModuleNodes)}}
			})),
			c.reportStep("n1", schema.CapabilityContainers), c.reportStep("n2", schema.CapabilityContainers),
			assign("d", "n1", ""), assign("d", "n2", ""),
		},
		"pinned manifest uses the node list": {
			c.buildStep(listing), c.buildStep(newManifest("d", "2", nil)), assign("d", "n1", buildResult(listing).Digest), assign("d", "n2", ""),
		},
	} {
		t.Run(name, func(t *testing.T) {
			c.resetMesh()
			for _, node := range drawnNodes {
				steps = append([]func() (string, error){c.addNodeStep(node)}, steps...)
			}
			for _, do := range steps {
				done, err := do()
				if err != nil {
					t.Fatalf("%s: %v", done, err)
				}
				c.checkDeclarationsUpToDate(t, done)
			}
		})
	}
}

// checkDeclarationsUpToDate fails if recomposing changes any node's declaration.
func (c *meshMutator) checkDeclarationsUpToDate(t rapid.TB, changeDescription string) {
	t.Helper()
	c.AwaitWork("node.compose")
	c.checkPartialLoadGivesSameDeclarations(t, changeDescription)
	before := c.declarationsByNode()
	c.Recompose(c.nodeNames()...)
	c.AwaitWork("node.compose")
	for node, after := range c.declarationsByNode() {
		if before[node] != after {
			t.Fatalf("after %s, node %s is stale; recomposing changes:\n%s", changeDescription, node, diffLines(before[node], after))
		}
	}
}

// resetMesh deletes all nodes, manifests and builds.
func (c *meshMutator) resetMesh() {
	c.t.Helper()
	c.keys = map[string]api.NodeAddIn{}
	c.AwaitWork("node.compose")
	for _, table := range []string{"nodes", "manifests", "manifest_documents", "builds"} {
		if _, err := c.Pool.Exec(c.t.Context(), `DELETE FROM mesh.`+table); err != nil {
			c.t.Fatal(err)
		}
	}
}

func (c *meshMutator) nodeNames() []string {
	c.t.Helper()
	names, err := inventory.NodeNames(c.t.Context(), c.Pool)
	if err != nil {
		c.t.Fatal(err)
	}
	return names
}

// declarationsByNode returns each node's declaration and blocked modules as text.
func (c *meshMutator) declarationsByNode() map[string]string {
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

// diffLines returns the lines that appear in only one of two texts.
func diffLines(oldText, newText string) string {
	before, after := strings.Split(oldText, "\n"), strings.Split(newText, "\n")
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

// checkPartialLoadGivesSameDeclarations computes each node's declaration twice and checks that the results
// match. One uses inventory.Mesh, which loads the whole mesh. The other uses inventory.MeshOf, which loads
// only the data that affects the node.
func (c *meshMutator) checkPartialLoadGivesSameDeclarations(t rapid.TB, changeDescription string) {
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
	for _, node := range c.nodeNames() {
		part, err := inventory.MeshOf(c.t.Context(), c.Pool, node)
		if err != nil {
			t.Fatal(err)
		}
		if got, want := composed(part, node), composed(whole, node); got != want {
			t.Fatalf("after %s, node %s composes differently from MeshOf (-) and Mesh (+):\n%s", changeDescription, node, diffLines(got, want))
		}
	}
}

// applyRandomChanges applies one change, or two concurrently, and describes them.
func (c *meshMutator) applyRandomChanges(t *rapid.T) string {
	kinds := map[string]func(*rapid.T) func() (string, error){
		"add": c.drawAddNodeStep, "move": c.drawChangeAddressStep, "rejoin": c.drawRejoinNodeStep,
		"forget": c.drawForgetNodeStep, "label": c.drawLabelNodeStep, "report": c.randomNodeReportStep,
		"build": c.drawBuildModuleStep, "build again": c.drawBuildModuleStep, "build more": c.drawBuildModuleStep,
		"assign": c.drawAssignModuleStep, "assign again": c.drawAssignModuleStep, "assign more": c.drawAssignModuleStep,
		"unassign": c.drawUnassignModuleStep, "unassign more": c.drawUnassignModuleStep, "apply": c.drawChangeAssignmentsStep,
		"push": c.drawPushNodeStep, "push again": c.drawPushNodeStep, "roll back": c.drawRollBackNodeStep, "rotate": c.drawRotateSecretStep,
	}
	names := make([]string, 0, len(kinds))
	for name := range kinds {
		names = append(names, name)
	}
	slices.Sort(names)
	count := rapid.IntRange(1, 2).Draw(t, "at once")
	texts, problems := make([]string, count), make([]error, count)
	var running sync.WaitGroup
	for i := range count {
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

func (c *meshMutator) transact(fn func(pgx.Tx) error) error {
	return c.Host.Context().Transact(c.t.Context(), fn)
}

func callAPIAndDescribeCall[In, Out any](c *meshMutator, call api.Call[In, Out], in In) (string, Out, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), testenv.Timeout)
	defer cancel()
	text, _ := json.Marshal(in)
	out, err := call.Do(ctx, c, in)
	return call.Group + "/" + call.Method + string(text), out, err
}

func drawNodeName(t *rapid.T) string   { return rapid.SampledFrom(drawnNodes).Draw(t, "node") }
func drawModuleName(t *rapid.T) string { return rapid.SampledFrom(drawnModules).Draw(t, "module") }

func (c *meshMutator) drawAddNodeStep(t *rapid.T) func() (string, error) {
	return c.addNodeStep(drawNodeName(t))
}

func (c *meshMutator) addNodeStep(name string) func() (string, error) {
	in := c.Machine(name).Keys
	if known, ok := c.keys[in.Name]; ok {
		in = known
	}
	c.keys[in.Name] = in
	return func() (string, error) {
		_, _, err := callAPIAndDescribeCall(c, api.NodeAdd, in)
		return "adding " + in.Name, err
	}
}

// populateMesh creates all modules and nodes, with random assignments.
func (c *meshMutator) populateMesh(t *rapid.T) {
	var first []func() (string, error)
	for _, name := range drawnModules {
		first = append(first, c.randomBuildStep(t, name))
	}
	for _, name := range drawnNodes {
		first = append(first, c.addNodeStep(name))
	}
	for _, name := range drawnNodes {
		for _, module := range rapid.SliceOfDistinct(rapid.SampledFrom(drawnModules), rapid.ID).Draw(t, "on "+name) {
			first = append(first, c.assignStep(api.AssignIn{Module: module, Node: name}))
		}
	}
	for _, do := range first {
		text, err := do()
		if refusal := (*api.Error)(nil); err != nil && !errors.As(err, &refusal) {
			t.Fatalf("%s: %v", text, err)
		}
		t.Log(text, err)
	}
	c.AwaitWork("node.compose")
}

func (c *meshMutator) drawChangeAddressStep(t *rapid.T) func() (string, error) {
	in, known := c.keys[drawNodeName(t)]
	in.Address = fmt.Sprintf("10.0.1.%d", rapid.IntRange(1, 9).Draw(t, "address"))
	if known {
		c.keys[in.Name] = in
	}
	return func() (string, error) {
		_, _, err := callAPIAndDescribeCall(c, api.NodeAdd, in)
		return "moving " + in.Name + " to " + in.Address, err
	}
}

func (c *meshMutator) drawRejoinNodeStep(t *rapid.T) func() (string, error) {
	in := c.Machine(drawNodeName(t)).Keys
	c.keys[in.Name] = in
	return func() (string, error) {
		return in.Name + " joins again", c.transact(func(tx pgx.Tx) error { return inventory.Rejoin(c.t.Context(), c.Host.Context(), tx, in) })
	}
}

func (c *meshMutator) drawForgetNodeStep(t *rapid.T) func() (string, error) {
	name := drawNodeName(t)
	delete(c.keys, name)
	return func() (string, error) {
		text, _, err := callAPIAndDescribeCall(c, api.NodeForget, api.NodeRef{Node: name})
		return text, err
	}
}

func (c *meshMutator) drawLabelNodeStep(t *rapid.T) func() (string, error) {
	in := api.NodeLabelIn{Node: drawNodeName(t), Labels: map[string]string{"stage": rapid.SampledFrom([]string{"", "test", "live"}).Draw(t, "stage")}}
	return func() (string, error) {
		text, _, err := callAPIAndDescribeCall(c, api.NodeLabel, in)
		return text, err
	}
}

// randomNodeReportStep returns a step in which a node reports random capabilities and marks the last
// declaration as applied.
func (c *meshMutator) randomNodeReportStep(t *rapid.T) func() (string, error) {
	name := drawNodeName(t)
	return c.reportStep(name, rapid.SliceOfDistinct(rapid.SampledFrom([]string{schema.CapabilityTunnel, "gpu"}), rapid.ID).Draw(t, "capabilities")...)
}

func (c *meshMutator) reportStep(name string, capabilities ...string) func() (string, error) {
	return func() (string, error) {
		return fmt.Sprint(name, " reports capabilities ", capabilities), c.transact(func(tx pgx.Tx) error {
			report := schema.Report{Schema: 1, Node: name, Epoch: 1, Capabilities: capabilities, Agent: schema.Agent{Schema: 1, Platform: "linux/amd64"}}
			if err := tx.QueryRow(c.t.Context(), `
SELECT coalesce(max(sequence), 0) + 1, (SELECT coalesce(max(generation), 0) FROM mesh.declarations WHERE node = $1) FROM mesh.reports WHERE node = $1`,
				name).Scan(&report.Sequence, &report.Applied); err != nil {
				return err
			}
			report.Seen = report.Applied
			err := inventory.Report(c.t.Context(), c.Host.Context(), tx, report.WithProtocol(schema.Protocol))
			if err != nil && strings.Contains(err.Error(), "no such node") {
				return &api.Error{Code: api.CodeNotFound, Message: err.Error()}
			}
			return err
		})
	}
}

// randomManifest generates a manifest with random provisions, requirements and placeholders, so that a change
// on one node can affect other nodes' declarations.
func randomManifest(t *rapid.T, name, version string) schema.Manifest {
	return newManifest(name, version, func(m *schema.Manifest) {
		m.Secrets, m.OwnSecrets = map[string]string{}, map[string]schema.OwnSecret{}
		content := ""
		for i, provision := range drawnProvisions {
			switch rapid.SampledFrom([]string{"", "", "provides", "requires", "wants"}).Draw(t, provision) {
			case "provides":
				provided := schema.Provision{
					Name: provision, Scope: rapid.SampledFrom([]string{"mesh", "mesh", "node"}).Draw(t, "scope"), Port: rapid.IntRange(1000, 1003).Draw(t, "port"),
				}
				if rapid.Bool().Draw(t, "grants") {
					provided.Grants = "/grants/" + name + "/" + provision
				}
				m.Provides = append(m.Provides, provided)
			case "requires":
				m.Requires = append(m.Requires, schema.Requirement{Name: provision})
				m.Secrets[provision] = fmt.Sprintf("/secrets/%s/%d", name, i)
				content += "${provision." + provision + ".host}:${provision." + provision + ".port} "
			case "wants":
				m.Requires = append(m.Requires, schema.Requirement{Name: provision, Optional: true})
				content += "${provision." + provision + ".host}:${provision." + provision + ".port} "
			}
		}
		if rapid.Bool().Draw(t, "uses node list") {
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

func (c *meshMutator) drawBuildModuleStep(t *rapid.T) func() (string, error) {
	return c.randomBuildStep(t, drawModuleName(t))
}

func (c *meshMutator) randomBuildStep(t *rapid.T, name string) func() (string, error) {
	c.versions++
	return c.buildStep(randomManifest(t, name, strconv.Itoa(c.versions)))
}

func (c *meshMutator) buildStep(m schema.Manifest) func() (string, error) {
	r := buildResult(m)
	summary, _ := json.Marshal([]any{m.Provides, m.Requires, m.Secrets, m.OwnSecrets, m.Resources})
	return func() (string, error) {
		return fmt.Sprintf("building %s %s %s", m.Module, r.Digest, summary), c.transact(func(tx pgx.Tx) error {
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

// drawManifestDigest returns the digest of a random manifest of a module, or "" if it has none.
func (c *meshMutator) drawManifestDigest(t *rapid.T, module string) string {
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

func (c *meshMutator) drawAssignModuleStep(t *rapid.T) func() (string, error) {
	in := api.AssignIn{Module: drawModuleName(t), Node: drawNodeName(t)}
	switch rapid.IntRange(0, 5).Draw(t, "how") {
	case 0:
		in.At = c.drawManifestDigest(t, in.Module)
	case 1:
		in.Latest = true
	case 2:
		in.Bindings = map[string]string{rapid.SampledFrom(drawnProvisions).Draw(t, "bound"): drawModuleName(t) + "@" + drawNodeName(t)}
	case 3:
		in.Unset = drawnProvisions
	}
	return c.assignStep(in)
}

func (c *meshMutator) assignStep(in api.AssignIn) func() (string, error) {
	return func() (string, error) {
		text, _, err := callAPIAndDescribeCall(c, api.AssignmentAdd, in)
		return text, err
	}
}

func (c *meshMutator) drawUnassignModuleStep(t *rapid.T) func() (string, error) {
	return c.unassignStep(api.UnassignIn{Module: drawModuleName(t), Node: drawNodeName(t)})
}

func (c *meshMutator) unassignStep(in api.UnassignIn) func() (string, error) {
	return func() (string, error) {
		text, _, err := callAPIAndDescribeCall(c, api.AssignmentRemove, in)
		return text, err
	}
}

// drawChangeAssignmentsStep returns a test step that adds one random assignment and may remove another. The
// step calls ChangeAssignments, the function used to apply a mesh.json.
func (c *meshMutator) drawChangeAssignmentsStep(t *rapid.T) func() (string, error) {
	put := []api.Assignment{{Module: drawModuleName(t), Node: drawNodeName(t), Origin: inventory.OriginHand}}
	var remove []api.UnassignIn
	if rapid.Bool().Draw(t, "removes") {
		remove = append(remove, api.UnassignIn{Module: drawModuleName(t), Node: drawNodeName(t)})
	}
	return func() (string, error) {
		return fmt.Sprintf("applying +%v -%v", put, remove), c.transact(func(tx pgx.Tx) error {
			_, err := inventory.ChangeAssignments(c.t.Context(), c.Host.Context(), tx, put, remove)
			return err
		})
	}
}

func (c *meshMutator) drawPushNodeStep(t *rapid.T) func() (string, error) {
	name := drawNodeName(t)
	return func() (string, error) {
		text, plans, err := callAPIAndDescribeCall(c, api.DeliveryPlan, api.PlanIn{Nodes: []string{name}})
		if err != nil || len(plans.Nodes) == 0 {
			return text, err
		}
		text, _, err = callAPIAndDescribeCall(c, api.DeliveryPush, api.PushIn{Plans: map[string]string{name: plans.Nodes[0].Hash}})
		return text, err
	}
}

func (c *meshMutator) drawRollBackNodeStep(t *rapid.T) func() (string, error) {
	in := api.RollbackIn{Node: drawNodeName(t)}
	return func() (string, error) {
		text, plan, err := callAPIAndDescribeCall(c, api.DeliveryRollbackPlan, in)
		if err != nil {
			return text, err
		}
		in.To, in.Hash = plan.To, plan.Plan.Hash
		text, _, err = callAPIAndDescribeCall(c, api.DeliveryRollback, in)
		return text, err
	}
}

func (c *meshMutator) drawRotateSecretStep(t *rapid.T) func() (string, error) {
	in := api.SecretRotateIn{Module: drawModuleName(t), Node: drawNodeName(t), Name: rapid.SampledFrom([]string{"key", "x", "y"}).Draw(t, "secret")}
	return func() (string, error) {
		text, _, err := callAPIAndDescribeCall(c, api.SecretRotate, in)
		return text, err
	}
}
