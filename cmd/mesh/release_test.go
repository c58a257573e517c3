package main

import (
	"context"
	"fmt"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestReleaseIsShownWithItsVersionAndQueuePosition(t *testing.T) {
	t.Parallel()
	steps := []api.ReleaseStep{{Kind: api.StepReplica, Module: "shop", Node: "n2", Batch: 1, State: api.StepPending}}
	queued := api.Release{ID: 31, Version: 7, Module: "shop", State: api.ReleaseQueued, Revision: 1, Position: 2, Message: "waiting for shop v5"}
	done := api.Release{ID: 31, Version: 7, Module: "shop", State: api.ReleaseSucceeded, URLs: []string{"https://shop.test"}}
	o := scriptedController(t,
		reject(api.AssignmentList, api.CodeForbidden, "limited to shop"),
		script(api.ReleaseList, func(_ context.Context, in api.ReleaseListIn) (out api.ReleaseListOut, _ error) {
			if !in.Active {
				out.Releases = []api.Release{done}
			}
			return out, nil
		}),
		script(api.ReleasePreview, func(_ context.Context, in api.ReleaseIn) (api.ReleasePlan, error) {
			request := api.PlanWarning{Message: fmt.Sprintf("batch=%s id=%d version=%d", in.Batch, in.To, in.ToVersion)}
			return api.ReleasePlan{Module: "shop", Nodes: []string{"n2"}, Steps: steps, Warnings: []api.PlanWarning{request}}, nil
		}),
		script(api.OperationDeploy, func(_ context.Context, in api.DeployIn) (api.Operation, error) {
			plan := api.ReleasePlan{Module: "shop", Nodes: []string{"n2"}, Steps: steps, Warnings: []api.PlanWarning{{Message: "batch=" + in.Batch}}}
			return api.Operation{State: api.OperationSucceeded, Applying: true, Plan: &plan, Releases: []int64{queued.ID}}, nil
		}),
		script(api.ReleaseWatch, func(_ context.Context, in api.ReleaseWatchIn) (api.Release, error) {
			if in.After < queued.Revision {
				return queued, nil
			}
			return done, nil
		}),
		respond(api.ReleaseStart, queued))

	o.run("deploy", "shop", "--no-build", "--batch", "25%", "-y").wantExit(exitDone).
		wantStdout("batch=25%", "deploy shop on n2 (batch 1)", "shop v7: succeeded\n  https://shop.test").
		wantStderr("shop v7: queued at position 2: waiting for shop v5")
	o.run("history", "shop", "--module").wantExit(exitDone).wantStdout("RELEASE  ID", "v7       31")
	o.run("rollback", "shop", "--to", "v7", "-y").wantExit(exitDone).wantStdout("id=0 version=7")
	o.run("rollback", "shop", "--module", "--to", "7", "-y").wantExit(exitDone).wantStdout("id=7 version=0")
	for _, target := range []string{"v0", "v", "seven", "-1", ""} {
		o.run("rollback", "shop", "--to="+target).wantExit(exitUsage).wantStderr("--to " + target)
	}
	for _, size := range []string{"0", "101%", "half"} {
		o.run("deploy", "shop", "--batch", size).wantExit(exitUsage).wantStderr("invalid batch size " + size)
	}
}
