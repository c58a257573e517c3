package removal

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/reconcile/secrets"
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
	var digests []string
	err = tx.QueryRow(ctx, `
SELECT ARRAY(SELECT DISTINCT d.digest FROM mesh.nodes n, LATERAL (
  SELECT body->'modules'->>$1::text AS digest FROM mesh.declarations WHERE node = n.name ORDER BY epoch DESC, generation DESC LIMIT 1) d
WHERE d.digest IS NOT NULL)`, in.Module).Scan(&digests)
	if err != nil {
		return fmt.Errorf("list the deployed versions of %s: %w", in.Module, err)
	}
	deployed, err := inventory.Documents(ctx, tx, digests)
	for _, document := range deployed {
		if _, declared := document.OwnSecrets[in.Name]; declared {
			return inUse
		}
	}
	return err
}
