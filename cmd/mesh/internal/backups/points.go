package backups

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// PrintUndoCommands prints the commands that undo a change.
func PrintUndoCommands(a *cli.App, commands ...string) {
	for _, command := range commands {
		fmt.Fprintln(a.Stderr, "to undo: "+command)
	}
}

// PrintReleaseUndo says when a restore is needed, because after a failure it could be taken for the next step.
func PrintReleaseUndo(a *cli.App, release api.Release) {
	commands := release.UndoCommands()
	if len(commands) > 0 && release.Done() && release.State != api.ReleaseSucceeded {
		fmt.Fprintln(a.Stderr, "note: restore the data only if the release has damaged it, because that discards later writes")
	}
	PrintUndoCommands(a, commands...)
}

// PrintDeletedPoints prints the restore points that a run has written before it deleted data.
func PrintDeletedPoints(ctx context.Context, a *cli.App, client *apiclient.Client, run api.BackupRunRef) {
	listed, err := api.BackupList.Do(ctx, client, api.BackupModuleIn{Module: run.Module})
	if api.HasCode(err, api.CodeForbidden) { // it also fails if there are no points
		PrintUndoCommands(a, "mesh backup restore "+run.Module+" "+run.ID)
	}
	for _, point := range listed.Points {
		if !strings.HasPrefix(point.ID, run.ID) {
			continue
		}
		fmt.Fprintf(a.Stderr, "a restore point of up to %s keeps the %s until %s\n",
			BackupSize(point.DataBackup), api.DescribeParts(point.Parts), point.Expires.UTC().Format(time.RFC3339))
		if point.Leftover && point.Parts[0].Kind == api.PartDatabase {
			fmt.Fprintf(a.Stderr, "to switch %s to that data: %s\n", run.Module, point.Undo)
		} else {
			PrintUndoCommands(a, point.Undo)
		}
	}
}
