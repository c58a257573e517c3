// Package workload reaches running containers and sandboxes: it runs commands in them, copies files, forwards
// ports, and waits for the results of host commands.
package workload

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/command"
)

// ExecFlags selects where a command runs, and whether it has input and a terminal.
type ExecFlags struct {
	Node        string
	interactive bool
	tty         bool
	Sandbox     string
	Dir         string // in the sandbox
}

// AddTerminalFlags adds -i and -t to a command.
func (f *ExecFlags) AddTerminalFlags(cmd *cobra.Command) {
	cmd.Flags().BoolVarP(&f.interactive, "interactive", "i", false, "forward standard input even if it is a terminal")
	cmd.Flags().BoolVarP(&f.tty, "tty", "t", false, "give the command a terminal; implies -i")
}

// CheckExecFlags refuses flags that do not suit the input or the output format.
func CheckExecFlags(a *cli.App, flags ExecFlags) error {
	if flags.tty && !a.IsInteractive() {
		return cli.UsageError("-t requires that standard input is a terminal; omit it to pipe data")
	}
	if a.Output == "json" && needsStream(a, flags) {
		return cli.UsageError("-o json prints the result at the end, and cannot be used with an interactive session")
	}
	return nil
}

// needsStream reports whether the user will type input, which the bounded exec cannot forward.
func needsStream(a *cli.App, flags ExecFlags) bool {
	return flags.tty || (flags.interactive && a.IsInteractive())
}

// Exec runs a command over a stream if possible. ctx ends after --timeout.
func Exec(ctx context.Context, a *cli.App, cmd *cobra.Command, client *apiclient.Client, flags ExecFlags, args []string) error {
	in := api.TunnelExecIn{Target: ParseResourceTarget(a, args[0], flags.Node), Command: args[1:]}
	if a.Output == "json" {
		return execBounded(ctx, a, client, flags, in)
	}
	if flags.tty {
		in.Terminal = cmp.Or(a.Getenv("TERM"), "xterm")
	}
	sessionCtx := cmd.Context()
	if cmd.Flags().Changed("timeout") {
		sessionCtx, in.Seconds = ctx, remoteTimeout(a)
	}
	session, err := openExec(ctx, a, client, flags, in)
	if isStreamUnavailable(err) && !needsStream(a, flags) {
		if stream.ReasonOf(err) == command.ControllerUnreachable {
			a.PrintError(err.Error() + "; running the command with limited input and output")
		}
		return execBounded(ctx, a, client, flags, in)
	}
	if err != nil {
		return StreamError(err)
	}
	defer session.Close()
	return execStreamed(sessionCtx, a, session, flags)
}

func openExec(ctx context.Context, a *cli.App, client *apiclient.Client, flags ExecFlags, in api.TunnelExecIn) (*stream.Session, error) {
	if flags.Sandbox == "" {
		return OpenStream(ctx, a, client, api.TunnelExec, in)
	}
	return OpenStream(ctx, a, client, api.TunnelSandbox, api.TunnelSandboxIn{
		ID: flags.Sandbox, Within: in.Within, Command: in.Command, Dir: flags.Dir, Terminal: in.Terminal, Seconds: in.Seconds,
	})
}

func execStreamed(ctx context.Context, a *cli.App, session *stream.Session, flags ExecFlags) error {
	start := &HeadBuffer{}
	stdout, stderr := io.MultiWriter(start, cli.UnsanitizedWriter(a.Stdout)), io.MultiWriter(start, cli.UnsanitizedWriter(a.Stderr))
	var code int
	var err error
	switch {
	case flags.tty:
		code, err = execInTerminal(ctx, session, a.Stdin.(*os.File), stdout)
	case a.IsInteractive() && !flags.interactive:
		code, err = session.Exec(ctx, stream.Size{}, nil, stdout, stderr)
	default:
		code, err = session.Exec(ctx, stream.Size{}, a.Stdin, stdout, stderr)
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return &cli.ExitError{Code: cli.ExitTimeout, Message: fmt.Sprintf("timed out after %s; the node kills the command", a.Timeout)}
	}
	if err != nil {
		return StreamError(err)
	}
	hintIfProgramNotFound(a, code, *start)
	return cli.SilentExit(code)
}

// remoteTimeout returns the command's timeout in seconds. It is one second less than the CLI's, so that the CLI still
// receives the result.
func remoteTimeout(a *cli.App) int { return max(1, int(min(a.Timeout/time.Second, math.MaxInt32))-1) }

// hintIfProgramNotFound explains a program that does not exist in the container. It searches the command's output,
// because that is where the container engine reports this error.
func hintIfProgramNotFound(a *cli.App, exitCode int, output []byte) {
	if (exitCode == 126 || exitCode == 127) && bytes.Contains(output, []byte("OCI runtime")) {
		fmt.Fprintln(a.Stderr, "hint: check that the image has this program; if it is a Go or Rust bundle's default image, it has no shell or tools")
	}
}

// HeadBuffer is a writer that retains the first kilobyte.
type HeadBuffer []byte

func (b *HeadBuffer) Write(p []byte) (int, error) {
	*b = append(*b, p[:min(len(p), 1<<10-len(*b))]...)
	return len(p), nil
}
