package appbackup

import (
	"strings"

	"github.com/mesh-control/mesh/internal/test/history"
	"github.com/mesh-control/mesh/reconcile/api"
)

// The actions that only [withOldServer] adds to a history.
const (
	setTargetAction = "set the target"
	oldServerAction = "the old server boots again and backs up"
)

// withOldServer makes a history start with a recovery, and lets the replaced server back up before each restore.
func withOldServer(actions []history.Action) []history.Action {
	all := []history.Action{{Name: "the mesh is restored", Ticks: 1}, {Name: setTargetAction, Ticks: 3}, {Name: "push", Ticks: 3}}
	for _, a := range actions {
		if a.Name == "restore" || a.Name == "restore elsewhere" {
			all = append(all, history.Action{Name: oldServerAction, Module: a.Module, Ticks: 2})
		}
		all = append(all, a)
	}
	return all
}

func (h *session) setTarget(history.Action) error { return try(h, api.BackupTargetSet, target) }

// bootOldServer also reads the list of backups again, as the CLI does before a restore.
func (h *session) bootOldServer(a history.Action) error {
	if len(h.sharedWriterRecords().writers[target.Target.Location]) == 0 { // a shortened history can lack the recovery
		return nil
	}
	h.backUpOnOldServer(a.Module)
	return try(h, api.BackupScan, api.BackupModuleIn{Module: a.Module})
}

func (h *session) checkOldServerIgnored() {
	for _, run := range h.runs {
		if run.Kind == api.RunRestore && strings.HasPrefix(run.Backup, oldServerPrefix) {
			h.problems = append(h.problems, "a restore of "+run.Module+" has selected the old server's backup")
		}
	}
}
