package secrets

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduleversion"
	"github.com/mesh-control/mesh/schema"
)

// ExportVersion adds to a backup's record a revision of the module's config, and its shared secrets as they were last pushed.
func (s *Secrets) ExportVersion(ctx context.Context, q extension.Queryer, record *moduleversion.Record, revision int) error {
	current, err := inventory.CurrentConfig(ctx, q, record.Module)
	if err != nil {
		return err
	}
	if record.Config, err = s.ExportConfig(ctx, q, record.Module, revision); err != nil {
		return err
	}
	if current != revision {
		if record.Undeployed, err = s.ExportConfig(ctx, q, record.Module, current); err != nil {
			return err
		}
	}
	declared := record.Manifests[record.Manifest].OwnSecrets
	for _, name := range slices.Sorted(maps.Keys(declared)) {
		if !declared[name].Shared {
			continue
		}
		secret := moduleversion.SharedSecret{Name: name, Given: declared[name].Given}
		if secret.Value, err = s.pushedValue(ctx, q, sharedKey{record.Module, name, originOf(secret.Given)}); err != nil {
			return err
		}
		if secret.Value != nil {
			record.Shared = append(record.Shared, secret)
		}
	}
	return nil
}

// ExportConfig returns the plaintext of a revision of a module's config.
func (s *Secrets) ExportConfig(ctx context.Context, q extension.Queryer, module string, revision int) (map[string]moduleversion.Variable, error) {
	config, err := readConfig(ctx, q, module, revision)
	if err != nil {
		return nil, err
	}
	variables := map[string]moduleversion.Variable{}
	for name, v := range config {
		value, err := s.openVariable(module, name, v)
		if err != nil {
			return nil, &api.Error{Code: api.CodeConflict, Message: err.Error()}
		}
		variables[name] = moduleversion.Variable{Value: value, Plain: v.Plain}
	}
	return variables, nil
}

func originOf(given bool) string {
	if given {
		return OriginGiven
	}
	return OriginGenerated
}

// pushedValue returns the last pushed value of a shared secret, or else the newest. It is nil if there is none that can be read.
func (s *Secrets) pushedValue(ctx context.Context, q extension.Queryer, key sharedKey) ([]byte, error) {
	encrypted, err := store.Value[[]byte](ctx, q, "read shared secret "+key.name+" of module "+key.module, `
SELECT (SELECT value FROM mesh.shared_secrets WHERE (module, name, origin) = ($1, $2, $3)
  ORDER BY (version = `+pushedVersionSQL+`) IS TRUE DESC, version DESC LIMIT 1)`, key.module, key.name, key.origin)
	if err != nil {
		return nil, err
	}
	aead, err := s.newAEAD()
	if err != nil {
		return nil, err
	}
	value, _ := aead.Open(nil, nil, encrypted, key.associatedData()) // composing the module reports a corrupted one
	return value, nil
}

// ImportConfig makes a backup's config the current one. The caller holds [inventory.LockAssignments], and recomposes the nodes.
func (s *Secrets) ImportConfig(ctx context.Context, c *extension.Context, tx pgx.Tx, module string, variables map[string]moduleversion.Variable) error {
	revision, err := inventory.CurrentConfig(ctx, tx, module)
	if err != nil {
		return err
	}
	current, err := readConfig(ctx, tx, module, revision)
	if err != nil {
		return err
	}
	config, changed := storedConfig{}, len(current) != len(variables)
	for name, v := range variables {
		config[name] = current[name] // an equal value keeps its ID
		in := api.ConfigChangeIn{Module: module, Set: map[string]string{name: v.Value}, Plain: v.Plain}
		edited, err := s.editConfig(config, in, "", c.Clock.Now().UTC())
		if err != nil {
			return err
		}
		changed = changed || edited
	}
	if !changed {
		return nil
	}
	return storeConfig(ctx, tx, module, config)
}

// HasShared reports whether a module already runs with a backup's value of a shared secret.
func (s *Secrets) HasShared(ctx context.Context, q extension.Queryer, module string, secret moduleversion.SharedSecret) (bool, error) {
	value, err := s.pushedValue(ctx, q, sharedKey{module, secret.Name, originOf(secret.Given)})
	if err != nil {
		return false, err
	}
	return bytes.Equal(value, secret.Value), nil
}

