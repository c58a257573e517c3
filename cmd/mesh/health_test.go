package main

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/cmd/mesh/internal/commands/inspect"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// sickMesh has the modules web and shop, deployed on one fake host whose reports the test can alter.
type sickMesh struct {
	*mesh
	node *reconciletest.Machine

	mu       sync.Mutex
	declared schema.Declaration
	alter    func(r *schema.Report, d schema.Declaration)
}

func newSickMesh(t *testing.T) *sickMesh {
	t.Helper()
	m := &sickMesh{mesh: newMesh(t), alter: func(*schema.Report, schema.Declaration) {}}
	m.node = m.Join("n1", shopHostCapabilities...)
	m.node.Listen(func(d schema.Declaration) {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.declared = d
		m.sendReport()
	})
	m.Hold(builtResult("web", "1", nil), builtResult("shop", "1", nil))
	m.run("deploy", "web", "-y").wantExit(exitDone)
	m.run("deploy", "shop", "-y").wantExit(exitDone)
	return m
}

// sendReport requires m.mu.
func (m *sickMesh) sendReport() {
	m.node.Report(func(r *schema.Report) {
		reconciletest.Applied(r, m.declared)
		r.Capabilities, r.Inventory = shopHostCapabilities, map[string]json.RawMessage{schema.InventoryFaults: []byte("{}")}
		for _, resource := range m.declared.Resources {
			r.Resources = append(r.Resources, schema.ResourceStatus{ID: resource.ID, Type: resource.Type, Phase: "running"})
		}
		m.alter(r, m.declared)
	})
}

// report alters this report and all later ones, and waits until the controller has stored it.
func (m *sickMesh) report(alter func(r *schema.Report, d schema.Declaration)) {
	m.t.Helper()
	m.mu.Lock()
	m.alter = alter
	m.sendReport()
	sequence := m.node.Sequence
	m.mu.Unlock()
	reconciletest.Until(m.t, "the report is stored", func() (stored bool) {
		err := m.Pool.QueryRow(m.t.Context(), `SELECT sequence >= $1 FROM mesh.reports`, sequence).Scan(&stored)
		return err == nil && stored
	})
}

// setFault gives a module's container a phase, a message and a fault.
func setFault(r *schema.Report, module, phase, message string, fault schema.Fault) {
	for i := range r.Resources {
		if status := &r.Resources[i]; status.ID == module+"/run" {
			status.Phase, status.Message = phase, message
		}
	}
	faults := r.Faults()
	faults[module+"/run"] = fault
	r.Inventory[schema.InventoryFaults], _ = json.Marshal(faults)
}

// awaitEvents checks the modules' health now, and waits for a number of events of a type and subject.
func (m *sickMesh) awaitEvents(count int, eventType, subject string) (events []api.Event) {
	m.t.Helper()
	m.Transact(func(tx pgx.Tx) error {
		return m.Host.Context().Work.Enqueue(m.t.Context(), tx, "module.health", "all", time.Time{})
	})
	reconciletest.Until(m.t, eventType+" is published for "+subject, func() bool {
		events = reconciletest.Do(m.Mesh, api.EventList, api.EventListIn{Types: []string{eventType}, Subject: subject}).Events
		return len(events) >= count
	})
	if len(events) != count {
		m.t.Errorf("events = %+v, want %d", events, count)
	}
	return events
}

func (m *sickMesh) exec(sql string) {
	m.t.Helper()
	if _, err := m.Pool.Exec(m.t.Context(), sql); err != nil {
		m.t.Fatal(err)
	}
}

func (m *sickMesh) addOperator(name string, flags ...string) *operator {
	m.t.Helper()
	o := &operator{t: m.t, context: filepath.Join(m.t.TempDir(), name+".json")}
	m.run(append([]string{"operator", "add", name, "--out", o.context}, flags...)...).wantExit(exitDone)
	return o
}

func (m *sickMesh) moduleFindings() (lines []string) {
	for _, f := range decodeOutput[api.SelfCheck](m.run("doctor", "-o", "json")).Findings {
		if f.Check == "module.down" || f.Check == "module.degraded" {
			lines = append(lines, f.Severity+" "+f.Message+"; fix: "+f.Fix)
		}
	}
	return lines
}

