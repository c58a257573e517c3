package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// followPush prints the progress of a push's releases until it ends, and then their warnings and the logs of failed jobs. It returns
// nothing if the operator may read only some nodes, whose results then give the causes.
func (a *app) followPush(ctx context.Context, client *apiclient.Client, id int64) ([]api.PushPart, error) {
	push := api.Release{ID: id}
	printed := map[int64]string{}
	progress := &progressLine{out: a.stderr}
	defer progress.flush()
	lastOutput := time.Now()
	show := func(id int64, line string) {
		if line != printed[id] {
			printed[id] = line
			lastOutput = time.Now()
			progress.add(strconv.FormatInt(id, 10), line)
		}
	}
	for !push.Done() {
		var err error
		push, err = a.awaitReleaseChange(ctx, client, push)
		if api.HasCode(err, api.CodeForbidden) {
			return nil, nil
		}
		if err != nil {
			fmt.Fprintln(a.stderr, "the push continues; mesh status shows it")
			return push.Parts, err
		}
		if time.Since(lastOutput) > stillRunningInterval {
			delete(printed, id)
		}
		if !push.Done() && push.Message != "" {
			show(id, push.Message)
		}
		for _, part := range push.Parts {
			show(part.ID, firstLine(describeRelease(part.Release())))
			if part.URL != "" && !part.Release().Done() {
				show(-part.ID, part.Module+" serves at "+part.URL)
			}
		}
	}
	progress.flush()
	a.printPushProblems(ctx, client, push)
	return push.Parts, nil
}

func (a *app) printPushProblems(ctx context.Context, client *apiclient.Client, push api.Release) {
	printWarnings(a.stderr, push)
	for _, step := range push.Steps {
		if step.Run != "" && step.State == api.StepFailed {
			fmt.Fprintf(a.stderr, "%s failed: %s\n", step.Job, step.Message)
			a.printFailedJobLog(ctx, client, step)
		}
		if step.Fault.Output != "" {
			fmt.Fprintf(a.stderr, "last output of %s on %s:\n", step.Module, step.Node)
			printOutput(a.stderr, step.Fault.Output)
		}
	}
	a.printReleaseUndo(push)
}
