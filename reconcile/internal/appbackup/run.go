package appbackup

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/dbcluster"
	"github.com/mesh-control/mesh/reconcile/internal/moduleversion"
	"github.com/mesh-control/mesh/reconcile/internal/removal"
	"github.com/mesh-control/mesh/reconcile/internal/restorepoint"
)

// run is a row of mesh.backup_runs.
type run struct {
	api.BackupRun
	progress
}

type progress struct {
	Plan        []step           `json:"plan"`
	Saved       []api.BackupPart `json:"saved,omitempty"`
	Failure     string           `json:"failure,omitempty"`
	Warnings    []string         `json:"warnings,omitempty"` // failures after a restore or move has taken effect
	CancelledBy string           `json:"cancelledBy,omitempty"`
	// Request is set until a restore or move has its turn, and is then planned again.
	Request *request `json:"request,omitempty"`
	// Extra is set if an import replaces this extra database, instead of the main one.
	Extra string `json:"extra,omitempty"`
	// Upload is set if the restore is an import.
	Upload  *api.DumpUpload `json:"upload,omitempty"`
	Version versionChange   `json:"version,omitzero"`
	// Exposed is set once a replica may have written to the new data, so that undoing the run must not delete it.
	Exposed bool `json:"exposed,omitempty"`
	// Notes tell the operator about data that may hold writes which the module no longer has.
	Notes []string `json:"notes,omitempty"`
	// Trial collects the problems of a trial restore.
	Trial command.TrialOut `json:"trial,omitzero"`
	// HasPoint is set once Saved is listed as a restore point, under the run's ID.
	HasPoint     bool  `json:"hasPoint,omitempty"`
	AllowEmpty   bool  `json:"allowEmpty,omitempty"`
	LongestPause int64 `json:"longestPause,omitempty"` // in milliseconds
	// Refused is set if a host has refused the last failed command.
	Refused bool `json:"refused,omitempty"`
	// Saving describes the restore point of a run, except that of an ordinary restore.
	Saving *restorepoint.Request `json:"saving,omitempty"`
}

// The actions of steps, in addition to the names of [command.BackupKinds].
const (
	actionStop     = "stop"
	actionStart    = "start"
	actionRelocate = "relocate" // also stops the modules, because their old node may be unable to
)

// step is a planned action and its progress.
type step struct {
	Action  string           `json:"action"`
	Node    string           `json:"node,omitempty"`
	Parts   []api.BackupPart `json:"parts,omitempty"`
	Modules []string         `json:"modules,omitempty"` // to stop, start or relocate
	Move    relocation       `json:"move,omitzero"`
	// Missing is the module's incomplete data after a relocation; see [moduledata.Incomplete].
	Missing []string `json:"missing,omitempty"`
	// Volumes names those that a relocation takes along.
	Volumes []string `json:"volumes,omitempty"`
	// Recreate is set if a relocation brings back a removed module.
	Recreate *recreation `json:"recreate,omitempty"`
	// Version describes the one that the step restores.
	Version string `json:"version,omitempty"`
	// Objects names the images and source that the step copies.
	Objects []string `json:"objects,omitempty"`
	// Precopy marks a save whose only purpose is to shorten the next one.
	Precopy bool `json:"precopy,omitempty"`
	// Point is the restore point that a save writes or a download reads, instead of the target.
	Point string `json:"point,omitempty"`
	// FromModule is set if a download reads another module's backup.
	FromModule string `json:"fromModule,omitempty"`
	// Environment is the one that an actionEnvironment adds.
	Environment *moduleversion.Environment `json:"environment,omitempty"`
	// Deleted is the data that an actionDelete deletes.
	Deleted removal.Data `json:"deleted,omitzero"`
	// Imports marks a download that reads the run's upload.
	Imports bool `json:"imports,omitempty"`
	// KeepAll marks an expiry that deletes only the remains of failed backups and of pre-copies.
	KeepAll bool `json:"keepAll,omitempty"`
	// Optional is set if the run continues when the step fails.
	Optional bool `json:"optional,omitempty"`
	// Undo holds the steps to run if this one has started and the run fails.
	Undo []step `json:"undo,omitempty"`

	Member           string    `json:"member,omitempty"` // runs the command, if Node stands for all members of postgres-cluster
	State            string    `json:"state,omitempty"`  // empty while pending
	Command          string    `json:"command,omitempty"`
	Releases         []string  `json:"releases,omitempty"`
	TicketDigest     string    `json:"ticketDigest,omitempty"`
	UnreachableSince time.Time `json:"unreachableSince,omitzero"`
}

