package releases_test

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/jobs"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestMain(m *testing.M) { testenv.Run(m) }

var nodeNames = []string{"n1", "n2", "n3", "n4"}

// lab is a controller with a database assigned to n4 and shop assigned to n1, n2 and n3. The test's own goroutine
// plays the hosts, so nothing is applied between calls of respond.
type lab struct {
	*reconciletest.Mesh
	sequence int64
	running  map[string]map[string]string // by node and resource: a container's version, or "" for a grant
	seen     map[string]int64
	log      []string // what the hosts did, such as "n2 shop/run=1"
	down     string   // the node that is powered off
	broken   string   // the log entry that fails
	crashed  string   // the node that applies its declarations, but reports no running container
	outdated []string // the nodes whose hosts report no protocol
	holdJobs bool     // leaves job runs unfinished
	// perModule makes a host roll back only the broken module. The oldest hosts stop at the first failure.
	perModule bool

	editReport func(*schema.Report) // optional
}

func newLab(t *testing.T) *lab {
	t.Helper()
	l := &lab{Mesh: reconciletest.New(t), running: map[string]map[string]string{}, seen: map[string]int64{}}
	for _, node := range nodeNames {
		l.addNode(node)
	}
	l.build("db", "1")
	l.build("shop", "1")
	l.assign("db", "n4")
	l.assign("shop", "n1", "n2", "n3")
	return l
}

func (l *lab) addNode(node string) {
	l.T.Helper()
	reconciletest.Do(l.Mesh, api.NodeAdd, l.Machine(node).Keys)
	l.running[node] = map[string]string{}
	l.report(node, schema.Report{})
}

// newDeployedLab is like newLab, with version 1 of shop running.
func newDeployedLab(t *testing.T) *lab {
	t.Helper()
	l := newLab(t)
	l.finish(l.deploy("shop"), api.ReleaseSucceeded)
	l.log = nil
	return l
}

func (l *lab) check(err error) {
	l.T.Helper()
	if err != nil {
		l.T.Fatal(err)
	}
}

func (l *lab) build(module, version string, edits ...func(*schema.Manifest)) {
	l.T.Helper()
	l.Hold(reconciletest.Result(reconciletest.Manifest(module, version, func(m *schema.Manifest) {
		m.Resources[0].Env = map[string]string{"VERSION": version}
		switch module {
		case "db":
			m.Provides = []schema.Provision{{Name: "sql", Scope: "mesh", Port: 5432, Grants: "/db/grants"}}
			m.Resources = append(m.Resources, schema.Resource{ID: "receipts", Type: schema.TypeDirectory, Path: "/db/grants/receipts"})
		case "shop", "crm":
			m.Requires = []schema.Requirement{{Name: "sql"}}
			m.Resources[0].Env["DATABASE_URL"] = "${provision.sql.url}"
			job := m.Resources[0]
			job.ID, job.Type, job.When = "migrate", schema.TypeJob, schema.WhenRelease
			m.Resources = append(m.Resources, job)
		}
		for _, edit := range edits {
			edit(m)
		}
	})))
}

func (l *lab) assign(module string, nodes ...string) {
	l.T.Helper()
	for _, node := range nodes {
		reconciletest.Do(l.Mesh, api.AssignmentAdd, api.AssignIn{Module: module, Node: node})
	}
}

func (l *lab) move(from, to string) {
	l.T.Helper()
	l.assign("shop", to)
	reconciletest.Do(l.Mesh, api.AssignmentRemove, api.UnassignIn{Module: "shop", Node: from})
}

func (l *lab) start(in api.ReleaseIn) int64 {
	l.T.Helper()
	return reconciletest.Do(l.Mesh, api.ReleaseStart, in).ID
}

func (l *lab) deploy(module string) int64 {
	l.T.Helper()
	return l.start(api.ReleaseIn{Module: module})
}

func (l *lab) plans(nodes ...string) map[string]string {
	l.T.Helper()
	hashes := map[string]string{}
	for _, plan := range reconciletest.Do(l.Mesh, api.DeliveryPlan, api.PlanIn{Nodes: nodes}).Nodes {
		hashes[plan.Node] = plan.Hash
	}
	return hashes
}

func (l *lab) push(nodes ...string) api.NodePush {
	l.T.Helper()
	return l.pushWith(api.PushIn{}, nodes...)[0]
}

