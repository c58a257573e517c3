package appbackup

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/release/restorepoint"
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
	// GaveWay is set if a release has stopped the scheduled backup, which stays due. DumpsFirst is set if none may.
	GaveWay    bool `json:"gaveWay,omitempty"`
	DumpsFirst bool `json:"dumpsFirst,omitempty"`
	// Request is set until a restore or move has its turn, and is then planned again.
	Request *request `json:"request,omitempty"`
	// Scan has commands until a backup or move has their results, and is then planned again.
	Scan fileScan `json:"scan,omitzero"`
	// ScanFailed is set if a backup has had to rely on the last report of a node.
	ScanFailed bool `json:"scanFailed,omitempty"`
	// NeedsData is set if the backup of a module without known data fails unless its scan finds some.
	NeedsData bool `json:"needsData,omitempty"`
	// FileGap describes data outside volumes that a backup has found and cannot include.
	FileGap string `json:"fileGap,omitempty"`
	// Extra is set if an import replaces this extra database, instead of the main one.
	Extra string `json:"extra,omitempty"`
	// Upload is set if the restore is an import.
	Upload  *api.DumpUpload `json:"upload,omitempty"`
	Version versionChange   `json:"version,omitzero"`
	// Exposed is set once a replica may have written to the new data, so that undoing the run must not delete it.
	Exposed bool `json:"exposed,omitempty"`
	// Notes tell the operator about data that may hold writes which the module no longer has.
	Notes []string `json:"notes,omitempty"`
	// Advice ends the message of a run that has left its module stopped.
	Advice string `json:"advice,omitempty"`
	// Recovers marks the restore of a recovery, which starts the module itself.
	Recovers bool `json:"recovers,omitempty"`
	// LeftOut collects [command.BackupOut.LeftOut].
	LeftOut []string `json:"leftOut,omitempty"`
	// LocalTo is the node that has found a new target on its own disk.
	LocalTo string `json:"localTo,omitempty"`
	// ReplacedBy is set if a host has found that another mesh is the target's writer.
	ReplacedBy *api.BackupWriter `json:"replacedBy,omitempty"`
	// Trial collects the problems of a trial restore.
	Trial command.TrialOut `json:"trial,omitzero"`
	// HasPoint is set once Saved is listed as a restore point, under the run's ID.
	HasPoint     bool  `json:"hasPoint,omitempty"`
	AllowEmpty   bool  `json:"allowEmpty,omitempty"`
	LongestPause int64 `json:"longestPause,omitempty"` // in milliseconds
	// Saving describes the restore point of a run, except that of an ordinary restore.
	Saving *restorepoint.Request `json:"saving,omitempty"`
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
	status.Import = r.Upload != nil
	status.WithVersion = r.Version.Whole
	status.PausedMillis, status.DataInPlace = r.LongestPause, r.State == api.RunFailed && r.Failure == "" && r.describeShortfall() != ""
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

// describeShortfall returns why a restore or move that has taken effect still counts as failed, or "".
func (r *run) describeShortfall() string {
	var causes []string
	if r.Kind == api.RunRestore && len(r.LeftOut) > 0 {
		causes = append(causes, "parts of a dump failed: "+strings.Join(r.LeftOut, "; "))
	}
	if len(r.Warnings) > 0 {
		causes = append(causes, "a later step failed: "+strings.Join(r.Warnings, "; then "))
	}
	return strings.Join(causes, "; and ")
}

// currentStep returns the index of the step to start or wait for, or -1.
func (r *run) currentStep() int {
	return slices.IndexFunc(r.Plan, step.isOpen)
}

// fail records the failure of step i. Unless the step is optional, the remaining steps are skipped and those that have
// started are undone, the latest first. A failure while undoing ends the run, except that
// a failed revert does not prevent those on other nodes.
func (r *run) fail(i int, cause string) {
	failed, undoing := &r.Plan[i], r.Failure != ""
	failed.State, cause = api.StepFailed, failed.String()+": "+cause
	rule := failed.kind().failureRule()
	if rule.leavesGap { // the data has been saved, and is worth recording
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
		r.Warnings = append(r.Warnings, cause+"; "+failed.kind().remedy(r, *failed))
	case !undoing:
		r.Failure = cause
	case !rule.cleansUp:
		r.Failure += "; then " + cause
	}
	if failed.Optional {
		return
	}
	var undo []step
	for j := len(r.Plan) - 1; j >= 0; j-- {
		s := &r.Plan[j]
		if s.State == "" && (!rule.independent || s.Action != failed.Action) {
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
	if i := slices.IndexFunc(undo, func(s step) bool { return s.kind().failureRule().undoesLast }); i >= 0 {
		cleanup := undo[i]
		undo = append(slices.Delete(undo, i, i+1), cleanup)
	}
	r.Plan = append(r.Plan, undo...)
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
	if r.Kind != api.RunTrial && r.By == scheduleCaller {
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
	return store.Exec(ctx, tx, "store the progress of backup run "+r.ID, `
UPDATE mesh.backup_runs SET state = $2, message = $3, progress = $4, ended_at = CASE WHEN $5 THEN mesh.mesh_now() END, backup = $6
WHERE id = $1`, r.ID, r.State, r.Message, r.progress, r.State != api.RunRunning, r.Backup)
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
	if err != nil {
		return nil, err
	}
	if len(runs) == 0 {
		return nil, nil
	}
	return runs[0], nil
}

// readBackups returns the cached list of a module's backups, newest first.
func readBackups(ctx context.Context, q extension.Queryer, module string) (backups []api.DataBackup, err error) {
	return store.Value[[]api.DataBackup](ctx, q, "list the backups of "+module,
		`SELECT coalesce((SELECT backups FROM mesh.backup_lists WHERE module = $1), '[]')`, module)
}

func storeBackups(ctx context.Context, tx pgx.Tx, module string, backups []api.DataBackup) error {
	return store.Exec(ctx, tx, "store the list of backups of "+module,
		`INSERT INTO mesh.backup_lists (module, backups) VALUES ($1, $2) ON CONFLICT (module) DO UPDATE SET backups = $2`,
		module, append([]api.DataBackup{}, backups...))
}
