package appbackup

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/recovery"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/release/desired"
)

var errNoRecovery = &api.Error{
	Code: api.CodeNotFound, Message: "the mesh was not recovered from its backup target",
	Remedy: "restore each module with mesh backup restore MODULE, or run mesh setup USER@HOST --recover TARGET for a new server",
}

// readProgress returns the last recovery, or an empty one. To change it, the caller first locks the assignments.
func readProgress(ctx context.Context, q extension.Queryer) (*recovery.Progress, error) {
	return store.Value[*recovery.Progress](ctx, q, "read the progress of the recovery",
		`SELECT coalesce((SELECT state FROM mesh.recovery), '{}')`)
}

// readRecovery is like readProgress, but returns errNoRecovery unless that is from a target.
func readRecovery(ctx context.Context, q extension.Queryer) (*recovery.Progress, error) {
	state, err := readProgress(ctx, q)
	if err == nil && !state.IsFromTarget() {
		return state, errNoRecovery
	}
	return state, err
}

func saveRecovery(ctx context.Context, tx pgx.Tx, r *recovery.Progress) error {
	return store.Exec(ctx, tx, "store the progress of the recovery",
		`INSERT INTO mesh.recovery (active, state) VALUES ($1, $2) ON CONFLICT (one) DO UPDATE SET active = $1, state = $2`, r.IsActive(), r)
}

// isRecovery reports whether a request is for the recovery of the mesh's modules. From then lists the lost nodes.
func isRecovery(in api.RestoreIn) bool { return in.Module == api.MeshBackups && in.From != "" }

func validateRecovery(in api.RestoreIn) error {
	if in != (api.RestoreIn{Module: in.Module, From: in.From, Secrets: in.Secrets}) {
		return errors.New("a recovery takes only the lost nodes; use mesh setup USER@HOST --recover TARGET")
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
	if err := state.Start(ctx, c, in); err != nil {
		return none, err
	}
	if err := saveRecovery(ctx, c.Tx, state); err != nil {
		return none, err
	}
	return state.Status(), c.Work.Enqueue(ctx, c.Tx, workRecover, "all", time.Time{})
}

func showRecovery(ctx context.Context, q extension.Queryer) (api.BackupRun, error) {
	state, err := readRecovery(ctx, q)
	if err != nil {
		return api.BackupRun{}, err
	}
	return state.Status(), nil
}

// checkRecovery reports the steps of a recovery that need an operator.
func checkRecovery(ctx context.Context, q extension.Queryer) ([]api.Finding, error) {
	state, err := readRecovery(ctx, q)
	if errors.Is(err, errNoRecovery) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return state.Findings(), nil
}

// PrepareRecovery stops the modules whose data was on the first node. For a recovery from a target, it also records what each node
// ran. The installer calls it on a database that it has just loaded, which still has that node's last declaration and report. No
// controller can therefore start a module without its data.
func PrepareRecovery(ctx context.Context, c *extension.Context, tx pgx.Tx, from backupfile.Summary, fromTarget bool) error {
	holds, err := moduledata.Holds(ctx, tx)
	if err != nil {
		return err
	}
	if err := abandonRuns(ctx, c, tx, extension.Restore{}); err != nil { // their holds would prevent the stops
		return err
	}
	earlier, err := readProgress(ctx, tx)
	if err != nil {
		return err
	}
	if !fromTarget {
		if err := markReplaced(ctx, c, tx, recovery.NewManual(c, earlier), from.Node); err != nil {
			return err
		}
		return recoveryBackups{}.ResumeSchedule(ctx, tx, c.Clock.Now())
	}
	state := &recovery.Progress{Changing: slices.Sorted(maps.Keys(holds))}
	if err := state.Prepare(ctx, c, tx, from, earlier); err != nil {
		return err
	}
	return saveRecovery(ctx, tx, state)
}

func reassessLoss(ctx context.Context, c *extension.Context, tx pgx.Tx, module string) error {
	state, err := readProgress(ctx, tx)
	if err != nil {
		return err
	}
	if len(state.Modules) == 0 {
		return nil
	}
	if err := state.ReassessLoss(ctx, c, tx, module); err != nil {
		return err
	}
	return saveRecovery(ctx, tx, state)
}

// advanceRecovery runs every second while a step is in progress. The sweep wakes it while steps are deferred or have failed.
func (s *service) advanceRecovery(ctx context.Context, work *extension.Run, _ string) (string, error) {
	seen, err := readRecovery(ctx, work.Store)
	if errors.Is(err, errNoRecovery) {
		return extension.Done, nil
	}
	if err != nil {
		return "", err
	}
	if !seen.IsActive() {
		return extension.Done, nil
	}
	sections, err := seen.CollectSections(ctx, work.Context)
	if err != nil {
		return "", err
	}
	controller := recovery.Controller{
		Backups: recoveryBackups{s}, Delivery: s.Delivery, Composer: desired.Composer{Secrets: s.Secrets}, Releases: s.Releases,
		ReaddressBuilder: s.ReaddressBuilder, ReadCommand: readCommandResponse,
	}
	var again bool
	err = work.Tx(ctx, func(tx pgx.Tx) error {
		if err := inventory.LockAssignments(ctx, tx); err != nil {
			return err
		}
		state, err := readRecovery(ctx, tx)
		if err != nil {
			return err
		}
		wasRunning := state.Status().State == api.RunRunning
		if again, err = state.Advance(ctx, work.Context, tx, controller, sections); err != nil {
			return err
		}
		if err := forgetLostPoints(ctx, tx, state); err != nil {
			return err
		}
		if wasRunning && state.Status().State != api.RunRunning {
			if err := work.Events.Publish(ctx, tx, recoveryEvent(state)); err != nil {
				return err
			}
		}
		return saveRecovery(ctx, tx, state)
	})
	if err != nil {
		return "", err
	}
	if again {
		return extension.SyncAgain, nil
	}
	return extension.Done, nil
}
