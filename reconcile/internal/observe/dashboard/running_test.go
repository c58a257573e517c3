package dashboard_test

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/termtext"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// runningMesh is a controller with a real database and broker. Its hosts are simulated: they report each declaration
// as running, unless a container has the variable crashVariable.
type runningMesh struct {
	*reconciletest.Mesh
	mu        sync.Mutex
	log       []string // what every container has written
	restarted []string // nodes, in order
	database  simulatedDatabase
	stuck     string            // a node on which restarts fail
	onApply   func()            // if set, runs before a host applies a declaration
	onRestart func(node string) // if set, runs before a host reports the result
}

// crashVariable holds the output of a container that fails to start.
const crashVariable = "CRASH"

var nodeNames = []string{"n1", "n2", "n3"}

func newRunningMesh(t *testing.T) *runningMesh {
	m := &runningMesh{Mesh: reconciletest.New(t)}
	reconciletest.Do(m.Mesh, api.OperatorAdd, api.OperatorAddIn{Name: "ci", Grants: []api.Grant{admin}})
	for i, name := range nodeNames {
		h := &simulatedHost{mesh: m, machine: m.Machine(name), load: int64(i + 1)}
		h.machine.Keys.Labels = map[string]string{"zone": []string{"eu-west", "eu-north"}[i%2]}
		reconciletest.Do(m.Mesh, api.NodeAdd, h.machine.Keys)
		h.start(t)
	}
	return m
}

func (m *runningMesh) locked(fn func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	fn()
}

// pauseHosts makes the hosts apply nothing until the caller resumes them.
func (m *runningMesh) pauseHosts() (resume func()) {
	paused, resume := context.WithCancel(m.T.Context())
	m.locked(func() { m.onApply = func() { <-paused.Done() } })
	return resume
}

func (m *runningMesh) wantDeployed(module, subject string) {
	m.T.Helper()
	if got := reconciletest.Do(m.Mesh, api.ModuleShow, api.ModuleRef{Module: module}).Deployed.Commit.Subject; got != subject {
		m.T.Errorf("deployed commit of %s = %q, want %q", module, got, subject)
	}
}

// commit adds a commit to the catalogue, and returns the result of building it.
func (m *runningMesh) commit(module, subject string, age time.Duration, edits ...func(*schema.Manifest)) schema.Result {
	m.T.Helper()
	result := reconciletest.Result(reconciletest.Manifest(module, subject, func(manifest *schema.Manifest) {
		for _, edit := range edits {
			edit(manifest)
		}
		reconciletest.Current(manifest)
	}))
	result.Started = result.Ended.Add(-time.Duration(len(subject)) * time.Second)
	m.Source(module, subject)
	manifest := result.Manifest
	execSQL(m.Mesh, `UPDATE catalogue.sources SET document = $2 WHERE module = $1`, module,
		schema.Module{Name: module, Provides: manifest.Provides, Requires: manifest.Requires, Settings: manifest.Settings})
	execSQL(m.Mesh, `INSERT INTO catalogue.commits (hash, subject, author, committed_at) VALUES ($1, $2, '', $3)`,
		result.Commit, subject, time.Now().Add(-age))
	return result
}

// deploy releases a module's newest build and waits for the result.
func (m *runningMesh) deploy(module string, replicas int) {
	m.T.Helper()
	release, err := api.ReleaseStart.Do(m.T.Context(), m.As("ci"), api.ReleaseIn{Module: module, Place: &api.PlaceIn{Module: module, Replicas: &replicas}})
	if err != nil {
		m.T.Fatal(err)
	}
	m.awaitRelease(release)
}

func (m *runningMesh) awaitRelease(release api.Release) {
	m.T.Helper()
	reconciletest.Until(m.T, fmt.Sprint("release ", release.ID, " ends"), func() bool {
		release = reconciletest.Do(m.Mesh, api.ReleaseWatch, api.ReleaseWatchIn{ID: release.ID, After: release.Revision})
		return release.Done()
	})
}

type simulatedHost struct {
	mesh    *runningMesh
	machine *reconciletest.Machine
	load    int64

	mu       sync.Mutex
	declared schema.Declaration
	running  schema.Declaration
	crashed  schema.Resource // of the last declaration, if it was rolled back
}

