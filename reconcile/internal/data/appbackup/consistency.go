package appbackup

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// How long a backup may pause a module. The node applies no declaration meanwhile.
const (
	defaultPauseSeconds = 10
	maxPauseSeconds     = 300
)

func (s settings) pauseSeconds(module string) int {
	if seconds, set := s.Policy.PauseSeconds[module]; set {
		return seconds
	}
	return defaultPauseSeconds
}

// allowPause lets a save pause the module. For an older host, it removes the fields that the host would refuse.
func (r runner) allowPause(ctx context.Context, tx pgx.Tx, s step, in *command.BackupIn) error {
	supported, err := hasCapability(ctx, tx, s.host(), command.CapabilityRestorePoints)
	if err != nil {
		return err
	}
	if !supported {
		for i := range in.Parts {
			in.Parts[i].Live, in.Parts[i].Roles = "", nil
		}
		return nil
	}
	if s.Action != command.BackupSave.Name || s.Precopy {
		return nil
	}
	current, err := readOptionalSettings(ctx, tx)
	if err != nil {
		return err
	}
	in.PauseSeconds = current.pauseSeconds(r.Module)
	return nil
}

// checkConsistent reports a backup whose files are not from one instant, unless the operator has turned the pause off.
func (p *planner) checkConsistent(module string, newest api.DataBackup) []api.Finding {
	i := slices.IndexFunc(newest.Parts, func(part api.BackupPart) bool { return part.Live != "" })
	if i < 0 || p.settings.pauseSeconds(module) == 0 || p.settings.excludes(module) || len(p.Deployed[module]) == 0 {
		return nil
	}
	var fix string
	switch part := newest.Parts[i]; part.Live {
	case api.LivePauseExpired:
		fix = fmt.Sprintf("mesh backup schedule --pause %s=%ds; ", module, min(3*p.settings.pauseSeconds(module), maxPauseSeconds))
	case api.LiveNoSpace:
		fix = "free space on " + part.Node + "; "
	case api.LiveOtherWriter:
		fix = "stop that process; "
	case api.LiveCopyFailed:
		fix = "read the log of mesh-host on " + part.Node + "; "
	}
	return []api.Finding{{
		Check: "backup.inconsistent", Severity: extension.SeverityWarning, Message: module + ": " + newest.Inconsistency(), Fix: fix + "mesh backup run " + module,
	}}
}
