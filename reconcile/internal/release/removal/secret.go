package removal

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
)

func removeSecretMethod() extension.Method {
	options := extension.Options{Resources: extension.On("module", func(in api.SecretRemoveIn) string { return in.Module })}
	return extension.Handle(api.SecretRemove, options, func(ctx context.Context, c *extension.MethodContext, in api.SecretRemoveIn) (api.None, error) {
		if err := inventory.LockAssignments(ctx, c.Tx); err != nil {
			return api.None{}, err
		}
		if err := checkSecretRemovable(ctx, c.Tx, in); err != nil {
			return api.None{}, err
		}
		return api.None{}, secrets.Delete(ctx, c.Tx, in)
	})
}

// checkSecretRemovable refuses while an assigned or deployed version declares the secret. An added replica would otherwise
// get another value than the running ones, or none.
func checkSecretRemovable(ctx context.Context, tx pgx.Tx, in api.SecretRemoveIn) error {
	if ownmodules.Has(in.Module) || in.Module == compose.FoundationModule {
		return &api.Error{Code: api.CodeConflict, Message: in.Module + " is part of Mesh, and keeps its secrets", Remedy: "mesh secret rotate replaces one"}
	}
	if in.Previews { // each preview has its own copy
		return nil
	}
	inUse := &api.Error{
		Code: api.CodeConflict, Message: fmt.Sprintf("an assigned or deployed version of %s declares the secret %q", in.Module, in.Name),
		Remedy: "remove it from own-secrets in module.json, then run mesh deploy " + in.Module,
	}
	mesh, err := inventory.Mesh(ctx, tx)
	if err != nil {
		return err
	}
	for _, a := range mesh.Assignments {
		manifest, _ := mesh.Manifest(a)
		if _, declared := manifest.Document.OwnSecrets[in.Name]; declared && a.Module == in.Module {
			return inUse
		}
	}
	digests, err := deployedDigests(ctx, tx, in.Module)
	if err != nil {
		return err
	}
	deployed, err := inventory.Documents(ctx, tx, slices.Collect(maps.Values(digests)))
	if err != nil {
		return err
	}
	for _, document := range deployed {
		if _, declared := document.OwnSecrets[in.Name]; declared {
			return inUse
		}
	}
	return nil
}