// ImportShared makes a backup's value the only version of a shared secret, so that the next start of any kind uses it.
func (s *Secrets) ImportShared(ctx context.Context, tx pgx.Tx, module string, secret moduleversion.SharedSecret) error {
	key := sharedKey{module, secret.Name, originOf(secret.Given)}
	if err := s.storeShared(ctx, tx, key, secret.Value, true); err != nil {
		return err
	}
	return store.Exec(ctx, tx, "restore shared secret "+key.name+" of module "+module, `
DELETE FROM mesh.shared_secrets WHERE (module, name, origin) = ($1, $2, $3)
  AND version < (SELECT max(version) FROM mesh.shared_secrets WHERE (module, name, origin) = ($1, $2, $3))`, key.module, key.name, key.origin)
}

// NodeSecretNames returns the sorted names of the secrets that have a value for each node, except those that Mesh issues for it.
func NodeSecretNames(manifest schema.Manifest) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(manifest.OwnSecrets)), func(name string) bool {
		return manifest.OwnSecrets[name].Shared || issuerOf(manifest.Module, name) != nil
	})
}

// ExportNodeSecrets returns a module's stored secrets on a node. A value that the resources have takes the place of a newer one.
func ExportNodeSecrets(
	ctx context.Context, tx pgx.Tx, manifest schema.Manifest, node string, resources []schema.Resource,
) (map[string]moduleversion.NodeSecret, error) {
	deployed := map[string]schema.Sealed{}
	for _, resource := range resources {
		values := slices.Collect(maps.Values(resource.Secrets))
		if resource.Sealed != nil {
			values = append(values, *resource.Sealed)
		}
		for _, sealed := range values {
			info, _ := pki.ParseSealInfo(sealed.Info)
			deployed[info.Secret] = sealed
		}
	}
	exported := map[string]moduleversion.NodeSecret{}
	for _, name := range NodeSecretNames(manifest) {
		row, found, err := readAndLockSecret(ctx, tx, node, manifest.Module, name)
		if err != nil {
			return nil, err
		}
		if sealed, isDeployed := deployed["secret."+name]; isDeployed && row.variant == "" { // only a pair's newest public key is stored
			row.sealed = sealed
		}
		if found {
			exported[name] = moduleversion.NodeSecret{Given: row.origin == OriginGiven, PublicKey: row.variant, Sealed: row.sealed}
		}
	}
	return exported, nil
}

// ImportNodeSecret stores a value that is already sealed to the node. The caller recomposes the module's nodes.
func ImportNodeSecret(ctx context.Context, tx pgx.Tx, node, module, name string, secret moduleversion.NodeSecret) error {
	return store.Exec(ctx, tx, "restore secret "+name+" of module "+module+" on node "+node, `
INSERT INTO mesh.secrets AS s (node, module, name, origin, variant, recipient, info, sealed, version)
SELECT name, $2::text, $3::text, $4::text, $5::text, $6::text, $7::text, $8::bytea, 1 FROM mesh.nodes WHERE name = $1
ON CONFLICT (node, module, name) DO UPDATE SET origin = $4, variant = $5, recipient = $6, info = $7, sealed = $8,
  version = s.version + 1, made_at = excluded.made_at`,
		node, module, name, originOf(secret.Given), secret.PublicKey, secret.Sealed.Recipient, secret.Sealed.Info, secret.Sealed.Data)
}

// ResealRequest returns what a client needs to seal a backup's secret to a node.
func (s *Secrets) ResealRequest(ctx context.Context, tx pgx.Tx, node, module, name string, secret moduleversion.NodeSecret) (api.EscrowedSecret, error) {
	r, err := lockNodeAndReadSealingKey(ctx, tx, node)
	if errors.Is(err, ErrNoNode) {
		err = api.NoNode(node)
	}
	if err != nil {
		return api.EscrowedSecret{}, err
	}
	info := pki.SealInfo(s.config.Mesh, node, r.fingerprint, module, "secret."+name, secret.ValueID())
	return api.EscrowedSecret{Name: name, Encrypted: secret.Escrowed, Node: node, SealingKey: r.key, Info: info}, nil
}
