package appbackup

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
)

var errRehearsal = extension.RehearsalError("only reads production's backup target")

// writingActions change the target, unless their step has a restore point. So does a claim.
var writingActions = []string{command.BackupPrepare.Name, command.BackupSave.Name, command.BackupRecord.Name, command.BackupExpire.Name}

func (s step) writesToTarget() bool {
	return s.Point == "" && slices.Contains(writingActions, s.Action)
}

// scanSteps lists the backups in a repository that may not exist yet. A rehearsal cannot create it.
func scanSteps(node string, rehearsal bool) []step {
	scan := step{Action: command.BackupScan.Name, Node: node}
	if rehearsal {
		return []step{scan}
	}
	return []step{{Action: command.BackupPrepare.Name, Node: node}, scan}
}

// checkTargetMayChange lets a rehearsal set its target only before its recovery starts, as the installer does.
func checkTargetMayChange(ctx context.Context, q extension.Queryer) (rehearsal bool, err error) {
	if rehearsal, err = extension.IsRehearsal(ctx, q); err != nil {
		return false, err
	}
	if !rehearsal {
		return false, nil
	}
	state, err := readRecovery(ctx, q)
	if err != nil {
		return true, err
	}
	if state.By != "" {
		return true, errRehearsal
	}
	return true, nil
}
