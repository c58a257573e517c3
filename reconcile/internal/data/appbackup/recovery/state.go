package recovery

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	protocol "github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/schema"
)

// stallTimeout is how long a step counts as running while it only waits for a host.
const stallTimeout = 15 * time.Minute

// Progress is the stored state of a recovery.
type Progress struct {
	By         string                      `json:"by,omitempty"` // empty until it is started
	Started    time.Time                   `json:"started,omitzero"`
	BackupTime time.Time                   `json:"backupTime"`
	FirstNode  string                      `json:"firstNode"`
	Nodes      map[string]*recoveredNode   `json:"nodes"`
	Modules    map[string]*recoveredModule `json:"modules"`             // those with a replica or data on a lost node
	Changing   []string                    `json:"changing,omitempty"`  // the modules that were being restored or moved at the backup
	Scheduled  bool                        `json:"scheduled,omitempty"` // it has resumed the backups
	Resealed   []schema.Sealed             `json:"resealed,omitempty"`
	Manual     bool                        `json:"manual,omitempty"` // see [NewManual]
}

// step is the progress of a node or module. It is deferred while it waits for an operator or a silent node.
type step struct {
	State   string `json:"state"`
	Message string `json:"message,omitempty"`
}

func (s *step) set(state, message string) { s.State, s.Message = state, message }

type recoveredNode struct {
	step
	Lost     bool                     `json:"lost,omitempty"`
	Outdated bool                     `json:"outdated,omitempty"` // its host was of an earlier release at the backup
	Versions map[string]parts.Version `json:"versions"`           // what it ran at the backup, by module
	Unsent   []string                 `json:"unsent,omitempty"`   // the modules that a lost node has yet to be sent
	Command  string                   `json:"command,omitempty"`  // that reads a surviving node's declaration
}

type recoveredModule struct {
	step
	Start   bool                 `json:"start,omitempty"` // the recovery has stopped it
	Run     string               `json:"run,omitempty"`   // the scan or restore in progress
	Scanned bool                 `json:"scanned,omitempty"`
	Backup  string               `json:"backup,omitempty"` // that it has restored
	Locked  []api.EscrowedSecret `json:"locked,omitempty"` // its restore waits for these
	Notes   []string             `json:"notes,omitempty"`
	Later   *laterVersion        `json:"later,omitempty"`
	Release string               `json:"release,omitempty"` // the last one that starts it
	// DoneBefore counts the steps that were done when that release began. A failed start is repeated once more are, because the
	// module may depend on one of them.
	DoneBefore int `json:"doneBefore,omitempty"`

	Awaited      step      `json:"awaited,omitzero"` // its last obstacle
	AwaitedSince time.Time `json:"awaitedSince,omitzero"`
}

// IsFromTarget reports whether the controller recovers the modules by itself, or has done so.
func (r *Progress) IsFromTarget() bool { return r.FirstNode != "" }

// IsActive reports whether the recovery has started, and has unfinished steps.
func (r *Progress) IsActive() bool {
	return r.By != "" && r.count(api.StepDone) < len(r.Nodes)+len(r.Modules)
}

func (r *Progress) steps() (steps []api.BackupStep) {
	add := func(subject string, s step) {
		steps = append(steps, api.BackupStep{Description: strings.TrimSuffix(subject+": "+s.Message, ": "), State: s.State})
	}
	for _, name := range slices.Sorted(maps.Keys(r.Nodes)) {
		add("node "+name, r.Nodes[name].step)
	}
	for _, name := range slices.Sorted(maps.Keys(r.Modules)) {
		add(name, r.Modules[name].step)
	}
	return steps
}

func (r *Progress) count(states ...string) int {
	return len(slices.DeleteFunc(r.steps(), func(s api.BackupStep) bool { return !slices.Contains(states, s.State) }))
}

// IsReplaced reports whether a new machine has taken the place of a lost node.
func (r *Progress) IsReplaced(name string) bool {
	node := r.Nodes[name]
	return node != nil && node.Lost && node.State == api.StepDone
}

