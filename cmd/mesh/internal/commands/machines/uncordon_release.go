package machines

import (
	"context"
	"errors"
	"fmt"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/releases"
	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// startReplicas asks for a release of each module's new replica on the node.
func startReplicas(ctx context.Context, a *cli.App, client *apiclient.Client, node string, modules []string) error {
	var failures []error
	for _, module := range modules {
		in := api.ReleaseIn{Module: module, Kind: api.ReleaseScale, Nodes: []string{node}, Reason: "uncordon " + node}
		err := releases.Release(ctx, a.WithProgressOutput(), client, in, "start "+in.Module+" on "+node+"?", false)
		if isReleaseRefusal(err) {
			fmt.Fprintf(a.Stderr, "%s was not started on %s (%v); %s starts it\n", in.Module, node, err, hint.Apply(in.Module))
			continue
		}
		failures = append(failures, err)
	}
	return errors.Join(failures...)
}

// isReleaseRefusal reports whether a release was declined or not allowed to start, as opposed to having failed.
func isReleaseRefusal(err error) bool {
	if exit, ok := errors.AsType[*cli.ExitError](err); ok {
		return exit.Declined || exit.Code == cli.ExitBlocked
	}
	return api.HasCode(err, api.CodeBlocked) || api.HasCode(err, api.CodeForbidden)
}
