package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/command"
)

func (a *app) execCommand() *cobra.Command {
	var node string
	cmd := &cobra.Command{
		Use:   "exec MODULE[/RESOURCE] -- COMMAND…",
		Short: "Run a command in a module's container",
		Long: "Run a command in a module's container and exit with its exit code. Standard input is forwarded\n" +
			"unless it is a terminal. The command is stopped after --timeout, or ten minutes at most. Output\n" +
			"over 256 KiB per stream is truncated; truncation always causes a non-zero exit code.\n\n" + exitHelp,
		Example: "  mesh exec shop/server --node n1 -- ls /data",
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.ArgsLenAtDash() != 1 || len(args) < 2 {
				return fmt.Errorf("expected one module, followed by -- and the command")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				// Make the remote command time out one second before the CLI does, so that the CLI still
				// receives the result.
				in := api.ResourceExecIn{Target: a.parseResourceTarget(args[0], node), Command: args[1:], Seconds: max(1, int(a.timeout/time.Second)-1)}
				var err error
				if in.Input, err = a.readStdinUnlessTerminal(ctx); err != nil {
					return err
				}
				submitted, err := api.ResourceExec.Do(ctx, client, in)
				if err != nil {
					return err
				}
				var finished api.Command
				if err := a.awaitCommands(ctx, client, submitted, func(c api.Command) { finished = c }); err != nil {
					return err
				}
				return a.printExecResult(finished)
			})
		},
	}
	addSingleNodeFlag(cmd, &node, "node to run the command on, if the module runs on several nodes")
	return cmd
}

// readStdinUnlessTerminal returns the input to forward for `mesh exec`, or nil if stdin is a terminal.
func (a *app) readStdinUnlessTerminal(ctx context.Context) ([]byte, error) {
	if file, ok := a.stdin.(*os.File); ok && term.IsTerminal(int(file.Fd())) {
		return nil, nil
	}
	text, err := readWithTimeout(ctx, a, "standard input", func() ([]byte, error) { return io.ReadAll(io.LimitReader(a.stdin, command.MaxInput+1)) })
	if err != nil {
		return nil, err
	}
	if len(text) > command.MaxInput {
		return nil, usageError("standard input exceeds %d KiB; put the data in a file that the container can read", command.MaxInput>>10)
	}
	return text, nil
}

// isProgramNotFound reports whether `mesh exec` failed because the program does not exist in the container.
// It searches the command's output, because that is where the container engine reports this error.
func isProgramNotFound(out command.ExecOut) bool {
	return (out.ExitCode == 126 || out.ExitCode == 127) && bytes.Contains(slices.Concat(out.Stdout, out.Stderr), []byte("OCI runtime"))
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
		if isProgramNotFound(out) {
			fmt.Fprintln(a.stderr, "hint: a bundle's image contains only its program and has no shell")
		}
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
