package appbackup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/backup"
)

// writerState is the mesh's identity at its target. It is valid only in its epoch, so a restored mesh inherits none of it.
type writerState struct {
	ID    string `json:"id"`
	Epoch int64  `json:"epoch"`
	// ReplacedBy is the writer that a host has found at Location.
	ReplacedBy *api.BackupWriter `json:"replacedBy,omitempty"`
	Location   string            `json:"location,omitempty"`
}

// replacementAt returns the mesh that has taken a target from this one, or nil.
func (w writerState) replacementAt(ctx context.Context, q extension.Queryer, location string) (*api.BackupWriter, error) {
	if w.ReplacedBy == nil || w.Location != location {
		return nil, nil
	}
	epoch, err := backup.Epoch(ctx, q)
	if err != nil {
		return nil, err
	}
	if epoch != w.Epoch {
		return nil, nil
	}
	return w.ReplacedBy, nil
}

// ensureWriter returns the mesh's identity. The first run of an epoch gives it its own ID, which a mesh without a target cannot store yet.
func (r *run) ensureWriter(ctx context.Context, tx pgx.Tx) (writerState, error) {
	epoch, err := backup.Epoch(ctx, tx)
	if err != nil {
		return writerState{}, err
	}
	first := writerState{ID: r.ID, Epoch: epoch}
	err = store.Exec(ctx, tx, "store the mesh's identity at its backup target",
		`UPDATE mesh.backup_settings SET writer = $1 WHERE (writer->'epoch')::bigint IS DISTINCT FROM $2`, first, epoch)
	if err != nil {
		return writerState{}, err
	}
	return store.Value[writerState](ctx, tx, "read the mesh's identity at its backup target",
		`SELECT coalesce((SELECT writer FROM mesh.backup_settings), $1)`, first)
}

// claimFor returns the claim of a step's command, or nil. A scan has one so that a recovery takes the target before it chooses backups.
// The scan that follows the check of a new target's password takes it from any writer. A rehearsal claims nothing, and any step that
// would write fails here, however it was planned.
func (r *run) claimFor(ctx context.Context, tx pgx.Tx, s step) (*command.BackupClaim, error) {
	rehearsal, err := extension.IsRehearsal(ctx, tx)
	switch {
	case err != nil:
		return nil, err
	case rehearsal && s.writesToTarget():
		return nil, errRehearsal
	case rehearsal:
		return nil, nil
	}
	claiming := []string{command.BackupSave.Name, command.BackupRecord.Name, command.BackupExpire.Name, command.BackupScan.Name}
	if s.Point != "" || !slices.Contains(claiming, s.Action) {
		return nil, nil
	}
	writer, err := r.ensureWriter(ctx, tx)
	if err != nil {
		return nil, err
	}
	claim := &command.BackupClaim{Mesh: writer.ID, Force: r.Kind == api.RunTarget}
	if writer.Epoch > backup.FirstEpoch {
		claim.Epoch = writer.Epoch
	}
	return claim, nil
}

// checkClaim fails a step that the host has not run because another mesh is the target's writer.
func (r runner) checkClaim(out command.BackupOut) error {
	if out.ReplacedBy == nil {
		return nil
	}
	r.ReplacedBy = out.ReplacedBy // the failure rolls back the step's statements
	return replacedError(r.target.Target.Location, *out.ReplacedBy)
}

// recordReplacement stops the backups to the target, after a run that has found another writer there.
func (r *run) recordReplacement(ctx context.Context, tx pgx.Tx) error {
	if r.ReplacedBy == nil {
		return nil
	}
	return store.Exec(ctx, tx, "record that another mesh has taken the backup target",
		`UPDATE mesh.backup_settings SET writer = writer || jsonb_build_object('replacedBy', $1::jsonb, 'location', location)`, r.ReplacedBy)
}

// resumeWriting follows a run that has taken the target. before holds the settings from before that run. If the mesh was replaced,
// the newest backups are the other mesh's, so everything is due.
func (r runner) resumeWriting(ctx context.Context, tx pgx.Tx, before settings) error {
	writer, err := r.ensureWriter(ctx, tx)
	if err != nil {
		return err
	}
	err = store.Exec(ctx, tx, "record that the mesh has taken the backup target",
		`UPDATE mesh.backup_settings SET writer = $1`, writerState{ID: writer.ID, Epoch: writer.Epoch})
	if err != nil {
		return err
	}
	if before.ReplacedBy == nil || before.Next == nil {
		return nil
	}
	p, err := newBackupPlanner(ctx, tx)
	if err != nil {
		return err
	}
	return markDue(ctx, tx, p.scheduledModules(), r.c.Clock.Now().Add(firstBackupDelay))
}

// checkWriter refuses a write to a target that another mesh has taken, or that is production's.
func (s settings) checkWriter() error {
	if s.Rehearsal {
		return errRehearsal
	}
	if s.ReplacedBy == nil {
		return nil
	}
	return replacedError(s.Location, *s.ReplacedBy)
}

func replacedError(location string, by api.BackupWriter) *api.Error {
	takeBack := "mesh backup target " + location + " --key-file recovery.key"
	if !backupstore.IsDirectory(location) {
		takeBack += " --s3-credentials-file FILE"
	}
	return &api.Error{
		Code:    api.CodeConflict,
		Message: fmt.Sprintf("this mesh has been replaced: another took its backup target at %s", by.Since.UTC().Format(time.RFC3339)),
		Remedy:  "if a recovery has replaced it, turn it off; or, to take the target back: " + takeBack,
	}
}

// checkReplaced returns the findings of a mesh that another has replaced at its target.
func checkReplaced(ctx context.Context, q extension.Queryer, current settings) ([]api.Finding, error) {
	p, err := newPlanner(ctx, q, current)
	if err != nil {
		return nil, err
	}
	failed, err := p.checkFailedPoints(ctx)
	if err != nil {
		return nil, err
	}
	refusal := replacedError(current.Location, *current.ReplacedBy)
	for i := range failed {
		failed[i].Fix = refusal.Remedy // mesh backup run would be refused
	}
	replaced := api.Finding{
		Check: "backup.replaced", Severity: extension.SeverityError,
		Message: refusal.Message + "; it writes only restore points", Fix: refusal.Remedy,
	}
	return slices.Concat([]api.Finding{replaced}, p.checkHosts(), failed), nil
}