// String describes the step for display.
func (s step) String() string {
	parts, on := api.DescribeParts(s.Parts), " on "+s.host()
	if s.host() == dbcluster.AllMembers {
		on = " on a member of " + dbcluster.Module
	}
	switch s.Action {
	case command.BackupPrepare.Name:
		return "open the target" + on
	case command.BackupSave.Name:
		if len(s.Parts) == 0 {
			return "open the target" + on
		}
		if s.Point != "" {
			on = " to a restore point" + on
		}
		if s.Precopy {
			return "pre-copy " + parts + on
		}
		return "back up " + parts + on
	case command.BackupRecord.Name:
		return "record the backup" + on
	case command.BackupExpire.Name:
		if s.KeepAll {
			return "delete incomplete backups" + on
		}
		return "delete expired and incomplete backups" + on
	case command.BackupScan.Name:
		return "list the backups" + on
	case command.RestoreStage.Name:
		if s.Imports {
			return "stage the dump beside " + parts + on
		}
		if s.Point != "" {
			return "unpack " + parts + on
		}
		return "download " + parts + on
	case command.RestoreTrial.Name:
		if len(s.Parts) == 0 {
			return "stop the trial" + on
		}
		return "try " + parts + on
	case command.RestoreSwap.Name:
		return "replace " + parts + on
	case command.RestoreCommit.Name:
		return "delete the replaced data" + on
	case command.RestoreRevert.Name:
		return "return to the previous data" + on
	case actionEnvironment:
		return describeEnvironmentStep(s.Environment)
	case actionDelete:
		return "delete " + s.Deleted.String()
	case command.BackupEscrow.Name:
		return "encrypt the secrets to the recovery key" + on
	case command.RestoreVersion.Name:
		return "download the version" + on
	case actionVersion:
		return "return to " + s.Version + ", with its settings, config, secrets and domains"
	case actionUndoVersion:
		return "return to the previous version"
	case actionRelocate:
		if s.Recreate != nil {
			return fmt.Sprintf("recreate %s on %s, stopped, from %s", s.Move.Module, strings.Join(slices.Sorted(maps.Keys(s.Recreate.Origins)), ", "), s.Version)
		}
		return s.Move.String()
	}
	return s.Action + " " + strings.Join(s.Modules, ", ")
}

func newRunID() string { return strings.ToLower(rand.Text()[:10]) }

func newRun(c *extension.Context, module, kind, by string) *run {
	r := &run{BackupRun: api.BackupRun{
		ID: newRunID(), Module: module, Kind: kind, By: by, State: api.RunRunning, Started: c.Clock.Now().UTC(),
	}}
	if kind == api.RunBackup || kind == api.RunMove {
		r.Backup = r.ID
	}
	return r
}

// status returns the run as the API shows it.
func (r *run) status() api.BackupRun {
	status := r.BackupRun
	status.WithVersion = r.Version.Whole
	status.PausedMillis, status.DataInPlace = r.LongestPause, r.State == api.RunFailed && r.Failure == "" && len(r.Warnings) > 0
	if r.HasPoint {
		status.RestorePoint = r.ID
	}
	status.Skipped = r.Kind == api.RunTrial && r.State == api.RunFailed && len(r.Trial.Failed) == 0
	status.Steps = make([]api.BackupStep, len(r.Plan))
	for i, s := range r.Plan {
		status.Steps[i] = api.BackupStep{Description: s.String(), State: s.State}
		if s.State == "" {
			status.Steps[i].State = api.StepPending
		}
	}
	return status
}

// currentStep returns the index of the step to start or wait for, or -1.
func (r *run) currentStep() int {
	return slices.IndexFunc(r.Plan, func(s step) bool { return s.State == "" || s.State == api.StepRunning })
}

