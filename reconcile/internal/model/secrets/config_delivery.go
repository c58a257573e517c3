package secrets

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// ensureConfig returns the variables that an assignment gets, sorted by name. A preview's own override the shared ones.
func (n *nodeSecrets) ensureConfig(ctx context.Context, mesh compose.Mesh, a compose.Assignment) ([]compose.Variable, error) {
	revision := mesh.ConfigOf(a)
	if revision == (api.ConfigRevision{}) {
		return nil, nil
	}
	previews := compose.ConfigOwner(api.ConfigRef{Module: mesh.PreviewOf(a.Module), Previews: true})
	config, sharedErr := readConfig(ctx, n.tx, previews, revision.Previews)
	own, err := readConfig(ctx, n.tx, a.Module, revision.Own)
	if err := errors.Join(sharedErr, err); err != nil {
		return nil, err
	}
	maps.Copy(config, own)
	copies, err := store.Value[map[string]schema.Sealed](ctx, n.tx, "read the sealed config of "+a.Module,
		`SELECT jsonb_object_agg(value_id, sealed) FROM mesh.config_copies WHERE (node, module) = ($1, $2)`,
		n.recipient.node, a.Module)
	if err != nil {
		return nil, err
	}
	variables := make([]compose.Variable, len(config))
	for i, name := range slices.Sorted(maps.Keys(config)) {
		owner := a.Module
		if _, isOwn := own[name]; !isOwn {
			owner = previews
		}
		if variables[i], err = n.sealVariable(ctx, a.Module, owner, name, config[name], copies[config[name].ID]); err != nil {
			return nil, err
		}
	}
	return variables, nil
}

// sealVariable uses the node's stored copy of a secret value, unless the node's key has changed.
func (n *nodeSecrets) sealVariable(ctx context.Context, module, owner, name string, v storedVariable, sealed schema.Sealed) (compose.Variable, error) {
	if sealed.Recipient == n.recipient.fingerprint {
		return compose.Variable{Name: name, Sealed: &sealed}, nil
	}
	value, err := n.openVariable(owner, name, v)
	if err != nil || v.Plain || value == "" {
		return compose.Variable{Name: name, Value: value}, err
	}
	if sealed, err = n.sealValue(n.recipient, module, "config."+name+"."+v.ID, 1, []byte(value)); err != nil {
		return compose.Variable{}, err
	}
	// Of two compositions that seal the same value, the second takes the first's copy.
	err = n.tx.QueryRow(ctx, `
INSERT INTO mesh.config_copies AS c (node, module, value_id, sealed) VALUES ($1, $2, $3, $4) ON CONFLICT (node, module, value_id)
DO UPDATE SET sealed = CASE WHEN c.sealed->'recipient' = excluded.sealed->'recipient' THEN c.sealed ELSE excluded.sealed END RETURNING sealed`,
		n.recipient.node, module, v.ID, sealed).Scan(&sealed)
	if err != nil {
		return compose.Variable{}, fmt.Errorf("store the sealed variable %s of %s: %w", name, module, err)
	}
	return compose.Variable{Name: name, Sealed: &sealed}, nil
}

// RestoreConfig makes an earlier revision of a module's config the current one, for a rollback.
func RestoreConfig(ctx context.Context, tx pgx.Tx, module string, revision int) error {
	if _, err := readConfig(ctx, tx, module, revision); err != nil {
		return err
	}
	return inventory.SelectConfig(ctx, tx, module, revision)
}

// deleteModuleConfig deletes all revisions of a module's config, and of that of its previews.
func deleteModuleConfig(ctx context.Context, tx pgx.Tx, module string) (err error) {
	for _, owner := range []string{module, compose.ConfigOwner(api.ConfigRef{Module: module, Previews: true})} {
		err = errors.Join(err, deleteConfigs(ctx, tx, owner, math.MaxInt32), inventory.SelectConfig(ctx, tx, owner, 0))
	}
	_, copiesErr := tx.Exec(ctx, `DELETE FROM mesh.config_copies WHERE module = $1`, module)
	return errors.Join(err, copiesErr)
}
