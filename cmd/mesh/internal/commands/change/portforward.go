package change

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/workload"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func portForwardCommand(a *cli.App) *cobra.Command {
	var node, address, sandbox string
	cmd := &cobra.Command{
		Use:   "port-forward MODULE[/RESOURCE] [LOCAL:]REMOTE…",
		Short: "Forward local TCP ports to a module's container or service",
		Long: "Forward local TCP ports to a module's container or service, until you interrupt the command or the\n" +
			"stream breaks. LOCAL defaults to REMOTE; 0 chooses a free port. The remote port need not be\n" +
			"published. --timeout ends the forwarding only if you set that flag.\n\n" + cli.ExitHelp,
		Example: "  mesh port-forward postgres 15432:5432\n  mesh port-forward shop/server --node n1 3000 0:6060\n" +
			"  mesh port-forward --sandbox 4xw2k7abcdef 8080:80",
		Args: cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			ports, err := workload.ListenOnPorts(address, args[1:])
			defer workload.CloseListeners(ports)
			if err != nil {
				return err
			}
			in := api.TunnelForwardIn{Target: workload.ParseResourceTarget(a, args[0], node)}
			for _, port := range ports {
				in.Ports = append(in.Ports, int(port.Remote))
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				session, err := openForward(ctx, a, client, sandbox, in)
				if err != nil {
					return workload.StreamError(err)
				}
				defer session.Close()
				if !cmd.Flags().Changed("timeout") {
					ctx = cmd.Context()
				}
				return workload.ExplainSandboxEnd(ctx, client, sandbox, forwardPorts(ctx, a, session, cmp.Or(args[0], "sandbox "+sandbox), ports))
			})
		},
	}
	cmdline.AddSingleNodeFlag(cmd, &node, "node to connect to, if the module runs on several nodes")
	cmd.Flags().StringVar(&address, "address", "127.0.0.1", "local IP address to listen on; anyone who can reach it can use the remote ports")
	workload.AddSandboxFlag(cmd, &sandbox, cobra.MinimumNArgs(1))
	return cmd
}

func openForward(ctx context.Context, a *cli.App, client *apiclient.Client, sandbox string, in api.TunnelForwardIn) (*stream.Session, error) {
	if sandbox == "" {
		return workload.OpenStream(ctx, a, client, api.TunnelForward, in)
	}
	return workload.OpenStream(ctx, a, client, api.TunnelSandbox, api.TunnelSandboxIn{ID: sandbox, Within: in.Within, Ports: in.Ports})
}

// forwardPorts prints the ports, and serves them.
func forwardPorts(ctx context.Context, a *cli.App, session *stream.Session, target string, ports []workload.ForwardedPort) error {
	err := a.PrintResult(map[string]any{"ports": ports}, func() {
		for _, port := range ports {
			fmt.Fprintf(a.Stdout, "forwarding %s to port %d of %s\n", port.Local, port.Remote, target)
		}
	})
	if err != nil {
		return err
	}
	return workload.ServePorts(ctx, a, session, ports, a.PrintError)
}