// fail records the failure of step i. Unless the step is optional, the remaining steps are skipped and those that have
// started are undone, the latest first. A failure while undoing ends the run, except that
// a failed revert does not prevent those on other nodes.
func (r *run) fail(i int, cause string) {
	failed, undoing := &r.Plan[i], r.Failure != ""
	failed.State, cause = api.StepFailed, failed.String()+": "+cause
	if failed.Action == command.BackupEscrow.Name { // the data has been saved, and is worth recording
		failed.State = api.StepSkipped
		r.noteGaps(cause)
		return
	}
	switch {
	case !failed.writesPoint(), r.CancelledBy != "":
	case r.Kind == api.RunDeletion:
		cause += "; " + restorepoint.NoBackupRemedy
	case r.Kind == api.RunRestore:
		cause += "; to replace the data without a way back, pass --no-backup"
	}
	switch {
	case !undoing && failed.Optional && (r.Kind == api.RunRestore || r.Kind == api.RunMove):
		r.Warnings = append(r.Warnings, cause+"; "+r.remedyAfterRestore(*failed))
	case !undoing:
		r.Failure = cause
	case failed.Action != command.BackupExpire.Name && failed.Action != command.RestoreTrial.Name: // it often fails for the same reason
		r.Failure += "; then " + cause
	}
	if failed.Optional {
		return
	}
	var undo []step
	for j := len(r.Plan) - 1; j >= 0; j-- {
		s := &r.Plan[j]
		if s.State == "" && (failed.Action != command.RestoreRevert.Name || s.Action != failed.Action) {
			s.State = api.StepSkipped
		}
		started := s.Command != "" || len(s.Releases) > 0
		if undoing || !started {
			continue
		}
		for _, next := range s.Undo {
			if !slices.ContainsFunc(undo, func(other step) bool { return other.Action == next.Action && other.Node == next.Node }) {
				undo = append(undo, next)
			}
		}
	}
	if i := slices.IndexFunc(undo, func(s step) bool { return s.Action == command.BackupExpire.Name }); i >= 0 {
		cleanup := undo[i] // it can take long, so it must not delay the start of the module
		undo = append(slices.Delete(undo, i, i+1), cleanup)
	}
	r.Plan = append(r.Plan, undo...)
}

// remedyAfterRestore tells the operator how to complete a step that failed after a restore or move had taken effect.
func (r *run) remedyAfterRestore(failed step) string {
	switch failed.Action {
	case actionStart:
		return "run mesh start " + strings.Join(failed.Modules, " and mesh start ")
	case command.RestoreCommit.Name:
		return "delete the " + r.replacedData() + " there by hand"
	}
	return "run mesh backup run " + r.Module
}

// replacedData describes the names under which the hosts retain the data that the run has replaced.
func (r *run) replacedData() string {
	return fmt.Sprintf("directories .mesh-restore-%s_* or databases mesh_replaced_%[1]s_*", r.ID)
}

// revertFailed reports whether the run has left a mixture of the restored and the previous data.
func (r *run) revertFailed() bool {
	return slices.ContainsFunc(r.Plan, func(s step) bool {
		return s.Action == command.RestoreRevert.Name && !s.Optional && s.State != api.StepDone
	})
}

// leftWithoutData reports whether the run has failed after relocating the module, and has not returned it.
func (r *run) leftWithoutData() bool {
	var relocated bool
	for _, s := range r.Plan {
		if s.Action == actionRelocate && len(s.Releases) > 0 {
			relocated = !s.Move.Back
		}
	}
	return relocated && r.Failure != ""
}

// stoppedAdvice tells the operator how to continue with a module that the run has left stopped.
func (r *run) stoppedAdvice(incomplete bool) string {
	returnFailed := slices.ContainsFunc(r.Plan, func(s step) bool { return s.Move.Back && s.State == api.StepFailed })
	switch {
	case r.revertFailed():
		return fmt.Sprintf("%s is stopped with partly restored data, and its previous data is in %s; repeat the restore before mesh start %[1]s",
			r.Module, r.replacedData())
	case incomplete && r.Kind == api.RunMove:
		return fmt.Sprintf("%s is stopped without its data; run mesh backup restore %[1]s %s before mesh start %[1]s", r.Module, r.Backup)
	case incomplete, returnFailed && r.Kind == api.RunRestore:
		return fmt.Sprintf("%s is stopped without its data; repeat the restore before mesh start %[1]s", r.Module)
	}
	return fmt.Sprintf("%s is stopped, and mesh start %[1]s starts it", r.Module)
}

func displayName(module string) string {
	if module == api.MeshBackups {
		return "the mesh"
	}
	return module
}

