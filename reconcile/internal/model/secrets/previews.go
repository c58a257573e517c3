package secrets

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// previewsKey identifies the value that a module's previews start with. It is never sealed to a node: each preview gets
// its own copy, which is then an ordinary given secret.
func previewsKey(module, name string) sharedKey {
	return sharedKey{compose.ConfigOwner(api.ConfigRef{Module: module, Previews: true}), name, OriginGiven}
}

// giveToPreviews stores a value for a module's future previews, and replaces the values that the present ones have.
func (s *Secrets) giveToPreviews(ctx context.Context, c *extension.Context, tx pgx.Tx, in api.SecretGiveIn) error {
	if in.Node != "" {
		return &api.Error{Code: api.CodeInvalidInput, Message: "a value for previews applies on every node", Remedy: "omit --node"}
	}
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return err
	}
	mesh, err := inventory.MeshOf(ctx, tx, "")
	if err != nil {
		return err
	}
	if _, built := mesh.Manifests[in.Module]; !built {
		return &api.Error{Code: api.CodeNotFound, Message: in.Module + " has not been built yet", Remedy: "mesh build " + in.Module}
	}
	if environment, ok := mesh.Environments[in.Module]; ok {
		return &api.Error{
			Code: api.CodeInvalidInput, Message: in.Module + " belongs to the environment " + environment.Name + ", and has no previews",
			Remedy: "name the production module",
		}
	}
	previews := slices.DeleteFunc(slices.Sorted(maps.Keys(mesh.Manifests)), func(module string) bool { return mesh.PreviewOf(module) != in.Module })
	declares := func(module string) bool { return mesh.Manifests[module].Document.OwnSecrets[in.Name].Given }
	if !declares(in.Module) && !slices.ContainsFunc(previews, declares) {
		return &api.Error{
			Code: api.CodeNotFound, Message: fmt.Sprintf(`neither %s nor a preview of it declares a secret %q with "given": true`, in.Module, in.Name),
			Remedy: "see own-secrets in its module.json",
		}
	}
	key := previewsKey(in.Module, in.Name)
	if _, err := deleteSecret(ctx, tx, key.module, key.name); err != nil {
		return err
	}
	if err := s.storeShared(ctx, tx, key, in.Value, true); err != nil {
		return err
	}
	for _, preview := range previews {
		if err := s.replaceGivenValues(ctx, tx, preview, in.Name, in.Value); err != nil {
			return err
		}
		if err := inventory.InvalidateUsers(ctx, c, tx, preview); err != nil {
			return err
		}
	}
	return nil
}

// replaceGivenValues replaces the shared and the per-node values that an operator has given to a module's secret.
func (s *Secrets) replaceGivenValues(ctx context.Context, tx pgx.Tx, module, name string, value []byte) error {
	nodes, shared, err := findGivenValues(ctx, tx, module, name)
	if err != nil {
		return err
	}
	for _, node := range nodes {
		if err := s.Give(ctx, tx, node, module, name, value); err != nil {
			return err
		}
	}
	if !shared {
		return nil
	}
	return s.storeShared(ctx, tx, sharedKey{module, name, OriginGiven}, value, true)
}

func findGivenValues(ctx context.Context, tx pgx.Tx, module, name string) (nodes []string, shared bool, err error) {
	err = tx.QueryRow(ctx, `
SELECT ARRAY(SELECT node FROM mesh.secrets WHERE (module, name, origin) = ($1, $2, $3) ORDER BY node),
  EXISTS (SELECT FROM mesh.shared_secrets WHERE (module, name, origin) = ($1, $2, $3))`, module, name, OriginGiven).Scan(&nodes, &shared)
	if err != nil {
		return nil, false, fmt.Errorf("find the values of secret %s of module %s: %w", name, module, err)
	}
	return nodes, shared, nil
}

// copyPreviewsValue gives a preview that lacks a given secret the value that was given for all previews, if there is one.
func (n *nodeSecrets) copyPreviewsValue(ctx context.Context, mesh compose.Mesh, module, name string, declared schema.OwnSecret) error {
	base := mesh.PreviewOf(module)
	if base == "" || !declared.Given {
		return nil
	}
	nodes, hasValue, err := findGivenValues(ctx, n.tx, module, name)
	if err != nil {
		return err
	}
	if !declared.Shared {
		hasValue = slices.Contains(nodes, n.recipient.node)
	}
	if hasValue {
		return nil
	}
	value, err := n.readPreviewsValue(ctx, n.tx, previewsKey(base, name))
	switch {
	case err != nil || value == nil:
		return err
	case declared.Shared:
		return n.storeShared(ctx, n.tx, sharedKey{module, name, OriginGiven}, value, false)
	}
	return n.Give(ctx, n.tx, n.recipient.node, module, name, value)
}

// readPreviewsValue returns nil if no value is stored.
func (s *Secrets) readPreviewsValue(ctx context.Context, tx pgx.Tx, key sharedKey) ([]byte, error) {
	var encrypted []byte
	err := tx.QueryRow(ctx, `SELECT value FROM mesh.shared_secrets WHERE (module, name, origin) = ($1, $2, $3)`,
		key.module, key.name, key.origin).Scan(&encrypted)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read secret %s of %s: %w", key.name, key.module, err)
	}
	aead, err := s.newAEAD()
	if err != nil {
		return nil, err
	}
	value, err := aead.Open(nil, nil, encrypted, key.associatedData())
	if err != nil {
		return nil, fmt.Errorf("secret %s of %s is corrupted or was encrypted with a different key; give it again", key.name, key.module)
	}
	return value, nil
}
