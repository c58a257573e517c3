package deploys

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/buildwatch"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/operations"
	"github.com/mesh-control/mesh/cmd/mesh/internal/planview"
	"github.com/mesh-control/mesh/cmd/mesh/internal/releases"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

// DeployWatcher prints the builds and the plan of a deploy or launch, and asks for confirmation.
type DeployWatcher struct {
	operations.OperationWatcher
	Logs, HidePlan bool

	promoted bool             // the promotion has been printed
	built    bool             // the builds have been printed
	planned  *api.ReleasePlan // the last plan printed; a change of a build variable has another after its build
}

// WatchDeploy follows a deploy or launch. It returns its release, or a stand-in if it has none.
func WatchDeploy(ctx context.Context, a *cli.App, client *apiclient.Client, op api.Operation, w *DeployWatcher) (api.Operation, api.Release, error) {
	w.Resume = fmt.Sprintf("to follow it: mesh deploy %s --follow; to cancel it: mesh cancel %[1]s", op.Module)
	w.OnChange = func(ctx context.Context, op api.Operation) error {
		if op.Promotion != nil && !w.promoted {
			w.promoted = true
			if err := reviewPromotion(ctx, a, client, op, w.Observe); err != nil {
				return err
			}
		}
		if len(op.Builds) > 0 && !w.built {
			w.built = true
			if err := PrintDeployBuilds(ctx, a.WithProgressOutput(), client, op, w.Logs); err != nil {
				return err
			}
		}
		if w.HidePlan || op.Plan == nil || (op.State != api.OperationConfirming && !op.Applying) {
			return nil
		}
		if w.planned != nil && w.planned.Hash == op.Plan.Hash {
			return nil
		}
		w.planned = op.Plan
		return reviewDeployPlan(ctx, a, client, op, w.Observe)
	}
	op, err := operations.WatchOperation(ctx, a, client, op, &w.OperationWatcher)
	release := api.Release{Module: op.Module, Kind: api.ReleaseDeploy, State: api.ReleaseQueued, Message: op.Message, Steps: []api.ReleaseStep{}}
	switch {
	case len(w.Releases) > 0:
		release = w.Releases[0]
	case op.Newer != "":
		release.State = api.ReleaseSucceeded
	case op.State == api.OperationSucceeded && op.Plan != nil:
		release.State, release.Manifest = api.ReleaseSucceeded, op.Plan.Manifest
	}
	if w.planned != nil {
		release = releases.WithoutShownWarnings(a, release, *w.planned)
	}
	return op, release, err
}

func reviewDeployPlan(ctx context.Context, a *cli.App, client api.Caller, op api.Operation, observe bool) error {
	asks := op.State == api.OperationConfirming
	if a.Output != "json" {
		planview.PrintReleasePlan(a, *op.Plan, asks)
	}
	if !asks {
		return nil
	}
	return confirmOperation(ctx, a, client, op, observe, "deploy "+op.Module+"?", op.Plan.Hash)
}

// confirmOperation asks the question, and then lets the operation continue with what hash identifies.
func confirmOperation(ctx context.Context, a *cli.App, client api.Caller, op api.Operation, observe bool, question, hash string) error {
	if observe {
		fmt.Fprintf(a.Stderr, "the plan waits for %s to confirm it\n", op.By)
	}
	if err := a.Confirm(ctx, question); err != nil {
		return err
	}
	return a.RetryWhileUnavailable(ctx, func() error {
		_, err := api.OperationConfirm.Do(ctx, client, api.OperationConfirmIn{ID: op.ID, Hash: hash})
		return err
	})
}

// PrintDeployBuilds prints an operation's builds until they end, or until the operation no longer waits for them.
func PrintDeployBuilds(ctx context.Context, a *cli.App, client *apiclient.Client, op api.Operation, logs bool) error {
	building, stop := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func(op api.Operation) {
		defer close(ended)
		for err := error(nil); err == nil && !op.Done() && op.Step == api.DeployBuild; {
			op, err = operations.AwaitChange(building, a, client, op)
		}
		if op.State == api.OperationCancelled || op.State == api.OperationOverruled {
			stop()
		}
	}(op)
	err := printBuildProgress(building, a, client, op.Builds, logs)
	abandoned := building.Err() != nil && ctx.Err() == nil
	stop()
	<-ended
	if abandoned {
		return nil
	}
	return err
}