func (r *run) inProgressError() error {
	subject := fmt.Sprintf("a %s of %s", r.Kind, displayName(r.Module))
	if r.Kind == api.RunTarget {
		subject = "a change of the backup target"
	}
	refusal := &api.Error{
		Code: api.CodeConflict, Message: subject + " is in progress since " + r.Started.UTC().Format(time.RFC3339),
		Remedy: "wait for it, or run mesh backup cancel " + r.Module,
	}
	if r.Kind == api.RunBackup && r.By == scheduleCaller {
		refusal.Reason = api.ReasonScheduledBackup
		refusal.Subject = r.Module
	}
	return refusal
}

// insert stores a new run and schedules it. The caller has called lockSettings.
func (r *run) insert(ctx context.Context, c *extension.Context, tx pgx.Tx) error {
	if r.Kind != api.RunTrial && !r.isRoutine() {
		if err := endTrials(ctx, c, tx, r.Module); err != nil {
			return err
		}
	}
	active, err := queryRuns(ctx, tx, `WHERE ended_at IS NULL AND (module = $1 OR kind = $2)`, r.slot(), api.RunTarget)
	if err != nil {
		return err
	}
	if len(active) > 0 {
		return active[0].inProgressError()
	}
	_, err = tx.Exec(ctx, `
INSERT INTO mesh.backup_runs (id, module, kind, requested_by, backup, state, message, progress, started_at) VALUES ($1, $2, $3, $4, $5, $6, '', $7, $8)`,
		r.ID, r.slot(), r.Kind, r.By, r.Backup, r.State, r.progress, r.Started)
	if err != nil {
		return fmt.Errorf("store the %s run of %s: %w", r.Kind, r.Module, err)
	}
	return c.Work.Enqueue(ctx, tx, workAdvance, r.slot(), time.Time{})
}

func (r *run) save(ctx context.Context, tx pgx.Tx) error {
	_, err := tx.Exec(ctx, `
UPDATE mesh.backup_runs SET state = $2, message = $3, progress = $4, ended_at = CASE WHEN $5 THEN mesh.mesh_now() END WHERE id = $1`,
		r.ID, r.State, r.Message, r.progress, r.State != api.RunRunning)
	if err != nil {
		return fmt.Errorf("store the progress of backup run %s: %w", r.ID, err)
	}
	return nil
}

func queryRuns(ctx context.Context, q extension.Queryer, clause string, args ...any) ([]*run, error) {
	rows, err := q.Query(ctx, `
SELECT id, module, kind, requested_by, backup, state, message, progress, started_at, ended_at FROM mesh.backup_runs `+clause, args...)
	if err != nil {
		return nil, fmt.Errorf("read backup runs: %w", err)
	}
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (*run, error) {
		var r run
		var ended *time.Time
		err := row.Scan(&r.ID, &r.Module, &r.Kind, &r.By, &r.Backup, &r.State, &r.Message, &r.progress, &r.Started, &ended)
		r.Module = strings.TrimSuffix(r.Module, deploySlot)
		if ended != nil {
			r.Ended = *ended
		}
		return &r, err
	})
}

// activeRun returns a module's run in progress, or nil. lock is an SQL locking clause, or empty.
func activeRun(ctx context.Context, q extension.Queryer, module, lock string) (*run, error) {
	runs, err := queryRuns(ctx, q, `WHERE module = $1 AND ended_at IS NULL `+lock, module)
	if len(runs) == 0 {
		return nil, err
	}
	return runs[0], err
}

// readBackups returns the cached list of a module's backups, newest first.
func readBackups(ctx context.Context, q extension.Queryer, module string) (backups []api.DataBackup, err error) {
	err = q.QueryRow(ctx, `SELECT coalesce((SELECT backups FROM mesh.backup_lists WHERE module = $1), '[]')`, module).Scan(&backups)
	if err != nil {
		return nil, fmt.Errorf("list the backups of %s: %w", module, err)
	}
	return backups, nil
}

func storeBackups(ctx context.Context, tx pgx.Tx, module string, backups []api.DataBackup) error {
	_, err := tx.Exec(ctx, `INSERT INTO mesh.backup_lists (module, backups) VALUES ($1, $2) ON CONFLICT (module) DO UPDATE SET backups = $2`,
		module, append([]api.DataBackup{}, backups...))
	if err != nil {
		return fmt.Errorf("store the list of backups of %s: %w", module, err)
	}
	return nil
}
