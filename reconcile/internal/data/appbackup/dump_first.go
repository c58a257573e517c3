package appbackup

import (
	"context"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// maxGiveWays is how often releases may stop the attempts at one scheduled backup.
const maxGiveWays = 2

// dumpFirstIfOverdue makes a backup that releases have stopped too often dump its databases to their nodes' disks. The next release
// then waits for that, and not for the upload.
func (r *run) dumpFirstIfOverdue(ctx context.Context, q extension.Queryer) error {
	err := q.QueryRow(ctx, `
SELECT count(*) >= $2 FROM mesh.backup_runs JOIN mesh.due_backups due USING (module)
WHERE module = $1 AND ended_at >= due.since AND progress ? 'gaveWay'`, r.Module, maxGiveWays).Scan(&r.DumpsFirst)
	if err != nil {
		return fmt.Errorf("count the stopped backups of %s: %w", r.Module, err)
	}
	r.addDumpSteps()
	return nil
}

// addDumpSteps has nothing to do for a restore point, whose dumps are on the disk anyway.
func (r *run) addDumpSteps() {
	if !r.DumpsFirst || r.isLocalBackup() {
		return
	}
	var dumps []step
	for _, s := range r.Plan {
		databases := slices.DeleteFunc(slices.Clone(s.Parts), func(part api.BackupPart) bool { return !isDatabase(part) })
		if s.Action == command.BackupSave.Name && len(databases) > 0 {
			dumps = append(dumps, step{Action: s.Action, Node: s.Node, Parts: databases, Precopy: true, DumpOnly: true})
		}
	}
	r.Plan = append(dumps, r.Plan...)
}

// useDumps makes the save that follows a dump upload its files. Without any, that save dumps the databases itself.
func (r *run) useDumps(dump step, dumped []api.BackupPart) {
	if len(dumped) == 0 {
		return
	}
	upload := &r.Plan[slices.IndexFunc(r.Plan, func(s step) bool { return s.Action == dump.Action && s.Node == dump.Node && !s.Precopy })]
	upload.FromDumps = true
	upload.Parts = slices.Concat(dumped, slices.DeleteFunc(upload.Parts, isDatabase))
}
