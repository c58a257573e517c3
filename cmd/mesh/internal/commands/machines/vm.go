package machines

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/workload"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func vmCommands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{sshCommand(a), consoleCommand(a), sandboxCommand(a)}
}

// guestFlags select a VM together with a command's argument.
type guestFlags struct{ node, sandbox string }

func (f *guestFlags) add(cmd *cobra.Command, nodeUsage string) {
	cmdline.AddSingleNodeFlag(cmd, &f.node, nodeUsage)
	cmd.Flags().StringVar(&f.sandbox, "sandbox", "", "`ID` of a sandbox, instead of a module")
}

func guestTarget(a *cli.App, name string, flags guestFlags) api.VMTarget {
	return api.VMTarget{Target: workload.ParseResourceTarget(a, name, flags.node), Sandbox: flags.sandbox}
}

func consoleCommand(a *cli.App) *cobra.Command {
	var flags guestFlags
	cmd := &cobra.Command{
		Use:   "console [MODULE[/VM]]",
		Short: "Open a virtual machine's serial console",
		Long: "Open a virtual machine's serial console, which works without the guest's network or SSH server.\n" +
			"Press Ctrl-] to leave; the VM keeps running. mesh logs prints the console's earlier output.\n\n" + cli.ExitHelp,
		Example: "  mesh console legacy",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 && flags.sandbox == "" {
				return cli.UsageError("name a module with a VM, or a sandbox with --sandbox")
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				session, err := workload.OpenStream(ctx, a, client, api.TunnelConsole, guestTarget(a, cmp.Or(args...), flags))
				if err != nil {
					return workload.StreamError(err)
				}
				defer session.Close()
				return attachConsole(cmd.Context(), a, session)
			})
		},
	}
	flags.add(cmd, "node of the VM, if the module runs on several nodes")
	return cmd
}

func attachConsole(ctx context.Context, a *cli.App, session *stream.Session) (err error) {
	var code int
	if screen := cli.UnsanitizedWriter(a.Stdout); a.IsInteractive() {
		fmt.Fprintln(a.Stderr, "connected; press Enter for a prompt, and Ctrl-] to leave")
		terminal := a.Stdin.(*os.File)
		code, err = workload.InRawTerminal(ctx, terminal, func(ctx context.Context) (int, error) {
			return session.Exec(ctx, stream.Size{}, detachReader{terminal}, screen, screen)
		})
	} else {
		code, err = session.Exec(ctx, stream.Size{}, a.Stdin, screen, a.Stderr)
	}
	switch {
	case errors.Is(err, errDetached):
		fmt.Fprintln(a.Stderr)
		return nil
	case err != nil:
		return workload.StreamError(err)
	}
	return cli.SilentExit(code)
}

var errDetached = errors.New("detached")

// detachReader fails with errDetached when it reads Ctrl-].
type detachReader struct{ io.Reader }

func (r detachReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if at := bytes.IndexByte(p[:n], 0x1d); at >= 0 {
		return at, errDetached
	}
	return n, err
}

func nodeSSHAccessCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "ssh-access NODE on|off",
		Short: "Allow or forbid mesh ssh --node on a node",
		Long: "Allow or forbid mesh ssh --node on a node. Holders of the permission mesh:nodes:ssh can then log in as\n" +
			"any user. It opens no port, and does not change the node's own SSH server.",
		Example: "  mesh node ssh-access n2 on\n  mesh push n2",
		Args: cobra.MatchAll(cobra.ExactArgs(2), func(_ *cobra.Command, args []string) error {
			if args[1] != "on" && args[1] != "off" {
				return fmt.Errorf("expected on or off, got %q", args[1])
			}
			return nil
		}),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if _, err := api.NodeSSHAccess.Do(ctx, client, api.NodeSSHAccessIn{Node: args[0], Enabled: args[1] == "on"}); err != nil {
					return err
				}
				return a.PrintDone("SSH access to %s is %s; mesh push %[1]s sends the change to the node", args[0], args[1])
			})
		},
	}
}