func (l *lab) pushWith(in api.PushIn, nodes ...string) []api.NodePush {
	l.T.Helper()
	in.Plans = l.plans(nodes...)
	return reconciletest.Do(l.Mesh, api.DeliveryPush, in).Nodes
}

func (l *lab) report(node string, r schema.Report) {
	l.T.Helper()
	l.sequence++
	r.Schema, r.Node, r.Epoch, r.Sequence = 1, node, 1, l.sequence
	r.Agent = schema.Agent{Schema: 1, Platform: "linux/amd64", Clock: time.Now()}
	r.Capabilities = []string{schema.CapabilityContainers}
	if l.editReport != nil {
		l.editReport(&r)
	}
	if !slices.Contains(l.outdated, node) {
		r = r.WithProtocol(schema.Protocol)
	}
	l.Transact(func(tx pgx.Tx) error { return inventory.Report(l.T.Context(), l.Host.Context(), tx, r) })
}

// powerOff makes one node look lost and the others steady. An empty name brings every node back.
func (l *lab) powerOff(node string) {
	l.T.Helper()
	l.down = node
	_, err := l.Pool.Exec(l.T.Context(), `
UPDATE mesh.node_health SET resumed_at = NULL, heard = now() - CASE node WHEN $1 THEN interval '1 minute' ELSE '0' END`, node)
	l.check(err)
}

// respond applies the declarations and runs the jobs that were waiting when it was called.
func (l *lab) respond() {
	l.T.Helper()
	l.powerOff(l.down)
	var declarations []schema.Declaration
	l.check(l.Pool.QueryRow(l.T.Context(), `
SELECT to_jsonb(ARRAY(SELECT DISTINCT ON (node) body FROM mesh.declarations ORDER BY node, generation DESC))`).Scan(&declarations))
	runs := l.runs()
	for _, d := range declarations {
		if d.Node != l.down && d.Generation > l.seen[d.Node] {
			l.apply(d)
		}
	}
	for _, run := range runs {
		if l.holdJobs || run.Done() || run.Node == l.down {
			continue
		}
		status := command.JobStatus{Run: run.ID, State: api.JobSucceeded}
		if l.log = append(l.log, run.Job); l.broken == run.Job {
			status.State, status.Message, status.Log = api.JobFailed, "exited with code 1", "no such table"
		}
		l.Transact(func(tx pgx.Tx) error { return jobs.RecordStatus(l.T.Context(), l.Host.Context(), tx, run.Node, status) })
	}
}

func (l *lab) runs() []api.JobRun {
	return reconciletest.Do(l.Mesh, api.JobRuns, api.JobRunsIn{Limit: 1000}).Runs
}

func (l *lab) apply(d schema.Declaration) {
	l.T.Helper()
	text, err := schema.Canonical(d)
	l.check(err)
	_, err = schema.ParseDeclaration("declaration", text)
	l.check(err)
	l.seen[d.Node] = d.Generation
	var failed string
	before, after := l.running[d.Node], map[string]string{}
	for _, r := range d.Resources {
		if _, isGrant := schema.ParseGrantID(r.ID); !isGrant && r.Type != schema.TypeContainer {
			continue
		}
		after[r.ID] = r.Env["VERSION"]
		if old, exists := before[r.ID]; exists && old == after[r.ID] {
			continue
		}
		entry := strings.TrimSuffix(d.Node+" "+shorten(r.ID)+"="+after[r.ID], "=")
		if entry == l.broken && l.perModule {
			failed = r.ID
			after[r.ID] = before[r.ID]
			entry += " fails"
		} else if entry == l.broken {
			l.log = append(l.log, entry+" fails")
			report := schema.Report{Seen: d.Generation}
			reconciletest.Failed(&report, api.NodeRolledBack, r.ID, "unhealthy", schema.Fault{})
			l.report(d.Node, report)
			return
		}
		l.log = append(l.log, entry)
	}
	for _, id := range slices.Sorted(maps.Keys(before)) {
		if _, kept := after[id]; !kept {
			l.log = append(l.log, d.Node+" -"+shorten(id))
		}
	}
	l.running[d.Node] = after
	var report schema.Report
	reconciletest.Applied(&report, d)
	for _, r := range d.Resources {
		if r.Type == schema.TypeContainer && d.Node != l.crashed {
			report.Resources = append(report.Resources, schema.ResourceStatus{ID: r.ID, Type: r.Type, Phase: "running"})
		}
	}
	if failed != "" {
		reportRollback(&report, d, failed)
	}
	l.report(d.Node, report)
}

