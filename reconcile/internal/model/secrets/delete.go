package secrets

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
)

// Delete deletes every stored value of one own secret. The caller must have checked that no replica uses it.
func Delete(ctx context.Context, tx pgx.Tx, in api.SecretRemoveIn) error {
	owner := in.Module
	if in.Previews {
		owner = previewsKey(in.Module, in.Name).module
	}
	found, err := deleteSecret(ctx, tx, owner, in.Name)
	if err == nil && !found {
		return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("no own secret %.70q is stored for %.80s", in.Name, owner), Remedy: "mesh secret ls"}
	}
	return err
}

func deleteSecret(ctx context.Context, tx pgx.Tx, owner, name string) (found bool, err error) {
	return store.Value[bool](ctx, tx, "delete secret "+name+" of "+owner, `
WITH own AS (DELETE FROM mesh.secrets WHERE (module, name) = ($1, $2) RETURNING 1),
shared AS (DELETE FROM mesh.shared_secrets WHERE (module, name) = ($1, $2) RETURNING 1)
SELECT EXISTS (SELECT FROM own) OR EXISTS (SELECT FROM shared)`, owner, name)
}
