package appbackup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/recovery"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/splice"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/schema"
)

// stallTimeout is how long a step counts as running while it only waits for a host.
const stallTimeout = 15 * time.Minute

// recoveryState is the row of mesh.recovery.
type recoveryState struct {
	By         string                      `json:"by,omitempty"` // empty until it is started
	Started    time.Time                   `json:"started,omitzero"`
	BackupTime time.Time                   `json:"backupTime"`
	FirstNode  string                      `json:"firstNode"`
	Nodes      map[string]*recoveredNode   `json:"nodes"`
	Modules    map[string]*recoveredModule `json:"modules"`             // those with a replica or data on a lost node
	Changing   []string                    `json:"changing,omitempty"`  // the modules that were being restored or moved at the backup
	Scheduled  bool                        `json:"scheduled,omitempty"` // it has resumed the backups
	Resealed   []schema.Sealed             `json:"resealed,omitempty"`
}

// recoveryStep is the progress of a node or module. It is deferred while it waits for an operator or a silent node.
type recoveryStep struct {
	State   string `json:"state"`
	Message string `json:"message,omitempty"`
}

func (s *recoveryStep) set(state, message string) { s.State, s.Message = state, message }

type recoveredNode struct {
	recoveryStep
	Lost     bool                      `json:"lost,omitempty"`
	Versions map[string]splice.Version `json:"versions"`         // what it ran at the backup, by module
	Unsent   []string                  `json:"unsent,omitempty"` // the modules that a lost node has yet to be sent
}

type recoveredModule struct {
	recoveryStep
	Start   bool                 `json:"start,omitempty"` // the recovery has stopped it
	Run     string               `json:"run,omitempty"`   // the scan or restore in progress
	Scanned bool                 `json:"scanned,omitempty"`
	Backup  string               `json:"backup,omitempty"` // that it has restored
	Locked  []api.EscrowedSecret `json:"locked,omitempty"` // its restore waits for these
	Notes   []string             `json:"notes,omitempty"`
	Release string               `json:"release,omitempty"` // the last one that starts it
	// DoneBefore counts the steps that were done when that release began. A failed start is repeated once more are, because the
	// module may depend on one of them.
	DoneBefore int `json:"doneBefore,omitempty"`

	Awaited      recoveryStep `json:"awaited,omitzero"` // its last obstacle
	AwaitedSince time.Time    `json:"awaitedSince,omitzero"`
}

var errNoRecovery = &api.Error{
	Code: api.CodeNotFound, Message: "the mesh was not restored from its backup target",
	Remedy: "restore each module with mesh backup restore MODULE, or run mesh-genesis restore --from TARGET on a machine without a mesh",
}

// readRecovery returns errNoRecovery if there is none. To change it, the caller first locks the assignments.
func readRecovery(ctx context.Context, q extension.Queryer) (*recoveryState, error) {
	state := &recoveryState{}
	err := q.QueryRow(ctx, `SELECT state FROM mesh.recovery`).Scan(state)
	if errors.Is(err, pgx.ErrNoRows) {
		return state, errNoRecovery
	}
	if err != nil {
		return nil, fmt.Errorf("read the progress of the recovery: %w", err)
	}
	return state, nil
}

func (r *recoveryState) save(ctx context.Context, tx pgx.Tx) error {
	_, err := tx.Exec(ctx, `INSERT INTO mesh.recovery (active, state) VALUES ($1, $2) ON CONFLICT (one) DO UPDATE SET active = $1, state = $2`, r.isActive(), r)
	if err != nil {
		return fmt.Errorf("store the progress of the recovery: %w", err)
	}
	return nil
}

func (r *recoveryState) isActive() bool {
	return r.By != "" && r.count(api.StepDone) < len(r.Nodes)+len(r.Modules)
}

func (r *recoveryState) steps() (steps []api.BackupStep) {
	add := func(subject string, s recoveryStep) {
		steps = append(steps, api.BackupStep{Description: strings.TrimSuffix(subject+": "+s.Message, ": "), State: s.State})
	}
	for _, name := range slices.Sorted(maps.Keys(r.Nodes)) {
		add("node "+name, r.Nodes[name].recoveryStep)
	}
	for _, name := range slices.Sorted(maps.Keys(r.Modules)) {
		add(name, r.Modules[name].recoveryStep)
	}
	return steps
}