func (m *sickMesh) wantModuleFindings(want ...string) {
	m.t.Helper()
	if got := m.moduleFindings(); !slices.Equal(got, want) {
		m.t.Errorf("findings = %q, want %q", got, want)
	}
}

func TestStopUntilTheDataIsBackSendsNoAllClear(t *testing.T) {
	m := newSickMesh(t)
	exited := schema.Fault{Reason: schema.FaultExited, ExitCode: new(1)}
	m.report(func(r *schema.Report, _ schema.Declaration) {
		setFault(r, "web", "failed", "exited with code 1", exited)
		setFault(r, "shop", "failed", "exited with code 1", exited)
	})
	m.awaitEvents(1, "module.failing", "module/shop")
	m.awaitEvents(1, "module.failing", "module/web")

	m.exec(`
INSERT INTO mesh.data_generations (module, missing) VALUES ('shop', '{database}');
INSERT INTO mesh.stopped_modules (module) VALUES ('shop'), ('web')`)
	m.awaitEvents(1, "module.recovered", "module/web") // the same check has seen shop
	m.awaitEvents(0, "module.recovered", "module/shop")
	m.run("status", "shop").wantStdout("stopped until it has its data", "next: mesh doctor")

	m.report(func(*schema.Report, schema.Declaration) {})
	m.exec(`DELETE FROM mesh.data_generations; DELETE FROM mesh.stopped_modules`)
	if data := string(m.awaitEvents(1, "module.recovered", "module/shop")[0].Data); strings.Contains(data, api.ModuleStopped) {
		t.Errorf("event = %s, want one of a module that serves", data)
	}
}

func TestEveryViewShowsTheSameVerdict(t *testing.T) {
	m := newSickMesh(t)
	m.run("status", "web").wantStdout("web: ok, 1/1 ready")
	m.run("doctor").wantExit(exitDone)

	const killed = "ran out of memory (limits.memory is 16MiB); restarted 9 times"
	const verdict = "1 of 1 replicas ready: failing on n1: web/run: " + killed
	oom := schema.Fault{Reason: schema.FaultOutOfMemory, ExitCode: new(137), MemoryLimit: 16 << 20}
	m.report(func(r *schema.Report, _ schema.Declaration) { setFault(r, "web", "running", killed, oom) })
	m.run("status").wantStdout(verdict + "; mesh logs web")
	m.run("status", "web").wantStdout("web: failing, 1/1 ready", verdict, "next: mesh logs web")
	m.run("why", "web").wantStdout("web: failing", verdict, "applied    !", "next: mesh logs web")
	m.run("ps", "web").wantStdout(killed)
	m.run("module", "show", "web").wantStdout("problem: 1 of 1 replicas ready: failing on n1", killed, "mesh logs web")
	m.wantModuleFindings("warning web is failing: " + verdict + "; fix: mesh logs web")
	if got := decodeOutput[inspect.ModuleStatusOutput](m.run("status", "web", "-o", "json")).Health.Problem; got.Fault.Reason != oom.Reason || got.Fault.MemoryLimit != oom.MemoryLimit {
		t.Errorf("problem = %+v, want the fault %+v", got, oom)
	}
	if data := string(m.awaitEvents(1, "module.failing", "module/web")[0].Data); !strings.Contains(data, verdict) || !strings.Contains(data, oom.Reason) {
		t.Errorf("event = %s, want the verdict and its reason", data)
	}

	t.Log("a second module fails on the same node, while the first is between two runs")
	m.report(func(r *schema.Report, _ schema.Declaration) {
		setFault(r, "web", "failing", killed, oom)
		setFault(r, "shop", "failed", "exited with code 0", schema.Fault{Reason: schema.FaultExited, ExitCode: new(0)})
	})
	m.run("status", "shop").wantStdout("shop: failing, 0/1 ready", "exited with code 0")
	m.run("doctor").wantExit(exitFailed).wantStdout("module.down", "shop is failing: 0 of 1 replicas ready: failing on n1: shop/run: exited with code 0")
	m.awaitEvents(1, "module.failing", "module/shop")
	m.awaitEvents(1, "module.failing", "module/web")
	m.awaitEvents(1, "node.failing", "node/n1")

	t.Log("both recover")
	m.report(func(r *schema.Report, _ schema.Declaration) { setFault(r, "web", "running", "", oom) })
	m.awaitEvents(1, "module.recovered", "module/web")
	m.awaitEvents(1, "node.recovered", "node/n1")
	m.run("status", "web").wantStdout("web: ok")
	m.run("ps", "web").wantStdout("last exit: ran out of memory")

	t.Log("a scheduled job fails")
	m.exec(`
INSERT INTO mesh.job_runs (id, module, job, node, trigger, requested_by, wake_kind, wake_key, max_duration, state, message, ended_at)
VALUES ('r', 'web', 'report', 'n1', 'schedule', '', '', '', '1h', 'failed', 'exited with code 2', now())`)
	const jobFailure = "the last run of scheduled job web/report ended as failed: exited with code 2"
	for _, command := range []string{"status web", "why web", "doctor"} {
		reconciletest.Until(t, command+" shows the job", func() bool { // once a minute, the scheduler deletes schedules that no node has
			m.exec(`INSERT INTO mesh.job_schedules VALUES ('web/report', '0 3 * * *', '', now() + interval '1 day') ON CONFLICT DO NOTHING`)
			return strings.Contains(m.run(strings.Fields(command)...).stdout, jobFailure)
		})
	}

	t.Log("an operator stops the module")
	m.run("stop", "web", "-y").wantExit(exitDone)
	if why := m.run("why", "web").wantStdout("web: stopped", "stopped on n1", "next: mesh start web"); strings.Contains(why.stdout, "n1 runs") {
		t.Errorf("why = %s, want no claim that the module runs", why.stdout)
	}
	m.run("ps", "web").wantStdout("web is stopped; mesh start web")
	m.wantModuleFindings()

	t.Log("the node is lost")
	m.exec(`
UPDATE mesh.reports SET received_at = now() - interval '40 s';
INSERT INTO mesh.backup_lists VALUES ('shop', jsonb_build_array(jsonb_build_object('time', now() - interval '3 hours')))`)
	m.wantModuleFindings("error shop is unknown: 0 of 1 replicas ready: n1 is unreachable; its newest backup is 3h0m old; " +
		"fix: mesh node show n1; if n1 is lost permanently: mesh backup restore shop --to NODE")
	m.run("why", "shop").wantStdout("n1 is unreachable; at its last report it ran")
}