func (h *simulatedHost) start(t *testing.T) {
	h.machine.Connect()
	h.report()
	h.machine.AwaitKnown()
	h.machine.Execute(h.execute)
	h.machine.Listen(h.apply)
	ctx := t.Context()
	var tasks sync.WaitGroup
	t.Cleanup(tasks.Wait)
	tasks.Go(func() {
		for ctx.Err() == nil {
			select {
			case <-ctx.Done():
			case <-time.After(5 * time.Second):
				h.report()
			}
		}
	})
}

func (h *simulatedHost) apply(d schema.Declaration) {
	var onApply func()
	if h.mesh.locked(func() { onApply = h.mesh.onApply }); onApply != nil {
		onApply()
	}
	h.mu.Lock()
	h.declared, h.crashed = d, schema.Resource{}
	for _, r := range d.Resources {
		if r.Env[crashVariable] != "" {
			h.crashed = r
		}
	}
	if h.crashed.ID == "" {
		h.running = d
	}
	h.mu.Unlock()
	h.report()
}

func (h *simulatedHost) report() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.machine.Report(func(r *schema.Report) {
		r.Capabilities = []string{schema.CapabilityContainers}
		if h.running.Generation > 0 {
			reconciletest.Applied(r, h.running)
		}
		usage := schema.Usage{
			CPU: new(h.load * 610), CPUMinute: new(h.load * 610), Memory: new((3 + 3*h.load) << 30), Disk: new(h.load * 23 << 30),
			Workloads: map[string]schema.WorkloadUsage{},
		}
		for _, resource := range h.running.Resources {
			if resource.Type == schema.TypeJob { // hosts report runs separately
				continue
			}
			status := schema.ResourceStatus{ID: resource.ID, Type: resource.Type, Phase: "applied", Since: time.Now().UTC()}
			if resource.Type == schema.TypeContainer || resource.Type == schema.TypeService {
				status.Phase = "running"
				usage.Workloads[resource.ID] = schema.WorkloadUsage{CPU: new(h.load * 70), Memory: new(int64(len(resource.ID)) * 19 << 20)}
			}
			r.Resources = append(r.Resources, status)
		}
		r.Inventory = map[string]json.RawMessage{
			schema.InventoryUsage:    encode(usage),
			schema.InventoryCapacity: encode(schema.Capacity{CPU: 4000, Memory: 16 << 30, Disk: 160 << 30}),
		}
		if h.crashed.ID != "" {
			r.Seen = h.declared.Generation
			reconciletest.Failed(r, api.NodeRolledBack, h.crashed.ID, "exited with code 1", schema.Fault{Output: h.crashed.Env[crashVariable]})
		}
	})
}

func encode(value any) json.RawMessage {
	encoded, _ := json.Marshal(value)
	return encoded
}

func (h *simulatedHost) execute(order command.Order) command.Answer {
	var in command.LogsIn
	if err := json.Unmarshal(order.Payload, &in); err != nil {
		h.mesh.T.Errorf("decode a command: %v", err)
	}
	m, answer := h.mesh, command.Answer{ID: order.ID, State: command.StateSucceeded}
	m.mu.Lock()
	defer m.mu.Unlock()
	switch order.Kind {
	case command.Logs.Name:
		read, _ := strconv.Atoi(in.Cursors[in.Resources[0]])
		log := command.Log{Resource: in.Resources[0], Cursor: strconv.Itoa(len(m.log))}
		for i, line := range m.log[read:] {
			if !regexp.MustCompile(in.Grep).MatchString(termtext.Strip(line)) {
				continue
			}
			log.Text += line + "\n"
			log.Times = new(append(log.LineTimes(), time.Date(2026, 1, 1, 9, 41, 3*(read+i)+int(h.load), 0, time.UTC).UnixNano()))
		}
		answer.Result = encode(command.LogsOut{Resources: []command.Log{log}})
	case command.StartJob.Name:
		h.migrate(order)
	case command.BackupSave.Name, command.RestoreStage.Name, command.RestoreSwap.Name, command.RestoreCommit.Name:
		answer.Result = encode(h.copyDatabase(order))
	case command.Restart.Name:
		m.restarted = append(m.restarted, order.Node)
		if m.onRestart != nil {
			m.onRestart(order.Node)
		}
		if order.Node == m.stuck {
			answer.State = command.StateFailed
			answer.Result = encode(command.RestartOut{Resources: []command.Restarted{
				{Resource: in.Resources[0], State: command.StateFailed, Message: "unhealthy", Output: "no licence"},
			}})
		}
	}
	return answer
}
