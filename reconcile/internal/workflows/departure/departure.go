// Package departure is the extension that lists what an operator leaves behind, and ends the part that nobody else depends on.
//
// A team shares most of what a member creates, such as a pipeline's token or the webhook for alerts. Removing those with the person
// would cause an outage, so they are only listed, each with the command that replaces it. The list is computed from the stored
// creators and the audit log, and therefore outlasts the operator.
package departure

import (
	"context"
	"fmt"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/iam"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// Extension returns the extension to register with the controller.
func Extension() extension.Extension {
	return extension.Extension{
		Name:     "departure",
		Requires: []string{"iam", "builds", "secrets", "events", "backup", "signin"},
		API: func(*extension.Context) []extension.Method {
			return []extension.Method{extension.Handle(api.OperatorLeftovers, extension.Options{}, listLeftovers)}
		},
	}
}

// Revoker implements [iam.Revoker].
type Revoker struct{}

// TokenReplaced revokes the node invitations, which a thief of the old token may have created.
func (Revoker) TokenReplaced(ctx context.Context, c *extension.MethodContext, operator string) error {
	return inventory.RevokeInvitations(ctx, c.Tx, operator)
}

// OperatorRemoved also keeps mesh build --behind from building the operator's undeployed snapshots.
func (r Revoker) OperatorRemoved(ctx context.Context, c *extension.MethodContext, operator string) error {
	snapshots, err := builds.UndeployedSnapshots(ctx, c, operator)
	if err != nil {
		return err
	}
	for _, snapshot := range snapshots {
		if _, err := builds.SuspendModule(ctx, c.Tx, c.Caller.Name, api.ModuleSuspendIn{Module: snapshot.Module, Suspended: true}); err != nil {
			return err
		}
	}
	return r.TokenReplaced(ctx, c, operator)
}

func listLeftovers(ctx context.Context, c *extension.MethodContext, in api.OperatorRef) (api.LeftoversOut, error) {
	out := api.LeftoversOut{Leftovers: []api.Leftover{}}
	if err := iam.RequireAdministrator(ctx, c); err != nil { // the list spans the data of many permissions
		return out, err
	}
	if in.Name == "" {
		return out, &api.Error{Code: api.CodeInvalidInput, Message: "the operator's name is missing", Remedy: "mesh operator ls"}
	}
	if err := c.Tx.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.operators WHERE name = $1)`, in.Name).Scan(&out.Exists); err != nil {
		return out, fmt.Errorf("look up operator %s: %w", in.Name, err)
	}
	catalogue, err := builds.Catalogue(ctx, c.Tx)
	if err != nil {
		return out, err
	}
	for _, s := range searches {
		if s.inCatalogue && catalogue.State == api.CatalogueAbsent {
			continue
		}
		found, err := s.find(finder{c, in.Name}, ctx)
		if err != nil {
			return out, fmt.Errorf("list the leftovers of kind %s: %w", s.kind, err)
		}
		for _, m := range found {
			message, fix := s.describe(m)
			out.Leftovers = append(out.Leftovers, api.Leftover{Kind: s.kind, Name: m.Name, Message: message, Fix: fix})
		}
	}
	snapshots, err := builds.UndeployedSnapshots(ctx, c, in.Name)
	if err != nil {
		return out, err
	}
	for _, s := range snapshots {
		out.Leftovers = append(out.Leftovers, api.Leftover{
			Kind: "snapshot", Name: s.Module,
			Message: "uploaded it on " + s.Stored.UTC().Format(time.DateOnly) + ", and it is not deployed; the removal suspends the module's builds",
			Fix:     "mesh module resume " + s.Module + ", then mesh deploy --replace in your own copy",
		})
	}
	return out, nil
}