func TestApplicationOutputNeedsThePermissionForLogs(t *testing.T) {
	m := newSickMesh(t)
	const output = "APP-OUTPUT"
	viewer := m.addOperator("viewer", "--role", "viewer")
	owner := m.addOperator("owner", "--role", "deployer", "--on", "module/web")
	neighbour := m.addOperator("neighbour", "--role", "viewer")
	m.run("operator", "grant", "neighbour", "deployer", "--on", "module/shop").wantExit(exitDone)
	assertHidden := func() {
		t.Helper()
		reader := extension.Caller{Name: "viewer", Actions: []string{api.OperationList.Action}}
		listed, err := m.Host.Invoke(t.Context(), reader, "operations/list", []byte("{}"))
		if text, _ := json.Marshal(listed); err != nil || strings.Contains(string(text), output) {
			t.Errorf("operations = %s, error = %v; want a result without %s", text, err, output)
		}
		for _, command := range []string{
			"status", "status web", "why web", "ps", "module show web", "module ls", "history web", "history n1", "node show n1", "node ls",
			"events", "doctor", "trace web", "plan",
		} {
			for _, o := range []*operator{viewer, neighbour} {
				if r := o.run(append(strings.Fields(command), "-o", "json")...); r.stdout == "" || strings.Contains(r.stdout+r.stderr, output) {
					t.Errorf("%s printed:\n%s%s\nwant a result without %s", r.command, r.stdout, r.stderr, output)
				}
			}
		}
	}

	t.Log("a host reports a crash")
	m.report(func(r *schema.Report, _ schema.Declaration) {
		setFault(r, "web", "failing", "process does not stay up", schema.Fault{Reason: schema.FaultExited, Output: output + " one\n" + output + " two"})
	})
	m.awaitEvents(1, "module.failing", "module/web")
	assertHidden()
	viewer.run("status", "web").wantStdout("web/run: process does not stay up")
	for _, command := range []string{"status web", "why web", "ps web", "module show web", "node show n1"} {
		owner.run(strings.Fields(command)...).wantStdout(output + " one")
	}

	t.Log("a restart fails, and a host of release 0.6 appends output to the result")
	m.node.Execute(func(order command.Order) command.Answer {
		failed := command.Restarted{Resource: "web/run", State: command.StateFailed, Message: "unhealthy; output: " + output}
		result, _ := json.Marshal(command.RestartOut{Resources: []command.Restarted{failed}})
		return command.Answer{ID: order.ID, State: command.StateFailed, Message: "web/run: " + failed.Message, Result: result}
	})
	owner.run("restart", "web", "-y").wantExit(exitFailed).wantStdout("unhealthy\n    | " + output)
	assertHidden()

	t.Log("a deploy is rolled back")
	broken := builtResult("web", "2", nil)
	m.Hold(broken)
	m.report(func(r *schema.Report, d schema.Declaration) {
		if d.Modules["web"] == broken.Digest {
			const cause = "process keeps restarting, last exit code 1"
			fault := schema.Fault{Reason: schema.FaultExited, ExitCode: new(1), Output: output}
			r.Applied, r.AppliedHash = d.Generation-1, ""
			setFault(r, "web", "running", "rolled back: "+cause, fault)
			reconciletest.Failed(r, api.NodeRolledBack, "web/run", cause, fault)
		}
	})
	m.run("deploy", "web", "-y").wantExit(exitPartly).wantStderr("last exit code 1", "| "+output)
	m.awaitEvents(1, "release.rolled-back", "module/web")
	assertHidden()
	viewer.run("why", "web").wantStdout("was rolled back", "last exit code 1")
	owner.run("why", "web").wantStdout("| " + output)

	t.Log("a host of release 0.6 appends output to its messages")
	m.node.Protocol = 0
	m.report(func(r *schema.Report, d schema.Declaration) {
		const cause = "process keeps restarting, last exit code 1; last output: " + output + " three\n" + output + "; output: x"
		r.Applied, r.AppliedHash = d.Generation-1, ""
		setFault(r, "web", "failing", cause, schema.Fault{Reason: schema.FaultExited})
		reconciletest.Failed(r, api.NodeFailed, "web/run", cause, schema.Fault{})
		r.Inventory[schema.InventoryModules], _ = json.Marshal(map[string]schema.ModuleStatus{"web": {Outcome: r.Outcome, Cause: r.Cause}})
	})
	assertHidden()
	for _, command := range []string{"status web", "node show n1"} {
		owner.run(strings.Fields(command)...).wantStdout(output + " three")
	}

	t.Log("a host from before 0.3 describes a crash with nothing but output")
	m.report(func(r *schema.Report, _ schema.Declaration) {
		r.Inventory = nil
		r.Resources = []schema.ResourceStatus{{ID: "web/run", Type: "container", Phase: "failing", Message: output + " four"}}
	})
	assertHidden()
	owner.run("node", "show", "n1").wantStdout(output + " four")

	t.Log("an older controller stored output in its messages")
	m.exec(`
UPDATE mesh.operations SET status = replace(status::text, 'unhealthy', 'unhealthy; output: APP-OUTPUT')::jsonb;
UPDATE mesh.releases SET status = replace(status::text, 'exit code 1', 'exit code 1; last output: APP-OUTPUT \"a\"\nAPP-OUTPUT; output: b\\')::jsonb
  || '{"reason": "kept; output: as typed", "warnings": ["first; output: APP-OUTPUT", "second; it wrote last: APP-OUTPUT"]}';
UPDATE mesh.outbox SET data = replace(data::text, 'exit code 1', 'exit code 1; it wrote: APP-OUTPUT')::jsonb;
UPDATE mesh.outbox SET data = '{"cause": "web/run: APP-OUTPUT"}' WHERE type = 'node.failing';
UPDATE mesh.declarations SET cause = cause || E'; output: x\nAPP-OUTPUT' WHERE cause <> '';
UPDATE mesh.rejected_versions SET cause = cause || '; output: APP-OUTPUT';
UPDATE mesh.reports SET cause = 'web/run: unhealthy; it wrote: APP-OUTPUT', body = body - 'inventory' || '{
  "cause": "web/run: unhealthy; it wrote: APP-OUTPUT", "resources": [
    {"id": "shop/run", "type": "container", "phase": "failing", "message": "APP-OUTPUT"},
    {"id": "web/run", "type": "container", "phase": "running", "message": "put back: unhealthy; it wrote: APP-OUTPUT"}]}'`)
	for _, migration := range slices.Repeat(m.Host.Migrations(), 2) {
		if strings.HasSuffix(migration.Name, "_remove_output") {
			m.exec("SET LOCAL search_path = mesh;\n" + migration.SQL)
		}
	}
	assertHidden()
	viewer.run("history", "web").wantStdout("last exit code 1")
	viewer.run("history", "web", "-o", "json").wantStdout("kept; output: as typed", `"first"`, `"second"`)
	viewer.run("node", "show", "n1").wantStdout("process does not stay up", "put back: unhealthy")
	if node := m.Node("n1"); node.FailedResource != "web/run" {
		t.Errorf("failed resource = %q, want web/run", node.FailedResource)
	}
}

