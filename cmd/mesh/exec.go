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
		Use: "exec MODULE[/RESOURCE] -- COMMAND…", Short: "Run one command in a container",
		Long: "Run one command in a container, with standard input when that is no terminal. The exit code is the\ncommand's own; it is ended after --timeout, and after ten minutes at the latest.\nOutput over 256 KiB per stream is truncated, and the exit code is then never 0.\n\n" + exitHelp,
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.ArgsLenAtDash() != 1 || len(args) < 2 {
				return fmt.Errorf("name one module, and after -- the command")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.ask(cmd, func(ctx context.Context, client *apiclient.Client) error {
				// It is given a moment less than it is waited for, so that its end is heard.
				in := api.ResourceExecIn{Target: a.target(args[0], node), Command: args[1:], Seconds: max(1, int(a.timeout/time.Second)-1)}
				var err error
				if in.Input, err = a.input(ctx); err != nil {
					return err
				}
				asked, err := api.ResourceExec.Do(ctx, client, in)
				if err != nil {
					return err
				}
				var ended api.Command
				if err := a.awaitCommands(ctx, client, asked, func(c api.Command) { ended = c }); err != nil {
					return err
				}
				return a.printExec(ended)
			})
		},
	}
	oneNodeFlag(cmd, &node, "on this node, where several run it")
	return cmd
}

// input is standard input; nil when that is a terminal.
func (a *app) input(ctx context.Context) ([]byte, error) {
	if file, ok := a.stdin.(*os.File); ok && term.IsTerminal(int(file.Fd())) {
		return nil, nil
	}
	text, err := await(ctx, a, "standard input", func() ([]byte, error) { return io.ReadAll(io.LimitReader(a.stdin, command.MaxInput+1)) })
	if err != nil {
		return nil, err
	}
	if len(text) > command.MaxInput {
		return nil, usage("standard input is more than %d KiB; put it where the container reads it", command.MaxInput>>10)
	}
	return text, nil
}

// notFound says whether an engine found no such program in the container. It says so where the
// command would have written.
func notFound(out command.ExecOut) bool {
	return (out.ExitCode == 126 || out.ExitCode == 127) && bytes.Contains(slices.Concat(out.Stdout, out.Stderr), []byte("OCI runtime"))
}

func (a *app) printExec(c api.Command) error {
	var out command.ExecOut
	if err := readResult(c, &out); err != nil {
		return err
	}
	if a.output == "json" {
		if err := a.show(c, nil); err != nil {
			return err
		}
	} else {
		_, _ = raw(a.stdout).Write(out.Stdout)
		_, _ = raw(a.stderr).Write(out.Stderr)
		if notFound(out) {
			fmt.Fprintln(a.stderr, "hint: the image of a bundle holds its program and nothing else, no shell either")
		}
	}
	if err := commandError(c); err != nil {
		return err
	}
	if out.Cut {
		return &outcome{code: cmp.Or(out.ExitCode, exitFailed), message: out.Truncation()}
	}
	if len(c.Result) == 0 {
		return &outcome{code: exitFailed, message: "the command ran, but its output and exit code have expired"}
	}
	return said(out.ExitCode)
}
