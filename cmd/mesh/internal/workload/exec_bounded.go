package workload

import (
	"cmp"
	"context"
	"io"
	"slices"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/command"
)

// execBounded runs a command through the broker, which limits its duration, input and output. It works with every
// controller and host, and returns the whole result at once.
func execBounded(ctx context.Context, a *cli.App, client *apiclient.Client, flags ExecFlags, in api.TunnelExecIn) error {
	input, err := readStdinUnlessTerminal(ctx, a)
	if err != nil {
		return err
	}
	var submitted api.CommandsOut
	if seconds := remoteTimeout(a); flags.Sandbox == "" {
		submitted, err = api.ResourceExec.Do(ctx, client, api.ResourceExecIn{Target: in.Target, Command: in.Command, Input: input, Seconds: seconds})
	} else {
		submitted, err = api.SandboxExec.Do(ctx, client, api.SandboxExecIn{ID: flags.Sandbox, Command: in.Command, Dir: flags.Dir, Input: input, Seconds: seconds})
	}
	if err != nil {
		return err
	}
	var finished api.Command
	if err := AwaitCommands(ctx, a, client, submitted, func(c api.Command) { finished = c }); err != nil {
		return err
	}
	return printExecResult(a, finished)
}

// readStdinUnlessTerminal returns the input to forward for `mesh exec`, or nil if stdin is a terminal.
func readStdinUnlessTerminal(ctx context.Context, a *cli.App) ([]byte, error) {
	if a.IsInteractive() {
		return nil, nil
	}
	text, err := cli.ReadWithTimeout(ctx, a, "standard input", func() ([]byte, error) { return io.ReadAll(io.LimitReader(a.Stdin, command.MaxInput+1)) })
	if err != nil {
		return nil, err
	}
	if len(text) > command.MaxInput {
		return nil, cli.UsageError("standard input exceeds %d KiB, the limit without a stream; put the data in a file that the container can read",
			command.MaxInput>>10)
	}
	return text, nil
}

func printExecResult(a *cli.App, c api.Command) error {
	var out command.ExecOut
	if err := DecodeCommandResult(c, &out); err != nil {
		return err
	}
	if a.Output == "json" {
		if err := a.PrintResult(c, nil); err != nil {
			return err
		}
	} else {
		_, _ = cli.UnsanitizedWriter(a.Stdout).Write(out.Stdout)
		_, _ = cli.UnsanitizedWriter(a.Stderr).Write(out.Stderr)
		hintIfProgramNotFound(a, out.ExitCode, slices.Concat(out.Stdout, out.Stderr))
	}
	if err := CommandError(c); err != nil {
		return err
	}
	if out.Cut {
		return &cli.ExitError{Code: cmp.Or(out.ExitCode, cli.ExitFailed), Message: out.Truncation()}
	}
	if len(c.Result) == 0 {
		return &cli.ExitError{Code: cli.ExitFailed, Message: "the command ran, but its output and exit code have expired"}
	}
	return cli.SilentExit(out.ExitCode)
}
