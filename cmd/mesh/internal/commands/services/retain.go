package services

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func registryRetainCommand(a *cli.App) *cobra.Command {
	in := api.RegistryPlanIn{}
	var grace time.Duration
	var planOnly, exitCode bool
	command := &cobra.Command{
		Use:   "retain",
		Short: "Delete unused content from the registry",
		Long: "Delete unused content from the registry. The content to delete is shown first, and nothing else is\n" +
			"deleted.\n\n" +
			"Content is retained if a node's declaration references it, if a node runs or previously ran it, or\n" +
			"if the installer or a module's current manifest references it. The newest manifests of each module\n" +
			"are retained too.\n\n" + cli.ExitHelp,
		Example: "  mesh registry retain --plan\n  mesh registry retain --keep 5 --grace 168h",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case in.Keep < 1:
				return cli.UsageError("--keep %d: must be at least 1, to retain each module's newest manifest", in.Keep)
			case grace < 0:
				return cli.UsageError("--grace %s: expected a duration such as 168h, or 0", grace)
			}
			in.Grace = int64(grace / time.Second)
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				plan, err := planRetention(ctx, a, client, in)
				if err != nil {
					return err
				}
				if !planOnly {
					return applyRetention(ctx, a, client, plan)
				}
				err = a.PrintResult(plan, func() { printRetentionPlan(a, plan) })
				if err == nil && exitCode && hasDeletions(plan) {
					return cli.SilentExit(cli.ExitBehind)
				}
				return err
			})
		},
	}
	flags := command.Flags()
	flags.IntVar(&in.Keep, "keep", api.DefaultKeep, "number of recent manifests to retain per module")
	flags.DurationVar(&grace, "grace", api.DefaultGrace, "how long to retain content after it becomes unused")
	flags.BoolVar(&in.Carried, "carried", false, "also delete images shipped with the installer, if nothing references them by tag or digest")
	flags.BoolVar(&planOnly, "plan", false, "show what would be deleted, without deleting it")
	flags.BoolVar(&exitCode, "exit-code", false, "with --plan, exit with code 3 if anything would be deleted")
	return command
}

// planRetention asks the controller which registry content can be deleted, and waits for the result.
func planRetention(ctx context.Context, a *cli.App, client *apiclient.Client, in api.RegistryPlanIn) (api.Retention, error) {
	plan, err := api.RegistryPlan.Do(ctx, client, in)
	for err == nil && plan.State == api.RetentionLooking {
		fmt.Fprintln(a.Stderr, "  reading the registry")
		err = a.RetryWhileUnavailable(ctx, func() (err error) {
			plan, err = api.RegistryPlan.Do(ctx, client, api.RegistryPlanIn{ID: plan.ID})
			return err
		})
	}
	if err == nil && plan.State == api.RetentionFailed {
		err = &cli.ExitError{Code: cli.ExitFailed, Message: "the registry cannot be read: " + plan.Trouble,
			Hints: []string{"check the registry with mesh status and mesh doctor"}}
	}
	return plan, err
}

func hasDeletions(plan api.Retention) bool { return plan.Plan.Goes > 0 || plan.Plan.Unnamed.Blobs > 0 }

