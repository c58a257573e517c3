package change

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

const exposurePollInterval = 250 * time.Millisecond

func routeExposeCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "expose dashboard|hooks|api|metrics HOST",
		Short: "Serve the dashboard, incoming webhooks, the API or the metrics through the ingress",
		Long: "Serve the dashboard, incoming webhooks, the API or the metrics through the ingress, and wait for the\n" +
			"certificate. Point the host name at an ingress first. These services can share a host name with each\n" +
			"other, but not with a module, and each stays closed until it is exposed. Exposing the dashboard also\n" +
			"sets 'mesh dashboard url', and moving or unexposing it signs everyone out. Only an administrator can\n" +
			"run this command.",
		Example: "  mesh route expose dashboard mesh.example.com\n  mesh route expose hooks mesh.example.com",
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				exposure, err := api.RouteExpose.Do(ctx, client, api.RouteExposeIn{Service: args[0], Host: args[1]})
				if err == nil {
					exposure, err = awaitExposure(ctx, a, client, exposure)
				}
				if err != nil {
					return err
				}
				return a.PrintResult(exposure, func() {
					fmt.Fprintln(a.Stdout, exposure.URL)
					for _, warning := range exposure.Warnings {
						fmt.Fprintln(a.Stderr, "warning:", warning)
					}
				})
			})
		},
	}
}

func awaitExposure(ctx context.Context, a *cli.App, client *apiclient.Client, exposure api.Exposure) (api.Exposure, error) {
	for printed := ""; exposure.Waiting != ""; {
		if exposure.Waiting != printed {
			printed = exposure.Waiting
			fmt.Fprintln(a.Stderr, printed)
		}
		if !backoff.Sleep(ctx, exposurePollInterval) {
			return exposure, ctx.Err()
		}
		latest, err := api.RouteExposure.Do(ctx, client, api.ServiceRef{Service: exposure.Service})
		if err != nil {
			return exposure, err
		}
		exposure.Waiting, exposure.Warnings = latest.Waiting, latest.Warnings
	}
	return exposure, nil
}

func routeUnexposeCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "unexpose dashboard|hooks|api|metrics",
		Short:   "Stop serving a service of the control plane through the ingress",
		Example: "  mesh route unexpose api",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return cli.CallAndPrint(a, cmd, api.RouteUnexpose, api.ServiceRef{Service: args[0]}, func(api.None) {
				fmt.Fprintf(a.Stdout, "the ingress no longer serves %s\n", args[0])
			})
		},
	}
}