func (r *recoveryState) count(states ...string) int {
	return len(slices.DeleteFunc(r.steps(), func(s api.BackupStep) bool { return !slices.Contains(states, s.State) }))
}

func (r *recoveryState) isWorking() bool { return r.count(api.StepPending, api.StepRunning) > 0 }

// status returns the recovery as a run. It has succeeded once all lost modules are back, even if a surviving node is still silent.
// If it lists secrets, Module names their owner.
func (r *recoveryState) status() api.BackupRun {
	run := api.BackupRun{
		ID: recovery.Run, Kind: recovery.Run, Module: api.MeshBackups, By: r.By, Started: r.Started, Steps: r.steps(), State: api.RunSucceeded,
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
	if deferred || r.isWorking() {
		run.State = api.RunRunning
	}
	return run
}

// isRecovery reports whether a request is for the recovery of the mesh's modules. From then lists the lost nodes.
func isRecovery(in api.RestoreIn) bool { return in.Module == api.MeshBackups && in.From != "" }

func validateRecovery(in api.RestoreIn) error {
	if in != (api.RestoreIn{MoveIn: api.MoveIn{Module: in.Module, From: in.From, Secrets: in.Secrets}}) {
		return errors.New("a recovery takes only the lost nodes; use mesh-genesis restore --from TARGET")
	}
	return nil
}

// startRecovery starts the prepared recovery, adds lost nodes to it, and repeats its failed steps.
func startRecovery(ctx context.Context, c *extension.MethodContext, in api.RestoreIn) (none api.BackupRun, _ error) {
	if c.Scope.Limited {
		return none, &api.Error{
			Code: api.CodeForbidden, Message: c.Caller.Name + " lacks permission " + api.BackupRestore.Action + " on the whole mesh, which a recovery needs",
			Remedy: "ask an administrator to run the command",
		}
	}
	if err := inventory.LockAssignments(ctx, c.Tx); err != nil {
		return none, err
	}
	state, err := readRecovery(ctx, c.Tx)
	if err != nil {
		return none, err
	}
	for node := range strings.SplitSeq(in.From, ",") {
		if err := state.nameAsLost(ctx, c.Context, c.Tx, node); err != nil {
			return none, err
		}
	}
	if in.Secrets != nil {
		state.Resealed = append(state.Resealed, in.Secrets.Sealed...)
	}
	for _, m := range state.Modules {
		m.Locked = nil
		if m.State == api.StepFailed {
			m.recoveryStep, m.Scanned, m.Release = recoveryStep{State: api.StepPending}, false, ""
		}
	}
	if state.By == "" {
		state.By, state.Started = c.Caller.Name, c.Clock.Now().UTC()
	}
	return state.status(), errors.Join(state.save(ctx, c.Tx), c.Work.Enqueue(ctx, c.Tx, workRecover, "all", time.Time{}))
}

func showRecovery(ctx context.Context, q extension.Queryer) (api.BackupRun, error) {
	state, err := readRecovery(ctx, q)
	if err != nil {
		return api.BackupRun{}, err
	}
	return state.status(), nil
}

// checkRecovery reports the steps of a recovery that need an operator.
func checkRecovery(ctx context.Context, q extension.Queryer) (findings []api.Finding, _ error) {
	state, err := readRecovery(ctx, q)
	if errors.Is(err, errNoRecovery) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	warn := func(message, fix string) {
		findings = append(findings, api.Finding{Check: "backup.recovery", Severity: extension.SeverityWarning, Message: message, Fix: fix})
	}
	repeat := "repeat mesh-genesis restore on " + state.FirstNode
	if state.By == "" {
		warn("the recovery of the modules has not been started", repeat)
	}
	for _, s := range state.steps() {
		switch s.State {
		case api.StepFailed:
			warn("the recovery has failed for "+s.Description, "remove the cause, and "+repeat)
		case api.StepDeferred:
			warn("the recovery is unfinished for "+s.Description, "it then continues by itself; see docs/operations/recovery.md")
		}
	}
	return findings, nil
}