func applyRetention(ctx context.Context, a *cli.App, client *apiclient.Client, plan api.Retention) error {
	if a.Output != "json" {
		printRetentionPlan(a, plan)
	}
	if !hasDeletions(plan) {
		return a.PrintResult(plan, func() { fmt.Fprintln(a.Stdout, "nothing to delete") })
	}
	if err := a.Confirm(ctx, "delete this?"); err != nil {
		return err
	}
	status, err := api.RegistryRetain.Do(ctx, client, api.RegistryRetainIn{ID: plan.ID})
	for err == nil && status.State != api.RetentionDone && status.State != api.RetentionFailed {
		fmt.Fprintf(a.Stderr, "  %s  %d of %d\n", status.State, status.Deleted+status.Left+status.Failed, status.Plan.Goes)
		if status.Trouble != "" {
			fmt.Fprintln(a.Stderr, "  waiting: "+cli.FirstLine(status.Trouble))
		}
		err = a.RetryWhileUnavailable(ctx, func() (err error) {
			status, err = api.RegistryRetain.Do(ctx, client, api.RegistryRetainIn{ID: plan.ID})
			return err
		})
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return &cli.ExitError{
			Code: cli.ExitTimeout, Message: "timed out; deletion continues in the background",
			Hints: []string{"mesh registry retain shows what is left"},
		}
	case err != nil:
		return err
	}
	if err := a.PrintResult(status, func() { printRetentionResult(a, status) }); err != nil {
		return err
	}
	switch {
	case status.State == api.RetentionFailed:
		return &cli.ExitError{Code: cli.ExitFailed, Message: status.Trouble, Hints: []string{"run mesh registry retain again to delete the rest"}}
	case status.Failed > 0:
		return &cli.ExitError{Code: cli.ExitPartly, Message: fmt.Sprintf("the registry refused %s: %s", cli.Pluralize(status.Failed, "deletion"), status.Trouble)}
	}
	return nil
}

func printRetentionPlan(a *cli.App, plan api.Retention) {
	p := plan.Plan
	var rows [][]string
	for _, r := range p.Repositories {
		if r.Goes+r.Waits == 0 {
			continue // omit repositories with nothing to delete; the JSON output still lists them
		}
		why := make([]string, 0, len(r.Why))
		for _, reason := range slices.Sorted(maps.Keys(r.Why)) {
			why = append(why, fmt.Sprintf("%d %s", r.Why[reason], reason))
		}
		rows = append(rows, []string{
			r.Repository, strconv.Itoa(r.Goes), cli.FormatBytes(r.Bytes), strconv.Itoa(r.Waits), strconv.Itoa(r.Kept), cli.OrDash(strings.Join(why, ", ")),
		})
	}
	cli.PrintTable(a.Stdout, "the registry has no unused content", []string{"REPOSITORY", "DELETE", "BYTES", "LATER", "KEEP", "REASONS"}, rows)
	fmt.Fprintf(a.Stdout, "\n%d to delete (%s), %d in the grace period, %d retained\n", p.Goes, cli.FormatBytes(p.Bytes), p.Waits, p.Kept)
	if p.Unnamed.Blobs > 0 {
		fmt.Fprintf(a.Stdout, "also to delete: %s in %s\n", cli.FormatBytes(p.Unnamed.Bytes), cli.Pluralize(p.Unnamed.Blobs, "unreferenced blob"))
	}
	if !p.Next.IsZero() {
		fmt.Fprintf(a.Stdout, "the next grace period ends on %s\n", p.Next.Local().Format("2006-01-02 15:04"))
	}
}

// manualGCInstructions explains how to free disk space in a registry that cannot collect garbage while
// running. The -m flag must be avoided: in Docker Distribution 2.8, it deletes the per-platform OCI manifests
// of images that are still in use.
const manualGCInstructions = `this registry can free disk space only while it is stopped; on its machine:
  stop it, run "registry garbage-collect /etc/docker/registry/config.yml" without -m, and start it`

func printRetentionResult(a *cli.App, r api.Retention) {
	fmt.Fprintf(a.Stdout, "%d deleted", r.Deleted)
	if r.Left > 0 {
		fmt.Fprintf(a.Stdout, ", %d skipped because they were rebuilt or came into use after planning", r.Left)
	}
	if r.Freed != nil {
		fmt.Fprintf(a.Stdout, ", %s freed", cli.FormatBytes(r.Freed.Bytes))
	}
	fmt.Fprintln(a.Stdout)
	switch {
	case r.State == api.RetentionDone && r.Freed == nil:
		fmt.Fprintln(a.Stdout, manualGCInstructions)
	case r.Freed != nil && r.Freed.Young > 0:
		fmt.Fprintf(a.Stdout, "left on disk until a later run: %s from the last hour or the grace period\n", cli.Pluralize(r.Freed.Young, "unneeded blob"))
	}
}