// printBuildProgress is like the progress of `mesh build`, but quick phases share a line, and a short wait in the queue is not mentioned.
func printBuildProgress(ctx context.Context, a *cli.App, client *apiclient.Client, ids []string, logs bool) error {
	line, lastOutput, finished := &cli.ProgressLine{Out: a.Stderr}, time.Now(), map[string]bool{}
	defer line.Flush()
	states := map[string]string{} // the last one shown, by the build's name
	last, err := buildwatch.FollowBuilds(ctx, a, client, ids, func(name string, progress schema.Progress) {
		switch phase := strings.TrimSpace(string(progress.Phase) + " " + progress.Artifact); {
		case progress.Line == "":
			line.Drop(name)
			if len(ids) > 1 {
				phase = name + ": " + phase
			}
			line.Add(name+" "+phase, phase)
			lastOutput = time.Now()
		case logs, strings.HasPrefix(progress.Line, "warning:"):
			line.Flush()
			buildwatch.PrintBuildLine(a, progress.At, name, progress.Line)
		}
	}, func(builds []api.Build) {
		for _, build := range slices.DeleteFunc(slices.Clone(builds), func(b api.Build) bool { return finished[b.ID] }) {
			name, silent := buildwatch.DisplayNameForBuild(build), time.Since(lastOutput) > cli.StillRunningInterval
			switch state := build.DescribeState(); {
			case buildwatch.IsBuildFinished(build):
				finished[build.ID] = true
				line.Drop(name)
				line.Flush()
				buildwatch.PrintBuildResult(a, build)
			case build.Started.IsZero() && (silent || state != states[name]):
				states[name], lastOutput = state, time.Now()
				line.Add(name, name+": "+state)
			case silent:
				lastOutput = time.Now()
				line.Add(name, name+": still running after "+time.Since(build.Started).Round(time.Second).String())
			}
		}
	})
	if errors.Is(err, context.DeadlineExceeded) && last.Consumers == 0 {
		return &cli.ExitError{Code: cli.ExitTimeout, Message: "no builder is connected; the builds stay in the queue", Hints: []string{"mesh why builder"}}
	}
	return err
}

// ReportDeploy prints the result of a deploy, and returns an error that carries the exit code.
func ReportDeploy(a *cli.App, op api.Operation, release api.Release) error {
	err := reportDeployResult(a, op, release)
	if failure, failed := errors.AsType[*cli.ExitError](err); failed && op.SetAside != 0 {
		hint := fmt.Sprintf("the change was set aside; to apply it again: mesh deploy %s --reapply %d", op.Module, op.SetAside)
		failure.Hints = slices.Insert(failure.Hints, 0, hint)
	}
	return err
}

func reportDeployResult(a *cli.App, op api.Operation, release api.Release) error {
	switch failure := operations.OperationError(op); {
	case release.Done() && release.State != api.ReleaseSucceeded && op.State != api.OperationOverruled:
		return releases.ReportRelease(a, release)
	case failure != nil && release.ID != 0:
		releases.PrintWarnings(a.Stderr, release)
		return errors.Join(a.PrintResult(release, func() {}), failure)
	case failure != nil:
		return failure
	case op.Newer != "":
		return a.PrintResult(release, func() {
			fmt.Fprintf(a.Stdout, "%s serves the newer commit %s; nothing was deployed\n", op.Module, api.Commit{Hash: op.Newer}.Label())
		})
	case op.Plan == nil && release.ID == 0:
		return a.PrintResult(release, func() {
			fmt.Fprintln(a.Stdout, strings.TrimSuffix(op.Name()+": "+string(op.State)+": "+op.Message, ": "))
		})
	case op.Plan == nil: // another operator's
		return releases.ReportRelease(a, release)
	}
	return releases.ReportPlanned(a, *op.Plan, release)
}

// reviewPromotion prints the version that a deploy takes from an environment, and asks if the deploy waits for that.
func reviewPromotion(ctx context.Context, a *cli.App, client api.Caller, op api.Operation, observe bool) error {
	p := op.Promotion
	contains := "does not contain"
	if p.Merged {
		contains = "contains"
	}
	fmt.Fprintf(a.WithProgressOutput().Stdout, "%s runs %s\n  production's ref %s %s this commit\n", p.Module, cli.DescribeCommit(p.Commit), p.Ref, contains)
	if op.State != api.OperationConfirming {
		return nil
	}
	return confirmOperation(ctx, a, client, op, observe, "promote it to "+op.Module+"?", p.Manifest)
}
