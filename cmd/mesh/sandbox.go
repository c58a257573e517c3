package main

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/command"
)

func (a *app) sandboxCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "sandbox", Short: "Manage disposable copies of virtual machines"}
	list := &cobra.Command{
		Use:     "ls [MODULE]",
		Short:   "List sandboxes, including the warm ones",
		Example: "  mesh sandbox ls ci",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return callAndPrint(a, cmd, api.SandboxList, api.SandboxListIn{Module: cmp.Or(args...)}, a.printSandboxes)
		},
	}
	remove := &cobra.Command{
		Use:     "rm ID",
		Short:   "Delete a sandbox with its data",
		Example: "  mesh sandbox rm 4xw2k7abcdef",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return callAndPrint(a, cmd, api.SandboxRemove, api.SandboxRef{ID: args[0]}, func(s api.Sandbox) {
				fmt.Fprintf(a.stdout, "sandbox %s is deleted: %s\n", s.ID, s.Message)
			})
		},
	}
	cmd.AddCommand(list, remove, a.sandboxRunCommand(), a.withTTL(a.createSandbox, &cobra.Command{
		Use:   "create MODULE[/TEMPLATE]",
		Short: "Create a sandbox, and print its ID when it is ready",
		Long: "Create a sandbox from a VM that has the field \"sandbox\", and print its ID when it is ready. A warm sandbox\n" +
			"is ready at once; otherwise a new one boots. It is deleted with its data when --ttl has passed.",
		Example: "  mesh sandbox create ci/runner --ttl 30m\n  mesh exec --sandbox 4xw2k7abcdef -- uname -a",
	}), a.withTTL(a.extendSandbox, &cobra.Command{
		Use:     "extend ID",
		Short:   "Set the time that a sandbox has left",
		Example: "  mesh sandbox extend 4xw2k7abcdef --ttl 1h",
	}))
	return cmd
}

// withTTL completes a command that takes one argument and --ttl.
func (a *app) withTTL(run func(ctx context.Context, client *apiclient.Client, name string, seconds int) error, cmd *cobra.Command) *cobra.Command {
	ttl := cmd.Flags().Duration("ttl", 15*time.Minute, "time until the sandbox is deleted; at most 24h")
	cmd.Args, cmd.RunE = cobra.ExactArgs(1), func(cmd *cobra.Command, args []string) error {
		if *ttl < time.Second || *ttl > 24*time.Hour {
			return usageError("--ttl %s: expected between 1s and 24h", *ttl)
		}
		return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
			return run(ctx, client, args[0], int(ttl.Seconds()))
		})
	}
	return cmd
}

func (a *app) printSandboxes(out api.SandboxListOut) {
	var rows [][]string
	for _, s := range out.Sandboxes {
		left := "-"
		if !s.Expires.IsZero() {
			left = max(0, time.Until(s.Expires)).Round(time.Second).String()
		}
		rows = append(rows, []string{s.ID, s.Module + "/" + s.Template, orDash(s.Node), s.State, orDash(s.By), left})
	}
	printTable(a.stdout, "there are no sandboxes", []string{"ID", "TEMPLATE", "NODE", "STATE", "BY", "TIME LEFT"}, rows)
}

func (a *app) createSandbox(ctx context.Context, client *apiclient.Client, name string, seconds int) error {
	s, err := a.startSandbox(ctx, client, newSandboxRequest(name, seconds))
	if err != nil {
		return err
	}
	return a.printResult(s, func() { fmt.Fprintln(a.stdout, s.ID) })
}

func newSandboxRequest(name string, seconds int) api.SandboxCreateIn {
	module, template, _ := strings.Cut(name, "/")
	return api.SandboxCreateIn{Module: module, Template: template, Seconds: seconds}
}

// startSandbox returns a sandbox that is ready.
func (a *app) startSandbox(ctx context.Context, client *apiclient.Client, in api.SandboxCreateIn) (api.Sandbox, error) {
	s, err := api.SandboxCreate.Do(ctx, client, in)
	if err != nil {
		return s, err
	}
	if err = a.awaitSandbox(ctx, client, &s); err != nil { // nobody would learn its ID
		a.removeSandbox(ctx, client, s.ID)
	}
	if s.State == api.SandboxDeleted {
		a.printFailedBoot(ctx, client, s)
	}
	return s, err
}

// printFailedBoot prints the end of a sandbox's console, if the operator may read it.
func (a *app) printFailedBoot(ctx context.Context, client *apiclient.Client, s api.Sandbox) {
	ctx, cancel := context.WithTimeout(ctx, acceptTimeout)
	defer cancel()
	submitted, err := api.ResourceLogs.Do(ctx, client, api.ResourceLogsIn{Target: api.Target{Module: s.Module}, Sandbox: s.ID, Tail: 20})
	if err != nil {
		return
	}
	_ = a.awaitCommands(ctx, client, submitted, func(c api.Command) {
		var out command.LogsOut
		if decodeCommandResult(c, &out) == nil && len(out.Resources) > 0 {
			printOutput(a.stderr, out.Resources[0].Text)
		}
	})
}

// removeSandbox also works after an interrupt.
func (a *app) removeSandbox(ctx context.Context, client *apiclient.Client, id string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	if _, err := api.SandboxRemove.Do(ctx, client, api.SandboxRef{ID: id}); err != nil {
		a.printError("sandbox "+id+" stays until it expires: "+err.Error(), "mesh sandbox rm "+id)
	}
}

func (a *app) extendSandbox(ctx context.Context, client *apiclient.Client, id string, seconds int) error {
	s, err := api.SandboxExtend.Do(ctx, client, api.SandboxExtendIn{ID: id, Seconds: seconds})
	if err == nil {
		err = a.awaitSandbox(ctx, client, &s)
	}
	if err != nil {
		return err
	}
	return a.printResult(s, func() { fmt.Fprintf(a.stdout, "sandbox %s expires at %s\n", s.ID, s.Expires.Format(time.RFC3339)) })
}

// awaitSandbox updates s until it is ready and its node has confirmed its deadline.
func (a *app) awaitSandbox(ctx context.Context, client *apiclient.Client, s *api.Sandbox) error {
	for polls := 0; s.State == api.SandboxStarting; polls++ {
		if polls%60 == 0 {
			fmt.Fprintf(a.stderr, "waiting for sandbox %s to boot, because none was warm\n", s.ID)
		}
		backoff.Sleep(ctx, 500*time.Millisecond)
		err := a.retryWhileUnavailable(ctx, func() error {
			found, err := findSandbox(ctx, client, s.ID)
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
		return &exitError{code: exitFailed, message: "sandbox " + s.ID + " was deleted: " + s.Message}
	}
	var refusal error
	err := a.awaitCommands(ctx, client, api.CommandsOut{Commands: []api.Command{{ID: s.Command, Node: s.Node}}}, func(c api.Command) {
		if c.State != command.StateSucceeded {
			refusal = &exitError{code: exitFailed, message: c.Node + " did not accept the sandbox's deadline: " + cmp.Or(c.Message, c.State)}
		}
	})
	return cmp.Or(err, refusal)
}
