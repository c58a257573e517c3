package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// StatedCommands can change a value that a mesh.json states.
var StatedCommands = []string{
	"assign", "unassign", "place", "scale", "stop", "start", "deploy", "rollback", "promote", "move", "rm",
	"config set", "config unset", "config import", "secret give", "secret rm", "domain add", "domain rm", "domain default",
	"route protect", "route unprotect", "route share", "route unshare", "cert acme", "volume discard", "backup schedule",
	"module suspend", "module resume", "module revoke", "node label", "node drain", "node ssh-access",
	"repo add", "repo rm", "repo auto", "repo suspend", "repo resume", "env allow", "env deny", "env rm",
	"pool put", "pool archive", "quota set", "registry trust", "registry untrust", "registry mirror", "webhook rm",
	"role put", "role rm", "operator grant", "operator revoke", "operator rm", "oidc revoke",
}

// warnOfReversals runs a command, and warns of each difference from the watched mesh.json that it has caused. The warning is
// advice, so it never fails the command.
func (a *App) warnOfReversals(ctx context.Context, client *apiclient.Client, command func() error) error {
	before, err := readDifferences(ctx, client)
	if errors.Is(err, apiclient.ErrUnreachable) { // the command would wait as long again
		return err
	}
	if err != nil { // no file is watched, or the caller may not read it
		return command()
	}
	result := command()
	after, _ := api.StateDifferences.Do(ctx, client, api.None{})
	for _, change := range after.Changes {
		// The command may have polled a new commit, whose changes are not its own.
		caused := !slices.Contains(before.Changes, change) && (change.Reverts || after.Commit == before.Commit)
		if caused && change.Action != api.StateRemove {
			fmt.Fprintf(a.Stderr, "warning: the next mesh apply reverts this change of %s %s; to keep it, commit it to the watched mesh.json\n",
				change.Kind, change.Name)
		}
	}
	return result
}

// readDifferences asks for the caller's permissions first, because the audit log would record a refusal as the operator's own attempt.
func readDifferences(ctx context.Context, client *apiclient.Client) (api.StateOut, error) {
	access, err := api.SystemAccess.Do(ctx, client, api.AccessIn{})
	if err != nil {
		return api.StateOut{}, err
	}
	if action := api.StateDifferences.Action; !access.Allows(action) && !slices.Contains(access.Limited, action) {
		return api.StateOut{}, errors.New(access.Name + " lacks permission " + action)
	}
	return api.StateDifferences.Do(ctx, client, api.None{})
}
