// Package releases starts the release of one module, and prints its progress and result.
package releases

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/backups"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/planview"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

// Release plans a release, asks for confirmation, starts it and prints its result.
func Release(ctx context.Context, a *cli.App, client *apiclient.Client, in api.ReleaseIn, question string, detach bool) error {
	plan, err := api.ReleasePreview.Do(ctx, client, in)
	if err != nil {
		return err
	}
	delayed, err := plan.CheckStartable(ctx, client, in)
	if err != nil {
		return err
	}
	if len(plan.Steps) == 0 && in.Place == nil && in.Stopped == nil && len(in.Counts) == 0 {
		if delayed != nil {
			return delayed
		}
		unchanged := api.Release{Module: in.Module, Kind: plan.Kind, Manifest: plan.Manifest, State: api.ReleaseSucceeded, Steps: plan.Steps}
		return ReportPlanned(a, plan, unchanged)
	}
	plan.Steps = api.LabelSteps(plan.Steps, in.Kind, in.Reason)
	if err := a.ConfirmPlan(ctx, func() { planview.PrintReleasePlan(a, plan, !a.Yes) }, question); err != nil {
		return err
	}
	if !a.Yes { // nobody reviews the plan with -y, so concurrent deploys queue instead of conflicting
		in.Hash = plan.Hash
	}
	release, err := api.ReleaseStart.Do(ctx, client, in)
	if err == nil && !detach {
		release, err = FollowRelease(ctx, a, client, release)
	}
	if err != nil {
		return err
	}
	if delayed != nil && (!release.Done() || release.State == api.ReleaseSucceeded) {
		return errors.Join(a.PrintResult(release, func() {}), delayed)
	}
	return ReportPlanned(a, plan, WithoutShownWarnings(a, release, plan))
}

// WithoutShownWarnings removes the warnings that the plan has shown. JSON output has no plan, and keeps them.
func WithoutShownWarnings(a *cli.App, release api.Release, plan api.ReleasePlan) api.Release {
	if a.Output == "json" {
		return release
	}
	release.Warnings = slices.DeleteFunc(slices.Clone(release.Warnings), func(message string) bool {
		return slices.ContainsFunc(plan.Warnings, func(shown api.PlanWarning) bool { return shown.Message == message })
	})
	return release
}

// ReportPlanned prints the result of a plan, and then the commit that serves. release has no ID if there was nothing to change.
func ReportPlanned(a *cli.App, plan api.ReleasePlan, release api.Release) (err error) {
	if release.ID == 0 {
		err = a.PrintResult(release, func() { planview.PrintReleasePlan(a, plan, false) })
	} else {
		err = ReportRelease(a, release)
	}
	if release.State == api.ReleaseSucceeded {
		PrintServing(a.WithProgressOutput(), plan, release)
	}
	return err
}

// PrintServing prints the last line of a release that succeeded.
func PrintServing(a *cli.App, plan api.ReleasePlan, release api.Release) {
	var requests string
	var sum api.RequestCounts
	for _, step := range release.Steps {
		if step.Requests != nil {
			sum.Total += step.Requests.Total
			sum.Errors += step.Requests.Errors
			requests = "; " + sum.String()
		}
	}
	switch {
	case plan.Source.Hash == "" || len(plan.Nodes) == 0:
	case plan.Stopped:
		fmt.Fprintf(a.Stdout, "%s is stopped at %s\n", plan.Module, plan.Source)
	default:
		fmt.Fprintf(a.Stdout, "%s serves %s%s\n", plan.Module, plan.Source, requests)
	}
}

// FollowRelease prints a release's progress until it is done.
func FollowRelease(ctx context.Context, a *cli.App, client *apiclient.Client, release api.Release) (api.Release, error) {
	release, err := PrintReleaseProgress(ctx, a, client, release)
	if err != nil {
		fmt.Fprintf(a.Stderr, "%s continues; mesh status %s shows it, and mesh cancel %[2]s cancels it\n", release.Name(), release.Module)
	}
	return release, err
}

