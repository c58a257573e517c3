package appbackup

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
)

// How long a backup may pause a module. The node applies no declaration meanwhile.
const (
	defaultPauseSeconds = 10
	longPauseSeconds    = 60 // for a second attempt, unless the operator has set a limit
	maxPauseSeconds     = 300
)

func (s settings) pauseSeconds(module string) int {
	if seconds, set := s.Policy.PauseSeconds[module]; set {
		return seconds
	}
	return defaultPauseSeconds
}

// allowPause lets a save pause the module.
func (r runner) allowPause(ctx context.Context, tx pgx.Tx, s step, in *command.BackupIn) error {
	if s.Action != command.BackupSave.Name || s.Precopy {
		return nil
	}
	current, err := readOptionalSettings(ctx, tx)
	if err != nil {
		return err
	}
	in.PauseSeconds = current.pauseSeconds(r.Module)
	if s.LongPause {
		in.PauseSeconds = longPauseSeconds
	}
	return nil
}

// repeatTornFiles follows the current save with another of its files, if the default pause was too short for them. It returns the
// saved parts that the run keeps.
func (r *run) repeatTornFiles(ctx context.Context, q extension.Queryer, s step, saved []api.BackupPart) ([]api.BackupPart, error) {
	expired := slices.ContainsFunc(saved, func(part api.BackupPart) bool { return part.Live == api.LivePauseExpired })
	if !expired || s.LongPause {
		return saved, nil
	}
	current, err := readOptionalSettings(ctx, q)
	if err != nil {
		return nil, err
	}
	if _, hasLimit := current.Policy.PauseSeconds[r.Module]; hasLimit {
		return saved, nil
	}
	files := slices.DeleteFunc(slices.Clone(s.Parts), func(part api.BackupPart) bool { return isDatabase(part) || survey.IndexOfPart(saved, part) < 0 })
	r.Plan = slices.Insert(r.Plan, r.currentStep()+1, step{Action: s.Action, Node: s.Node, Parts: files, Point: s.Point, LongPause: true})
	return slices.DeleteFunc(saved, survey.IsFile), nil
}

// describeTornFiles returns why a backup does not count, and the remedy. It returns "" if its files are from one instant, or if the
// operator has turned the pause off.
func (r *run) describeTornFiles() string {
	i := slices.IndexFunc(r.Saved, isTorn)
	if i < 0 {
		return ""
	}
	var remedy string
	switch part := r.Saved[i]; part.Live {
	case api.LivePauseExpired:
		remedy = fmt.Sprintf("allow a longer one: mesh backup schedule --pause %s=%ds", r.Module, maxPauseSeconds)
	case api.LiveNoSpace:
		remedy = "free space on " + part.Node
	case api.LiveOtherWriter:
		remedy = fmt.Sprintf("stop that process, or accept it: mesh backup schedule --pause %s=off", r.Module)
	default:
		remedy = "read the log of mesh-host on " + part.Node
	}
	if r.isLocalBackup() && r.Saved[i].Live != api.LiveNoSpace { // only a target has a policy
		remedy = "for a consistent one, first run mesh stop " + r.Module
	}
	return api.DataBackup{ID: r.ID, Parts: r.Saved}.Inconsistency() + "; " + remedy
}

func isTorn(part api.BackupPart) bool { return part.Live != "" && part.Live != api.LivePauseOff }

// lastConsistent returns the ID of the newest backup without torn files, if later ones have them. backups starts with the newest.
func lastConsistent(backups []api.DataBackup) (id string, found bool) {
	i := slices.IndexFunc(backups, func(b api.DataBackup) bool { return !slices.ContainsFunc(b.Parts, isTorn) })
	if i <= 0 {
		return "", false
	}
	return backups[i].ID, true
}