func TestFullDiskFailsDeployWithItsCause(t *testing.T) {
	m := newSickMesh(t)
	const cause = "save declaration to disk: no space left on device"
	m.mu.Lock()
	saved := m.declared
	m.mu.Unlock()
	m.report(func(r *schema.Report, d schema.Declaration) {
		reconciletest.Applied(r, saved)
		unsaved := schema.UnsavedDeclaration{Generation: d.Generation, Cause: cause, Fault: schema.Fault{Reason: schema.FaultDiskFull}}
		if d.Modules["web"] != saved.Modules["web"] {
			unsaved.Modules = []string{"web"}
		}
		if d.Generation > saved.Generation {
			r.Inventory[schema.InventoryUnsaved], _ = json.Marshal(unsaved)
		}
	})

	m.Hold(builtResult("web", "2", nil))
	m.run("deploy", "web", "-y").wantExit(exitPartly).wantStderr("rolled-back", cause)
	m.run("why", "web", "n1").wantStdout(cause, "next: free disk space on n1, then mesh deploy web --retry")
	m.run("node", "show", "n1").wantStdout(cause)
	m.run("history", "n1").wantStdout(cause)
	m.run("doctor").wantExit(exitFailed).wantStdout("node n1: last apply failed: " + cause)
	m.run("status", "shop").wantStdout("shop: ok")
	m.run("push", "n1", "-y", "--retry").wantExit(exitPartly).wantStdout(cause)

	m.report(func(*schema.Report, schema.Declaration) {})
	m.run("push", "n1", "-y").wantExit(exitDone)
	m.run("status", "web").wantStdout("web: ok")
}

