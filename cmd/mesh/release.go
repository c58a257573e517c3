package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

// release plans a release, asks for confirmation, starts it and prints its result.
func (a *app) release(ctx context.Context, client *apiclient.Client, in api.ReleaseIn, question string, detach bool) error {
	plan, err := api.ReleasePreview.Do(ctx, client, in)
	switch {
	case isUnknownField(err, "toVersion"):
		return controllerTooOldError("versions of releases", "or pass --to the number that mesh history "+in.Module+" shows")
	case isUnknownField(err, "keepConfig"):
		return controllerTooOldError("--keep-config", "or roll back without it, and set the variables again")
	case isUnknownField(err, "counts"):
		return controllerTooOldError("copies of a container", "or add nodes, and run mesh scale "+in.Module+" REPLICAS")
	case err != nil:
		return explainMissingReleases(err)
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
		return a.reportPlanned(plan, unchanged)
	}
	plan.Steps = api.LabelSteps(plan.Steps, in.Kind, in.Reason)
	if err := a.confirmPlan(ctx, func() { a.printReleasePlan(plan, !a.yes) }, question); err != nil {
		return err
	}
	if !a.yes { // nobody reviews the plan with -y, so concurrent deploys queue instead of conflicting
		in.Hash = plan.Hash
	}
	release, err := api.ReleaseStart.Do(ctx, client, in)
	if err == nil && !detach {
		release, err = a.followRelease(ctx, client, release)
	}
	if err != nil {
		return err
	}
	if delayed != nil && (!release.Done() || release.State == api.ReleaseSucceeded) {
		return errors.Join(a.printResult(release, func() {}), delayed)
	}
	if len(plan.Nodes) == 0 || (in.Stopped != nil && *in.Stopped) {
		release.URLs = nil // an older controller reports them, although nothing serves them
	}
	return a.reportPlanned(plan, withoutShownWarnings(a, release, plan))
}

// withoutShownWarnings removes the warnings that a printed plan has put on the same terminal. A script still gets
// them all on standard error.
func withoutShownWarnings(a *app, release api.Release, plan api.ReleasePlan) api.Release {
	if _, isTerminal := a.stdout.(sanitizingWriter); !isTerminal || a.output == "json" {
		return release
	}
	release.Warnings = slices.DeleteFunc(slices.Clone(release.Warnings), func(message string) bool {
		return slices.ContainsFunc(plan.Warnings, func(shown api.PlanWarning) bool { return shown.Message == message })
	})
	return release
}

// reportPlanned prints the result of a plan, and then the commit that serves. release has no ID if there was nothing to change.
func (a *app) reportPlanned(plan api.ReleasePlan, release api.Release) (err error) {
	if release.ID == 0 {
		err = a.printResult(release, func() { a.printReleasePlan(plan, false) })
	} else {
		err = a.reportRelease(release)
	}
	if release.State == api.ReleaseSucceeded {
		a.withProgressOutput().printServing(plan, release)
	}
	return err
}

func (a *app) printServing(plan api.ReleasePlan, release api.Release) {
	var requests string
	for _, step := range release.Steps {
		if step.Requests != nil {
			requests = "; " + step.Requests.String()
		}
	}
	switch {
	case plan.Source.Hash == "" || len(plan.Nodes) == 0:
	case plan.Stopped:
		fmt.Fprintf(a.stdout, "%s is stopped at %s\n", plan.Module, plan.Source)
	default:
		fmt.Fprintf(a.stdout, "%s serves %s%s\n", plan.Module, plan.Source, requests)
	}
}

var errNoReleases = controllerTooOldError("releases of single modules", "or use mesh build --behind and mesh push --behind")

// explainMissingReleases replaces an older controller's error for a missing method with errNoReleases.
func explainMissingReleases(err error) error {
	if isMissingMethod(err, api.ReleasePreview) || isMissingMethod(err, api.ReleaseList) {
		return errNoReleases
	}
	return err
}

// printReleasePlan prints a release's steps and warnings. With details, it includes each changed resource.
func (a *app) printReleasePlan(plan api.ReleasePlan, details bool) {
	version, nodes := shortID(plan.Manifest), strings.Join(plan.Nodes, ", ")
	if plan.Previous != "" && plan.Manifest != "" && plan.Previous != plan.Manifest {
		version = shortID(plan.Previous) + " → " + version
	}
	switch {
	case len(plan.Steps) > 0 && len(plan.Nodes) == 0:
		fmt.Fprintf(a.stdout, "%s: no replica remains\n", plan.Module)
	case len(plan.Steps) > 0:
		fmt.Fprintf(a.stdout, "%s: %s on %s\n", plan.Module, version, nodes)
	case len(plan.Blocked) > 0: // printed with the warnings
	case len(plan.Nodes) == 0:
		fmt.Fprintf(a.stdout, "%s is not assigned to any node\n", plan.Module)
	default:
		fmt.Fprintf(a.stdout, "%s is up to date: %s on %s\n", plan.Module, version, nodes)
	}
	for _, change := range plan.Inputs {
		fmt.Fprintf(a.stdout, "  %s\n", change)
	}
	for i, step := range plan.Steps {
		batch := ""
		if step.Batch > 0 {
			batch = fmt.Sprintf(" (batch %d)", step.Batch)
		}
		fmt.Fprintf(a.stdout, "  %d. %s%s\n", i+1, step, batch)
		if details {
			a.printChanges("     ", step.Changes)
		}
	}
	if waiting := plan.UnplacedReplicas(); len(waiting) > 0 {
		plan.Warnings = append(plan.Warnings, api.PlanWarning{
			Message: fmt.Sprintf("no node for %d of %d replicas: %s", len(waiting), len(plan.Placed.Reservations), waiting[0].Reason),
			Remedy:  "a node runs at most one replica of a module; deploy again when more nodes fit",
		})
	}
	a.printPlanWarnings(api.NodePlan{Warnings: plan.Warnings})
	a.printHeldBackModules(plan.Blocked)
}

