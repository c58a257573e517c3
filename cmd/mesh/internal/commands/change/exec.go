package change

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/workload"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func execCommand(a *cli.App) *cobra.Command {
	var flags workload.ExecFlags
	cmd := &cobra.Command{
		Use:   "exec MODULE[/RESOURCE] -- COMMAND…",
		Short: "Run a command or a shell in a module's container",
		Long: "Run a command in a module's container and exit with its exit code. Input and output are streamed\n" +
			"without a limit. Standard input is forwarded unless it is a terminal; use -it for a shell. The\n" +
			"command is killed if the stream breaks, or after --timeout if you set that flag.\n" +
			"In a VM or sandbox, the command runs in the guest, as root.\n\n" +
			"With -o json, or if the node cannot open a stream, the limits are ten minutes, 1 MiB of input and\n" +
			"256 KiB of each output. Truncated output always causes a non-zero exit code.\n\n" + cli.ExitHelp,
		Example: "  mesh exec shop/server --node n1 -- ls /data\n  mesh exec -it shop -- sh\n" +
			"  mesh exec postgres -- pg_dump -U postgres shop > shop.sql\n  mesh exec --sandbox 4xw2k7abcdef -- uname -a",
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.ArgsLenAtDash() != 1 || len(args) < 2 {
				return fmt.Errorf("expected one module, followed by -- and the command")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := workload.CheckExecFlags(a, flags); err != nil {
				return err
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				return workload.ExplainSandboxEnd(cmd.Context(), client, flags.Sandbox, workload.Exec(ctx, a, cmd, client, flags, args))
			})
		},
	}
	cmdline.AddSingleNodeFlag(cmd, &flags.Node, "node to run the command on, if the module runs on several nodes")
	flags.AddTerminalFlags(cmd)
	workload.AddSandboxFlag(cmd, &flags.Sandbox, func(cmd *cobra.Command, args []string) error {
		if cmd.ArgsLenAtDash() != 0 || len(args) == 0 {
			return errors.New("with --sandbox, expected only -- and the command")
		}
		return nil
	})
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error { return execFlagError(a, cmd, err) })
	return cmd
}

// execFlagError suggests -- if the rejected flag follows a command, and so was probably meant for that command.
func execFlagError(a *cli.App, cmd *cobra.Command, err error) error {
	words := cmd.Flags().Args()
	if len(words) < 2 {
		return cmdline.FlagError(a, cmd, err)
	}
	a.SetCommandName(cmd)
	hint := fmt.Sprintf("put -- before the command, as in mesh exec %s -- %s …", words[0], words[1])
	return &cli.ExitError{Code: cli.ExitUsage, Message: err.Error(), Hints: []string{hint}}
}
