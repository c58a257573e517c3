package machines

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/workload"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/command"
)

func sandboxCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{Use: "sandbox", Short: "Manage disposable copies of virtual machines"}
	list := &cobra.Command{
		Use:     "ls [MODULE]",
		Short:   "List sandboxes, including the warm ones",
		Example: "  mesh sandbox ls ci",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return cli.CallAndPrint(a, cmd, api.SandboxList, api.SandboxListIn{Module: cmp.Or(args...)}, func(out api.SandboxListOut) { printSandboxes(a, out) })
		},
	}
	remove := &cobra.Command{
		Use:     "rm ID",
		Short:   "Delete a sandbox with its data",
		Example: "  mesh sandbox rm 4xw2k7abcdef",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return cli.CallAndPrint(a, cmd, api.SandboxRemove, api.SandboxRef{ID: args[0]}, func(s api.Sandbox) {
				fmt.Fprintf(a.Stdout, "sandbox %s is deleted: %s\n", s.ID, s.Message)
			})
		},
	}
	cmd.AddCommand(list, remove, sandboxRunCommand(a), withTTL(a, func(ctx context.Context, client *apiclient.Client, name string, seconds int) error {
		return createSandbox(ctx, a, client, name, seconds)
	}, &cobra.Command{
		Use:   "create MODULE[/TEMPLATE]",
		Short: "Create a sandbox, and print its ID when it is ready",
		Long: "Create a sandbox from a VM that has the field \"sandbox\", and print its ID when it is ready. A warm sandbox\n" +
			"is ready at once; otherwise a new one boots. It is deleted with its data when --ttl has passed.",
		Example: "  mesh sandbox create ci/runner --ttl 30m\n  mesh exec --sandbox 4xw2k7abcdef -- uname -a",
	}), withTTL(a, func(ctx context.Context, client *apiclient.Client, id string, seconds int) error {
		return extendSandbox(ctx, a, client, id, seconds)
	}, &cobra.Command{
		Use:     "extend ID",
		Short:   "Set the time that a sandbox has left",
		Example: "  mesh sandbox extend 4xw2k7abcdef --ttl 1h",
	}))
	return cmd
}

// withTTL completes a command that takes one argument and --ttl.
func withTTL(a *cli.App, run func(ctx context.Context, client *apiclient.Client, name string, seconds int) error, cmd *cobra.Command) *cobra.Command {
	ttl := cmd.Flags().Duration("ttl", 15*time.Minute, "time until the sandbox is deleted; at most 24h")
	cmd.Args, cmd.RunE = cobra.ExactArgs(1), func(cmd *cobra.Command, args []string) error {
		if *ttl < time.Second || *ttl > 24*time.Hour {
			return cli.UsageError("--ttl %s: expected between 1s and 24h", *ttl)
		}
		return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
			return run(ctx, client, args[0], int(ttl.Seconds()))
		})
	}
	return cmd
}

func printSandboxes(a *cli.App, out api.SandboxListOut) {
	var rows [][]string
	for _, s := range out.Sandboxes {
		left := "-"
		if !s.Expires.IsZero() {
			left = max(0, time.Until(s.Expires)).Round(time.Second).String()
		}
		rows = append(rows, []string{s.ID, s.Module + "/" + s.Template, cli.OrDash(s.Node), s.State, cli.OrDash(s.By), left})
	}
	cli.PrintTable(a.Stdout, "there are no sandboxes", []string{"ID", "TEMPLATE", "NODE", "STATE", "BY", "TIME LEFT"}, rows)
}

func createSandbox(ctx context.Context, a *cli.App, client *apiclient.Client, name string, seconds int) error {
	s, err := startSandbox(ctx, a, client, newSandboxRequest(name, seconds))
	if err != nil {
		return err
	}
	return a.PrintResult(s, func() { fmt.Fprintln(a.Stdout, s.ID) })
}

func newSandboxRequest(name string, seconds int) api.SandboxCreateIn {
	module, template, _ := strings.Cut(name, "/")
	return api.SandboxCreateIn{Module: module, Template: template, Seconds: seconds}
}

// startSandbox returns a sandbox that is ready.
func startSandbox(ctx context.Context, a *cli.App, client *apiclient.Client, in api.SandboxCreateIn) (api.Sandbox, error) {
	s, err := api.SandboxCreate.Do(ctx, client, in)
	if err != nil {
		return s, err
	}
	if err = awaitSandbox(ctx, a, client, &s); err != nil { // nobody would learn its ID
		removeSandbox(ctx, a, client, s.ID)
	}
	if s.State == api.SandboxDeleted {
		printFailedBoot(ctx, a, client, s)
	}
	return s, err
}

// printFailedBoot prints the end of a sandbox's console, if the operator may read it.
func printFailedBoot(ctx context.Context, a *cli.App, client *apiclient.Client, s api.Sandbox) {
	ctx, cancel := context.WithTimeout(ctx, workload.AcceptTimeout)
	defer cancel()
	submitted, err := api.ResourceLogs.Do(ctx, client, api.ResourceLogsIn{Module: s.Module, Sandbox: s.ID, Tail: 20})
	if err != nil {
		return
	}
	_ = workload.AwaitCommands(ctx, a, client, submitted, func(c api.Command) {
		var out command.LogsOut
		if workload.DecodeCommandResult(c, &out) == nil && len(out.Resources) > 0 {
			cli.PrintOutput(a.Stderr, out.Resources[0].Text)
		}
	})
}

// removeSandbox also works after an interrupt.
func removeSandbox(ctx context.Context, a *cli.App, client *apiclient.Client, id string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	if _, err := api.SandboxRemove.Do(ctx, client, api.SandboxRef{ID: id}); err != nil {
		a.PrintError("sandbox "+id+" stays until it expires: "+err.Error(), "mesh sandbox rm "+id)
	}
}

func extendSandbox(ctx context.Context, a *cli.App, client *apiclient.Client, id string, seconds int) error {
	s, err := api.SandboxExtend.Do(ctx, client, api.SandboxExtendIn{ID: id, Seconds: seconds})
	if err == nil {
		err = awaitSandbox(ctx, a, client, &s)
	}
	if err != nil {
		return err
	}
	return a.PrintResult(s, func() { fmt.Fprintf(a.Stdout, "sandbox %s expires at %s\n", s.ID, s.Expires.Format(time.RFC3339)) })
}

// awaitSandbox updates s until it is ready and its node has confirmed its deadline.
func awaitSandbox(ctx context.Context, a *cli.App, client *apiclient.Client, s *api.Sandbox) error {
	for polls := 0; s.State == api.SandboxStarting; polls++ {
		if polls%60 == 0 {
			fmt.Fprintf(a.Stderr, "waiting for sandbox %s to boot, because none was warm\n", s.ID)
		}
		backoff.Sleep(ctx, 500*time.Millisecond)
		err := a.RetryWhileUnavailable(ctx, func() error {
			found, err := workload.FindSandbox(ctx, client, s.ID)
			if err == nil {
				*s = found
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	if s.State != api.SandboxReady {
		return &cli.ExitError{Code: cli.ExitFailed, Message: "sandbox " + s.ID + " was deleted: " + s.Message}
	}
	var refusal error
	err := workload.AwaitCommands(ctx, a, client, api.CommandsOut{Commands: []api.Command{{ID: s.Command, Node: s.Node}}}, func(c api.Command) {
		if c.State != command.StateSucceeded {
			refusal = &cli.ExitError{Code: cli.ExitFailed, Message: c.Node + " did not accept the sandbox's deadline: " + cmp.Or(c.Message, c.State)}
		}
	})
	return cmp.Or(err, refusal)
}