// followRelease prints a release's progress until it is done.
func (a *app) followRelease(ctx context.Context, client *apiclient.Client, release api.Release) (api.Release, error) {
	release, err := a.printReleaseProgress(ctx, client, release)
	if err != nil {
		fmt.Fprintf(a.stderr, "%s continues; mesh status %s shows it, and mesh cancel %[2]s cancels it\n", release.Name(), release.Module)
	}
	return release, err
}

func (a *app) printReleaseProgress(ctx context.Context, client *apiclient.Client, release api.Release) (api.Release, error) {
	printed, progress := map[int]string{}, &progressLine{out: a.stderr}
	defer progress.flush()
	for lastOutput := time.Now(); ; {
		for i, step := range api.LabelSteps(release.Steps, release.Kind, release.Reason) {
			line := describeStep(step)
			if line == printed[i] {
				continue
			}
			printed[i], lastOutput = line, time.Now()
			if line == "" { // it had started, and was then skipped
				progress.drop(strconv.Itoa(i))
				continue
			}
			progress.add(strconv.Itoa(i), line)
			if step.State == api.StepFailed || step.Fault.Output != "" {
				progress.flush()
			}
			if step.Run != "" && step.State == api.StepFailed {
				a.printFailedJobLog(ctx, client, step)
			}
			printOutput(a.stderr, step.Fault.Output)
		}
		if release.Done() {
			return release, nil
		}
		if urls := strings.Join(release.URLs, ", "); urls != "" && urls != printed[-2] {
			printed[-2] = urls
			progress.add("urls", release.Module+" serves at "+urls)
		}
		line := describeRelease(release)
		movedInQueue := release.State == api.ReleaseQueued && release.Message != "" && line != printed[-1]
		if movedInQueue || time.Since(lastOutput) > stillRunningInterval {
			printed[-1], lastOutput = line, time.Now()
			progress.add("release", line)
		}
		var err error
		if release, err = a.awaitReleaseChange(ctx, client, release); err != nil {
			return release, err
		}
	}
}

// awaitReleaseChange returns a release's next state, or the same one after the long poll's timeout or an error.
func (a *app) awaitReleaseChange(ctx context.Context, client api.Caller, release api.Release) (api.Release, error) {
	err := a.retryWhileUnavailable(ctx, func() error {
		next, err := api.ReleaseWatch.Do(ctx, client, api.ReleaseWatchIn{ID: release.ID, After: release.Revision})
		if err == nil {
			release = next
		}
		return err
	})
	return release, err
}

// describeStep returns a step's progress line, or "" if the step has not started.
func describeStep(step api.ReleaseStep) string {
	if step.State == api.StepPending || step.State == api.StepSkipped {
		return ""
	}
	return strings.TrimSuffix(fmt.Sprintf("%s: %s: %s", step, step.State, firstLine(step.Message)), ": ")
}

func describeRelease(release api.Release) string {
	return strings.TrimSuffix(fmt.Sprintf("%s: %s: %s", release.Name(), release.DescribeState(), shortHashes(release.Message)), ": ")
}

// reportRelease prints a release's result and returns an error that carries the exit code.
func (a *app) reportRelease(release api.Release) error {
	defer a.printReleaseUndo(release)
	printWarnings(a.stderr, release)
	if len(release.Written) > 0 {
		return errors.Join(a.printResult(release, func() {}), writtenDataError(release))
	}
	if release.Done() && release.State != api.ReleaseSucceeded {
		return errors.Join(a.printResult(release, func() {}), &exitError{
			code: exitPartly, message: describeRelease(release),
			hints: append(databaseHints(failedOutputs(release)...), "mesh status "+release.Module+" shows what runs now"),
		})
	}
	return a.printResult(release, func() {
		fmt.Fprintln(a.stdout, describeRelease(release))
		for _, url := range release.URLs {
			fmt.Fprintln(a.stdout, "  "+url)
		}
	})
}

func printWarnings(w io.Writer, release api.Release) {
	for _, warning := range release.Warnings {
		fmt.Fprintln(w, "warning: "+warning)
	}
}

// withProgressOutput returns an app for an intermediate operation. With -o json it prints text to standard error, so that
// standard output holds only the final result.
func (a *app) withProgressOutput() *app {
	intermediate := *a
	if a.output == "json" {
		intermediate.output, intermediate.stdout = "table", a.stderr
	}
	return &intermediate
}

func (a *app) printFailedJobLog(ctx context.Context, client *apiclient.Client, step api.ReleaseStep) {
	log, err := api.JobLog.Do(ctx, client, api.JobLogIn{JobRunRef: api.JobRunRef{Module: schema.ModuleOf(step.Job), ID: step.Run}})
	if err != nil {
		fmt.Fprintf(a.stderr, "cannot read the log of %s: %v\n", step.Job, err)
		return
	}
	if log.Cut {
		fmt.Fprintln(a.stderr, "    (earlier output is no longer stored)")
	}
	printOutput(a.stderr, log.Text)
	for _, hint := range databaseHints(log.Text) {
		fmt.Fprintln(a.stderr, "hint: "+hint)
	}
}
