package baremetal

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

const (
	workSteps = "machines.steps" // keyed by MACHINE/OPERATION

	pluginCallTimeout = time.Minute
	pluginStepTimeout = 30 * time.Minute
)

// pluginPhases has the steps of an operation during which plugins run.
var pluginPhases = map[string]string{api.MachineStepPrepare: extension.BeforeErase, api.MachineStepFinish: extension.AfterJoin}

func findPluginStep(from extension.Registry, profile, id string) (extension.StepFunc, error) {
	run, found := extension.StepOf(from, id)
	if !found {
		return nil, blocked("add its plugin with mesh-genesis plugin add", "profile %s lists the step %s, which no plugin provides", profile, id)
	}
	return run, nil
}

// pendingPluginStep returns the ID of the plugin's step that the operation waits for, or "".
func (op *operation) pendingPluginStep() string {
	if pluginPhases[op.Step] == "" || op.StepsDone >= len(op.Steps) {
		return ""
	}
	return op.Steps[op.StepsDone]
}

// startPluginSteps enters the step prepare or finish, and leaves it at once if the profile lists no steps.
func (s step) startPluginSteps(ctx context.Context, next string) error {
	s.enter(next, "")
	s.op.StepsDone = 0
	if err := s.schedulePluginStep(ctx, s.m); err != nil {
		return err
	}
	return s.awaitPluginSteps(ctx)
}

func (s session) schedulePluginStep(ctx context.Context, m *machine) error {
	op := m.Operation
	if op == nil || op.pendingPluginStep() == "" {
		return nil
	}
	op.Message, op.Deadline = "waiting for the step "+op.pendingPluginStep(), s.Clock.Now().Add(pluginStepTimeout)
	return s.Work.Enqueue(ctx, s.tx, workSteps, m.Name+"/"+op.ID, time.Time{})
}

func (s step) awaitPluginSteps(ctx context.Context) error {
	switch {
	case s.op.pendingPluginStep() != "":
		return nil
	case s.op.Step == api.MachineStepPrepare:
		return s.startBoot(ctx)
	}
	if err := inventory.UncordonInstalled(ctx, s.Context, s.tx, s.m.Name); err != nil {
		return err
	}
	return s.finish(ctx, api.MachineJoined)
}

// runPluginStep makes one call. It holds no lock meanwhile, so that a slow plugin delays neither the site nor a cancellation.
func runPluginStep(ctx context.Context, run *extension.Run, key string) (string, error) {
	var called *machine
	err := run.Tx(ctx, func(tx pgx.Tx) (err error) {
		called, err = session{run.Context, tx}.lockMachineAtPluginStep(ctx, key)
		return err
	})
	if err != nil {
		return "", err
	}
	if called == nil {
		return extension.Done, nil
	}
	outcome, callErr := callPluginStep(ctx, run.Registry, called)
	err = run.Tx(ctx, func(tx pgx.Tx) error {
		s := session{run.Context, tx}
		m, err := s.lockMachineAtPluginStep(ctx, key)
		if err != nil {
			return err
		}
		if m == nil || m.Operation.Step != called.Operation.Step || m.Operation.StepsDone != called.Operation.StepsDone {
			return nil
		}
		return s.recordPluginStep(ctx, m, outcome, callErr)
	})
	if asRefusal(callErr) != nil {
		return extension.Done, err
	}
	return outcome, errors.Join(callErr, err)
}

// lockMachineAtPluginStep returns nil unless the operation of a work key still waits for a plugin.
func (s session) lockMachineAtPluginStep(ctx context.Context, key string) (*machine, error) {
	name, id, _ := strings.Cut(key, "/")
	found, err := s.readMachines(ctx, `WHERE name = $1 AND operation->>'id' = $2 FOR UPDATE`, name, id)
	if err != nil {
		return nil, err
	}
	if len(found) == 0 || found[0].Operation.pendingPluginStep() == "" {
		return nil, nil
	}
	return found[0], nil
}

func callPluginStep(ctx context.Context, from extension.Registry, m *machine) (outcome string, err error) {
	run, err := findPluginStep(from, m.Operation.Profile, m.Operation.pendingPluginStep())
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, pluginCallTimeout)
	defer cancel()
	defer func() {
		if cause := recover(); cause != nil {
			err = blocked("", "panic: %v", cause)
		}
	}()
	outcome, err = run(ctx, extension.StepCall{Phase: pluginPhases[m.Operation.Step], Machine: m.public(), Labels: m.Operation.Labels})
	if err != nil {
		return "", err
	}
	if outcome != extension.Done && outcome != extension.SyncAgain {
		return "", blocked("", "it returned %q instead of extension.Done or extension.SyncAgain", outcome)
	}
	return outcome, nil
}

func (s session) recordPluginStep(ctx context.Context, m *machine, outcome string, callErr error) (err error) {
	op, id := m.Operation, m.Operation.pendingPluginStep()
	switch refusal := asRefusal(callErr); {
	case refusal != nil:
		err = s.fail(ctx, m, store.SanitizeText(fmt.Sprintf("the step %s failed: %.1000s", id, describeRefusal(refusal))))
	case callErr != nil:
		op.Message = store.SanitizeText(fmt.Sprintf("retrying the step %s: %.1000s", id, callErr))
	case outcome == extension.Done:
		op.StepsDone++
		err = s.schedulePluginStep(ctx, m)
	default:
		op.Message = "waiting for the step " + id
	}
	if err != nil {
		return err
	}
	return s.saveAndWake(ctx, m)
}
