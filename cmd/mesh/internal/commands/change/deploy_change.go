package change

import (
	"context"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/deploys"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// deployChange releases a change of a module's config, domains or routes, and no new code.
func deployChange(ctx context.Context, a *cli.App, client *apiclient.Client, module string, change api.DeployChange) error {
	options := deploys.DeployOptions{
		Command: "mesh deploy " + module + " --keep-build",
		Request: api.DeployIn{Module: module, Build: api.DeployedBuild, Change: &change},
	}
	return deploys.Deploy(ctx, a, client, options)
}
