package main

import (
	"cmp"
	"context"
	"io"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/command"
)

// execBounded runs a command through the broker, which limits its duration, input and output. It works with every
// controller and host, and returns the whole result at once.
func (a *app) execBounded(ctx context.Context, client *apiclient.Client, flags execFlags, in api.TunnelExecIn) error {
	input, err := a.readStdinUnlessTerminal(ctx)
	if err != nil {
		return err
	}
	var submitted api.CommandsOut
	if seconds := a.remoteTimeout(); flags.sandbox == "" {
		submitted, err = api.ResourceExec.Do(ctx, client, api.ResourceExecIn{Target: in.Target, Command: in.Command, Input: input, Seconds: seconds})
	} else {
		submitted, err = api.SandboxExec.Do(ctx, client, api.SandboxExecIn{ID: flags.sandbox, Command: in.Command, Dir: flags.dir, Input: input, Seconds: seconds})
	}
	if err != nil {
		return err
	}
	var finished api.Command
	if err := a.awaitCommands(ctx, client, submitted, func(c api.Command) { finished = c }); err != nil {
		return err
	}
	return a.printExecResult(finished)
}

// readStdinUnlessTerminal returns the input to forward for `mesh exec`, or nil if stdin is a terminal.
func (a *app) readStdinUnlessTerminal(ctx context.Context) ([]byte, error) {
	if a.isInteractive() {
		return nil, nil
	}
	text, err := readWithTimeout(ctx, a, "standard input", func() ([]byte, error) { return io.ReadAll(io.LimitReader(a.stdin, command.MaxInput+1)) })
	if err != nil {
		return nil, err
	}
	if len(text) > command.MaxInput {
		return nil, usageError("standard input exceeds %d KiB, the limit without a stream; put the data in a file that the container can read",
			command.MaxInput>>10)
	}
	return text, nil
}

func (a *app) printExecResult(c api.Command) error {
	var out command.ExecOut
	if err := decodeCommandResult(c, &out); err != nil {
		return err
	}
	if a.output == "json" {
		if err := a.printResult(c, nil); err != nil {
			return err
		}
	} else {
		_, _ = unsanitizedWriter(a.stdout).Write(out.Stdout)
		_, _ = unsanitizedWriter(a.stderr).Write(out.Stderr)
		a.hintIfProgramNotFound(out.ExitCode, slices.Concat(out.Stdout, out.Stderr))
	}
	if err := commandError(c); err != nil {
		return err
	}
	if out.Cut {
		return &exitError{code: cmp.Or(out.ExitCode, exitFailed), message: out.Truncation()}
	}
	if len(c.Result) == 0 {
		return &exitError{code: exitFailed, message: "the command ran, but its output and exit code have expired"}
	}
	return silentExit(out.ExitCode)
}
