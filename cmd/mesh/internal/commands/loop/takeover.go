package loop

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/operations"
	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// offerTakeovers offers to replace each snapshot whose module a newly added repository defines too.
func offerTakeovers(ctx context.Context, a *cli.App, client *apiclient.Client, url, typed string) error {
	list, _ := api.ModuleList.Do(ctx, client, api.None{}) // the repository has been added regardless
	for _, m := range list.Modules {
		if !slices.Contains(m.Rivals, url) || upload.ModuleOf(m.Repository) != m.Module {
			continue
		}
		fmt.Fprintf(a.Stderr, "%s runs from a snapshot, and this repository has a module of that name\n", m.Module)
		if a.ConfirmByName(ctx, m.Module, typed, "let it take over "+m.Module+" with its data, config and domains") != nil {
			fmt.Fprintf(a.Stderr, "%s keeps its snapshot; to switch later: mesh repo add %s --confirm %[1]s\n", m.Module, url)
			continue
		}
		op, _, err := runLaunch(ctx, a, client, api.LaunchIn{Module: m.Module, Repository: url, TakeOver: true, BuildOnly: true})
		if err := cmp.Or(err, operations.OperationError(op)); err != nil {
			return err
		}
		fmt.Fprintf(a.Stderr, "%s now comes from %s; deploy it with: mesh deploy %[1]s\n", m.Module, url)
	}
	return nil
}