// PrintReleaseProgress prints a release's steps as they change, and returns its last state.
func PrintReleaseProgress(ctx context.Context, a *cli.App, client *apiclient.Client, release api.Release) (api.Release, error) {
	printed, progress := map[int]string{}, &cli.ProgressLine{Out: a.Stderr}
	defer progress.Flush()
	for lastOutput := time.Now(); ; {
		for i, step := range api.LabelSteps(release.Steps, release.Kind, release.Reason) {
			line := DescribeStep(step)
			if line == printed[i] {
				continue
			}
			printed[i], lastOutput = line, time.Now()
			if line == "" { // it had started, and was then skipped
				progress.Drop(strconv.Itoa(i))
				continue
			}
			progress.Add(strconv.Itoa(i), line)
			if step.State == api.StepFailed || step.Fault.Output != "" {
				progress.Flush()
			}
			if step.Run != "" && step.State == api.StepFailed {
				PrintFailedJobLog(ctx, a, client, step)
			}
			cli.PrintOutput(a.Stderr, step.Fault.Output)
		}
		if release.Done() {
			return release, nil
		}
		if urls := strings.Join(release.URLs, ", "); urls != "" && urls != printed[-2] {
			printed[-2] = urls
			progress.Add("urls", release.Module+" serves at "+urls)
		}
		line := DescribeRelease(release)
		movedInQueue := release.State == api.ReleaseQueued && release.Message != "" && line != printed[-1]
		if movedInQueue || time.Since(lastOutput) > cli.StillRunningInterval {
			printed[-1], lastOutput = line, time.Now()
			progress.Add("release", line)
		}
		var err error
		if release, err = AwaitReleaseChange(ctx, a, client, release); err != nil {
			return release, err
		}
	}
}

// AwaitReleaseChange returns a release's next state, or the same one after the long poll's timeout or an error.
func AwaitReleaseChange(ctx context.Context, a *cli.App, client api.Caller, release api.Release) (api.Release, error) {
	err := a.RetryWhileUnavailable(ctx, func() error {
		next, err := api.ReleaseWatch.Do(ctx, client, api.ReleaseWatchIn{ID: release.ID, After: release.Revision})
		if err == nil {
			release = next
		}
		return err
	})
	return release, err
}

// DescribeStep returns a step's progress line, or "" if the step has not started.
func DescribeStep(step api.ReleaseStep) string {
	if step.State == api.StepPending || step.State == api.StepSkipped {
		return ""
	}
	return strings.TrimSuffix(fmt.Sprintf("%s: %s: %s", step, step.State, cli.FirstLine(step.Message)), ": ")
}

// DescribeRelease returns one line with a release's name, state and message.
func DescribeRelease(release api.Release) string {
	return strings.TrimSuffix(fmt.Sprintf("%s: %s: %s", release.Name(), release.DescribeState(), cli.ShortHashes(release.Message)), ": ")
}

// ReportRelease prints a release's result and returns an error that carries the exit code.
func ReportRelease(a *cli.App, release api.Release) error {
	defer backups.PrintReleaseUndo(a, release)
	PrintWarnings(a.Stderr, release)
	if len(release.Written) > 0 {
		return errors.Join(a.PrintResult(release, func() {}), writtenDataError(release))
	}
	if release.Done() && release.State != api.ReleaseSucceeded {
		return errors.Join(a.PrintResult(release, func() {}), &cli.ExitError{
			Code: cli.ExitPartly, Message: DescribeRelease(release),
			Hints: append(DatabaseHints(failedOutputs(release)...), "mesh status "+release.Module+" shows what runs now"),
		})
	}
	return a.PrintResult(release, func() {
		fmt.Fprintln(a.Stdout, DescribeRelease(release))
		for _, url := range release.URLs {
			fmt.Fprintln(a.Stdout, "  "+url)
		}
	})
}

// PrintWarnings prints a release's warnings.
func PrintWarnings(w io.Writer, release api.Release) {
	for _, warning := range release.Warnings {
		fmt.Fprintln(w, "warning: "+warning)
	}
}

// PrintFailedJobLog prints the log of the job that failed in a release step.
func PrintFailedJobLog(ctx context.Context, a *cli.App, client *apiclient.Client, step api.ReleaseStep) {
	log, err := api.JobLog.Do(ctx, client, api.JobLogIn{Module: schema.ModuleOf(step.Job), ID: step.Run})
	if err != nil {
		fmt.Fprintf(a.Stderr, "cannot read the log of %s: %v\n", step.Job, err)
		return
	}
	if log.Cut {
		fmt.Fprintln(a.Stderr, "    (earlier output is no longer stored)")
	}
	cli.PrintOutput(a.Stderr, log.Text)
	for _, hint := range DatabaseHints(log.Text) {
		fmt.Fprintln(a.Stderr, "hint: "+hint)
	}
}

// writtenDataError is a refusal, because the release has changed nothing.
func writtenDataError(release api.Release) error {
	lines := compose.DescribeWritten(release.Written)
	count := len(release.Written)
	if len(lines) > count+2 { // an error prints only two hints
		count = len(lines)
		lines = append(lines, "run one of these commands for each path, and deploy again")
	}
	return &cli.ExitError{
		Code: cli.ExitBlocked, Hints: lines[count:],
		Message: release.Module + " was not deployed, because that would delete data outside its volumes:\n  " + strings.Join(lines[:count], "\n  "),
	}
}