func reportRollback(r *schema.Report, d schema.Declaration, resource string) {
	*r = schema.Report{Seen: d.Generation, Resources: r.Resources}
	reconciletest.Failed(r, api.NodeRolledBack, resource, "unhealthy", schema.Fault{})
	statuses := map[string]schema.ModuleStatus{}
	for module := range d.Modules {
		statuses[module] = schema.ModuleStatus{Outcome: api.NodeApplied, Ready: true}
	}
	statuses[schema.ModuleOf(resource)] = schema.ModuleStatus{Outcome: r.Outcome, Cause: r.Cause, Ready: true}
	r.Inventory[schema.InventoryModules], _ = json.Marshal(statuses)
}

func shorten(id string) string {
	if grant, ok := schema.ParseGrantID(id); ok {
		return "grant:" + grant.Node
	}
	return schema.ModuleOf(id)
}

// runUntil plays the hosts until a release has started the step with the given index, or has ended.
func (l *lab) runUntil(id int64, step int) api.Release {
	l.T.Helper()
	var r api.Release
	for deadline := time.Now().Add(testenv.Timeout); time.Now().Before(deadline); {
		r = reconciletest.Do(l.Mesh, api.ReleaseWatch, api.ReleaseWatchIn{ID: id, After: r.Revision})
		if r.Done() || (step >= 0 && step < len(r.Steps) && r.Steps[step].State != api.StepPending) {
			return r
		}
		if r.State != api.ReleaseQueued {
			l.respond()
		}
	}
	l.T.Fatalf("release is stuck: %+v\nhosts: %v", r, l.log)
	return r
}

func (l *lab) finish(id int64, want string) api.Release {
	l.T.Helper()
	r := l.runUntil(id, -1)
	if l.respond(); r.State != want {
		l.T.Fatalf("release = %+v, want state %s", r, want)
	}
	return r
}

// wantLog checks what the hosts have done since the last call.
func (l *lab) wantLog(want string) {
	l.T.Helper()
	if got := strings.Join(l.log, ", "); got != want {
		l.T.Errorf("hosts did:\n%s\nwant:\n%s", got, want)
	}
	l.log = nil
}

// versions returns the running versions of a module, such as "n1=2 n3=2".
func (l *lab) versions(module string) string {
	var all []string
	for _, node := range nodeNames {
		if version := l.running[node][module+"/run"]; version != "" {
			all = append(all, node+"="+version)
		}
	}
	return strings.Join(all, " ")
}

func (l *lab) wantVersions(module, want string) {
	l.T.Helper()
	if got := l.versions(module); got != want {
		l.T.Errorf("versions of %s = %q, want %q", module, got, want)
	}
}

func (l *lab) wantBehind(want ...string) {
	l.T.Helper()
	var got []string
	plans := reconciletest.Do(l.Mesh, api.DeliveryPlan, api.PlanIn{Behind: true}).Nodes
	for _, plan := range plans {
		if plan.Behind {
			got = append(got, plan.Node)
		}
	}
	if !slices.Equal(got, want) {
		l.T.Errorf("nodes behind = %v, want %v: %+v", got, want, plans)
	}
}

func (l *lab) wantRefused(in api.ReleaseIn, text string) {
	l.T.Helper()
	if _, err := api.ReleaseStart.Do(l.T.Context(), l, in); err == nil || !strings.Contains(err.Error(), text) {
		l.T.Errorf("start %+v: error = %v, want %q", in, err, text)
	}
}

func (l *lab) wantWarning(r api.Release, text string) {
	l.T.Helper()
	if !strings.Contains(strings.Join(r.Warnings, "\n"), text) {
		l.T.Errorf("warnings = %q, want %q", r.Warnings, text)
	}
}

// firstPart returns the ID of the first release that a push has started.
func (l *lab) firstPart(push api.NodePush) int64 {
	l.T.Helper()
	return reconciletest.Do(l.Mesh, api.ReleaseWatch, api.ReleaseWatchIn{ID: push.Release}).Parts[0].ID
}
