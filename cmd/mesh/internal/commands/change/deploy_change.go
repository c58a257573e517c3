package change

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/deploys"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// deployChange releases a change of a module's config, domains or routes, and no new code. store makes the same change without
// a deploy, for a controller that cannot carry it.
func deployChange(ctx context.Context, a *cli.App, client *apiclient.Client, module string, change api.DeployChange, store func() error) error {
	options := deploys.DeployOptions{
		Command: "mesh deploy " + module + " --keep-build",
		Request: api.DeployIn{Module: module, Build: api.DeployedBuild, Change: &change},
	}
	if err := deploys.Deploy(ctx, a, client, options); !cli.IsUnknownField(err, "change") {
		return err
	}
	if err := store(); err != nil {
		return err
	}
	fmt.Fprintln(a.Stderr, "warning: this older controller has stored the change already; it stays pending if the deploy is declined or fails")
	options.Request.Change = nil
	return deploys.Deploy(ctx, a, client, options)
}