func TestReleaseThatStartsNothingIsNotASuccess(t *testing.T) {
	m := newMesh(t)
	startFakeHost(m.Join("n1", shopHostCapabilities...), applySucceeds)
	m.Hold(builtResult("idle", "1", nil))
	m.run("start", "idle", "-y").wantExit(exitBlocked).wantStderr("not assigned to any node")
	m.run("place", "idle", "--where", "zone=moon")
	m.run("start", "idle", "-y").wantExit(exitBlocked).wantStderr("no node fits", "mesh place idle --explain")
	m.run("deploy", "idle", "-y").wantExit(exitBlocked).wantStderr("no node fits")
	m.run("deploy", "idle", "--replicas", "0", "-y").wantExit(exitDone)

	for _, command := range []string{"deploy idle --from 2h", "deploy idle --replicas 1", "deploy idle", "start idle"} {
		r := m.run(append(strings.Fields(command), "-y")...).wantExit(exitBlocked).wantStderr("idle does not run yet: its replica starts at 2")
		if strings.Contains(r.stdout+r.stderr, "succeeded") {
			t.Errorf("%s printed:\n%s%s\nwant no success", r.command, r.stdout, r.stderr)
		}
	}
	m.run("status", "idle").wantStdout("idle: pending", "delayed", "starts at 2")
}