// IsWorking reports whether a step can continue without an operator.
func (r *Progress) IsWorking() bool { return r.count(api.StepPending, api.StepRunning) > 0 }

// Status returns the recovery as a run. It has succeeded once all lost modules are back, even if a surviving node is still silent.
// If it lists secrets, Module names their owner.
func (r *Progress) Status() api.BackupRun {
	run := api.BackupRun{
		ID: protocol.Run, Kind: protocol.Run, Module: api.MeshBackups, By: r.By, Started: r.Started, Steps: r.steps(), State: api.RunSucceeded,
	}
	var left []string
	var deferred bool
	for _, name := range slices.Sorted(maps.Keys(r.Modules)) {
		if locked := r.Modules[name].Locked; len(locked) > 0 {
			run.Module, run.Secrets = name, locked
		}
		if state := r.Modules[name].State; state != api.StepDone {
			left, deferred = append(left, name), deferred || state == api.StepDeferred
		}
	}
	for _, name := range slices.Sorted(maps.Keys(r.Nodes)) {
		if r.Nodes[name].State == api.StepFailed {
			left = append(left, "node "+name)
		}
	}
	if len(left) > 0 {
		run.State, run.Message = api.RunFailed, "not recovered: "+strings.Join(left, ", ")
	}
	if deferred || r.IsWorking() {
		run.State = api.RunRunning
	}
	return run
}

// Start starts a prepared recovery, adds lost nodes to it, and repeats its failed steps.
func (r *Progress) Start(ctx context.Context, c *extension.MethodContext, in api.RestoreIn) error {
	for node := range strings.SplitSeq(in.From, ",") {
		if err := r.nameAsLost(ctx, c.Context, c.Tx, node); err != nil {
			return err
		}
	}
	if in.Secrets != nil {
		r.Resealed = append(r.Resealed, in.Secrets.Sealed...)
	}
	for _, node := range r.Nodes {
		if node.State == api.StepFailed {
			node.Command = ""
		}
	}
	for _, m := range r.Modules {
		m.Locked = nil
		if m.State == api.StepFailed {
			m.step, m.Scanned, m.Release = step{State: api.StepPending}, false, ""
		}
	}
	if r.By == "" {
		r.By, r.Started = c.Caller.Name, c.Clock.Now().UTC()
	}
	return nil
}

// ContinuingModules returns the modules whose recovery continues by itself, now or once its obstacle is gone.
func (r *Progress) ContinuingModules() []string {
	if !r.IsActive() {
		return nil
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.Modules)), func(name string) bool {
		state := r.Modules[name].State
		return state == api.StepDone || state == api.StepFailed
	})
}

// HasListedBackups reports whether the recovery has read a module's backups at the target.
func (r *Progress) HasListedBackups(module string) bool {
	return r.Modules[module] != nil && r.Modules[module].Scanned
}

// Findings returns the steps that need an operator.
func (r *Progress) Findings() (findings []api.Finding) {
	warn := func(message, fix string) {
		findings = append(findings, api.Finding{Check: "backup.recovery", Severity: extension.SeverityWarning, Message: message, Fix: fix})
	}
	repeat := "repeat mesh setup --recover, or mesh-genesis restore on " + r.FirstNode
	if r.By == "" {
		warn("the recovery of the modules has not been started", repeat)
	}
	for _, s := range r.steps() {
		switch s.State {
		case api.StepFailed:
			warn("the recovery has failed for "+s.Description, "remove the cause, and "+repeat)
		case api.StepDeferred:
			warn("the recovery is unfinished for "+s.Description, "it then continues by itself; see docs/operations/recovery.md")
		}
	}
	return findings
}

func failure(message string) error { return &api.Error{Code: api.CodeConflict, Message: message} }

func without(all, others []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(item string) bool { return slices.Contains(others, item) })
}
