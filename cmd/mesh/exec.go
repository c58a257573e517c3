package main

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

	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/command"
)

type execFlags struct {
	node        string
	interactive bool
	tty         bool
	sandbox     string
	dir         string // in the sandbox
}

func (f *execFlags) addTerminalFlags(cmd *cobra.Command) {
	cmd.Flags().BoolVarP(&f.interactive, "interactive", "i", false, "forward standard input even if it is a terminal")
	cmd.Flags().BoolVarP(&f.tty, "tty", "t", false, "give the command a terminal; implies -i")
}

func (a *app) checkExecFlags(flags execFlags) error {
	if flags.tty && !a.isInteractive() {
		return usageError("-t requires that standard input is a terminal; omit it to pipe data")
	}
	if a.output == "json" && a.needsStream(flags) {
		return usageError("-o json prints the result at the end, and cannot be used with an interactive session")
	}
	return nil
}

func (a *app) execCommand() *cobra.Command {
	var flags execFlags
	cmd := &cobra.Command{
		Use:   "exec MODULE[/RESOURCE] -- COMMAND…",
		Short: "Run a command or a shell in a module's container",
		Long: "Run a command in a module's container and exit with its exit code. Input and output are streamed\n" +
			"without a limit. Standard input is forwarded unless it is a terminal; use -it for a shell. The\n" +
			"command is killed if the stream breaks, or after --timeout if you set that flag.\n" +
			"In a VM or sandbox, the command runs in the guest, as root.\n\n" +
			"With -o json, or an older controller or host, the limits are ten minutes, 1 MiB of input and\n" +
			"256 KiB of each output. Truncated output always causes a non-zero exit code.\n\n" + exitHelp,
		Example: "  mesh exec shop/server --node n1 -- ls /data\n  mesh exec -it shop -- sh\n" +
			"  mesh exec postgres -- pg_dump -U postgres shop > shop.sql\n  mesh exec --sandbox 4xw2k7abcdef -- uname -a",
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.ArgsLenAtDash() != 1 || len(args) < 2 {
				return fmt.Errorf("expected one module, followed by -- and the command")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := a.checkExecFlags(flags); err != nil {
				return err
			}
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				return explainSandboxEnd(cmd.Context(), client, flags.sandbox, a.exec(ctx, cmd, client, flags, args))
			})
		},
	}
	addSingleNodeFlag(cmd, &flags.node, "node to run the command on, if the module runs on several nodes")
	flags.addTerminalFlags(cmd)
	addSandboxFlag(cmd, &flags.sandbox, func(cmd *cobra.Command, args []string) error {
		if cmd.ArgsLenAtDash() != 0 || len(args) == 0 {
			return errors.New("with --sandbox, expected only -- and the command")
		}
		return nil
	})
	cmd.SetFlagErrorFunc(a.execFlagError)
	return cmd
}

// execFlagError suggests -- if the rejected flag follows a command, and so was probably meant for that command.
func (a *app) execFlagError(cmd *cobra.Command, err error) error {
	words := cmd.Flags().Args()
	if len(words) < 2 {
		return a.flagError(cmd, err)
	}
	a.setCommandName(cmd)
	hint := fmt.Sprintf("put -- before the command, as in mesh exec %s -- %s …", words[0], words[1])
	return &exitError{code: exitUsage, message: err.Error(), hints: []string{hint}}
}

// needsStream reports whether the user will type input, which the bounded exec cannot forward.
func (a *app) needsStream(flags execFlags) bool {
	return flags.tty || (flags.interactive && a.isInteractive())
}

// exec runs a command over a stream if possible. ctx ends after --timeout.
func (a *app) exec(ctx context.Context, cmd *cobra.Command, client *apiclient.Client, flags execFlags, args []string) error {
	in := api.TunnelExecIn{Target: a.parseResourceTarget(args[0], flags.node), Command: args[1:]}
	if a.output == "json" {
		return a.execBounded(ctx, client, flags, in)
	}
	if flags.tty {
		in.Terminal = cmp.Or(a.getenv("TERM"), "xterm")
	}
	sessionCtx := cmd.Context()
	if cmd.Flags().Changed("timeout") {
		sessionCtx, in.Seconds = ctx, a.remoteTimeout()
	}
	session, err := a.openExec(ctx, client, flags, in)
	if isStreamUnavailable(err) && !a.needsStream(flags) {
		if stream.ReasonOf(err) == command.ControllerUnreachable {
			a.printError(err.Error() + "; running the command with limited input and output")
		}
		return a.execBounded(ctx, client, flags, in)
	}
	if err != nil {
		return streamError(err)
	}
	defer session.Close()
	return a.execStreamed(sessionCtx, session, flags)
}

func (a *app) openExec(ctx context.Context, client *apiclient.Client, flags execFlags, in api.TunnelExecIn) (*stream.Session, error) {
	if flags.sandbox == "" {
		return openStream(ctx, a, client, api.TunnelExec, in)
	}
	return openStream(ctx, a, client, api.TunnelSandbox, api.TunnelSandboxIn{
		ID: flags.sandbox, Within: in.Within, Command: in.Command, Dir: flags.dir, Terminal: in.Terminal, Seconds: in.Seconds,
	})
}

func (a *app) execStreamed(ctx context.Context, session *stream.Session, flags execFlags) error {
	start := &headBuffer{}
	stdout, stderr := io.MultiWriter(start, unsanitizedWriter(a.stdout)), io.MultiWriter(start, unsanitizedWriter(a.stderr))
	var code int
	var err error
	switch {
	case flags.tty:
		code, err = execInTerminal(ctx, session, a.stdin.(*os.File), stdout)
	case a.isInteractive() && !flags.interactive:
		code, err = session.Exec(ctx, stream.Size{}, nil, stdout, stderr)
	default:
		code, err = session.Exec(ctx, stream.Size{}, a.stdin, stdout, stderr)
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return &exitError{code: exitTimeout, message: fmt.Sprintf("timed out after %s; the node kills the command", a.timeout)}
	}
	if err != nil {
		return streamError(err)
	}
	a.hintIfProgramNotFound(code, *start)
	return silentExit(code)
}

// remoteTimeout returns the command's timeout in seconds. It is one second less than the CLI's, so that the CLI still
// receives the result.
func (a *app) remoteTimeout() int { return max(1, int(min(a.timeout/time.Second, math.MaxInt32))-1) }

// hintIfProgramNotFound explains a program that does not exist in the container. It searches the command's output,
// because that is where the container engine reports this error.
func (a *app) hintIfProgramNotFound(exitCode int, output []byte) {
	if (exitCode == 126 || exitCode == 127) && bytes.Contains(output, []byte("OCI runtime")) {
		fmt.Fprintln(a.stderr, "hint: check that the image has this program; if it is a Go or Rust bundle's default image, it has no shell or tools")
	}
}

// headBuffer is a writer that retains the first kilobyte.
type headBuffer []byte

func (b *headBuffer) Write(p []byte) (int, error) {
	*b = append(*b, p[:min(len(p), 1<<10-len(*b))]...)
	return len(p), nil
}
