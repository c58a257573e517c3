package pushes

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/backups"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/releases"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// FollowPush prints the progress of a push's releases until it ends, and then their warnings and the logs of failed jobs. It returns
// nothing if the operator may read only some nodes, whose results then give the causes.
func FollowPush(ctx context.Context, a *cli.App, client *apiclient.Client, id int64) ([]api.PushPart, error) {
	push := api.Release{ID: id}
	printed := map[int64]string{}
	progress := &cli.ProgressLine{Out: a.Stderr}
	defer progress.Flush()
	lastOutput := time.Now()
	show := func(id int64, line string) {
		if line != printed[id] {
			printed[id] = line
			lastOutput = time.Now()
			progress.Add(strconv.FormatInt(id, 10), line)
		}
	}
	for !push.Done() {
		var err error
		push, err = releases.AwaitReleaseChange(ctx, a, client, push)
		if api.HasCode(err, api.CodeForbidden) {
			return nil, nil
		}
		if err != nil {
			fmt.Fprintln(a.Stderr, "the push continues; mesh status shows it")
			return push.Parts, err
		}
		if time.Since(lastOutput) > cli.StillRunningInterval {
			delete(printed, id)
		}
		if !push.Done() && push.Message != "" {
			show(id, push.Message)
		}
		for _, part := range push.Parts {
			show(part.ID, cli.FirstLine(releases.DescribeRelease(part.Release())))
			if part.URL != "" && !part.Release().Done() {
				show(-part.ID, part.Module+" serves at "+part.URL)
			}
		}
	}
	progress.Flush()
	printPushProblems(ctx, a, client, push)
	return push.Parts, nil
}

func printPushProblems(ctx context.Context, a *cli.App, client *apiclient.Client, push api.Release) {
	releases.PrintWarnings(a.Stderr, push)
	for _, step := range push.Steps {
		if step.Run != "" && step.State == api.StepFailed {
			fmt.Fprintf(a.Stderr, "%s failed: %s\n", step.Job, step.Message)
			releases.PrintFailedJobLog(ctx, a, client, step)
		}
		if step.Fault.Output != "" {
			fmt.Fprintf(a.Stderr, "last output of %s on %s:\n", step.Module, step.Node)
			cli.PrintOutput(a.Stderr, step.Fault.Output)
		}
	}
	backups.PrintReleaseUndo(a, push)
}
