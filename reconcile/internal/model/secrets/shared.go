package secrets

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// sharedKey identifies a shared secret. It includes the origin, so that building a version with another
// "given" does not overwrite the value that the running version uses.
type sharedKey struct{ module, name, origin string }

func (k sharedKey) associatedData() []byte {
	return []byte("shared " + k.module + " " + k.name + " " + k.origin)
}

// pushedVersionSQL selects the most recently pushed version of the shared secret whose key is $1, $2 and $3.
const pushedVersionSQL = `(SELECT version FROM mesh.shared_secret_copies
  WHERE (module, name, origin) = ($1, $2, $3) AND pushed_at IS NOT NULL ORDER BY pushed_at DESC, version DESC LIMIT 1)`

// storeShared encrypts and stores a version of a shared secret, and deletes those before the last pushed one.
// Unless replace is set, an existing value wins.
func (s *Secrets) storeShared(ctx context.Context, tx pgx.Tx, key sharedKey, value []byte, replace bool) error {
	aead, err := s.newAEAD()
	if err != nil {
		return err
	}
	encrypted := aead.Seal(nil, nil, value, key.associatedData()) //nolint:gosec // this cipher makes its own nonce
	return store.Exec(ctx, tx, "store shared secret "+key.name+" of module "+key.module, `
WITH obsolete AS (DELETE FROM mesh.shared_secrets WHERE (module, name, origin) = ($1, $2, $3) AND version < `+pushedVersionSQL+`)
INSERT INTO mesh.shared_secrets (module, name, origin, value, version)
SELECT $1::text, $2::text, $3::text, $4::bytea, coalesce(max(version), 0) + 1 FROM mesh.shared_secrets
WHERE (module, name, origin) = ($1, $2, $3) HAVING $5 OR count(*) = 0 ON CONFLICT DO NOTHING`,
		key.module, key.name, key.origin, encrypted, replace)
}

// rotateShared generates a new version of a shared secret. It does nothing if there is no such secret.
func (s *Secrets) rotateShared(ctx context.Context, tx pgx.Tx, module, name string) error {
	found, err := tx.Exec(ctx, `SELECT FROM mesh.shared_secrets WHERE (module, name, origin) = ($1, $2, $3)`, module, name, OriginGenerated)
	if err != nil {
		return err
	}
	manifests, err := inventory.Manifests(ctx, tx)
	if err != nil {
		return err
	}
	declared := manifests[module].Document.OwnSecrets[name]
	if found.RowsAffected() == 0 && (!declared.Shared || declared.Given) {
		return nil
	}
	return s.storeShared(ctx, tx, sharedKey{module, name, OriginGenerated}, generateInFormat(declared.Format), true)
}

// recordPushedSecrets notes which versions of shared secrets a declaration contains.
func recordPushedSecrets(ctx context.Context, tx pgx.Tx, d schema.Declaration) error {
	var infos []string
	for _, resource := range d.Resources {
		for _, sealed := range resource.Secrets {
			infos = append(infos, sealed.Info)
		}
		if resource.Sealed != nil {
			infos = append(infos, resource.Sealed.Info)
		}
	}
	if len(infos) == 0 {
		return nil
	}
	return store.Exec(ctx, tx, "record the shared secrets pushed to node "+d.Node,
		`UPDATE mesh.shared_secret_copies SET pushed_at = mesh.mesh_now() WHERE node = $1 AND sealed->>'info' = ANY($2)`,
		d.Node, infos)
}

// ensureSharedSecret returns the node's copy of a shared secret, or nil if an operator or a node has yet to supply it.
// Meanwhile, a node keeps the value that it had before the secret was shared.
func (n *nodeSecrets) ensureSharedSecret(ctx context.Context, module, name string, declared schema.OwnSecret) (*compose.Secret, error) {
	key, given := sharedKey{module, name, OriginGenerated}, declared.Given
	if given {
		key.origin = OriginGiven
	}
	sealed, err := n.sealShared(ctx, key)
	if errors.Is(err, pgx.ErrNoRows) {
		if given {
			return nil, nil
		}
		if waits, err := n.requestHandover(ctx, n.tx, module, name); err != nil || waits {
			return nil, err
		}
		if err = n.storeShared(ctx, n.tx, key, generateInFormat(declared.Format), false); err == nil {
			sealed, err = n.sealShared(ctx, key)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("seal shared secret %s of module %s to node %s: %w", name, module, n.recipient.node, err)
	}
	return &compose.Secret{Module: module, Name: name, Given: given, Sealed: sealed}, nil
}

// sealShared returns the node's stored copy, and first replaces it if the value or the node's key has changed.
func (n *nodeSecrets) sealShared(ctx context.Context, key sharedKey) (sealed schema.Sealed, err error) {
	var encrypted []byte
	var version int
	err = n.tx.QueryRow(ctx, `
SELECT s.value, s.version, coalesce(c.sealed, '{}') FROM mesh.shared_secrets s
LEFT JOIN mesh.shared_secret_copies c ON (c.node, c.module, c.name, c.origin, c.version) = ($4, s.module, s.name, s.origin, s.version)
WHERE (s.module, s.name, s.origin) = ($1, $2, $3)
ORDER BY ($5 AND s.version = `+pushedVersionSQL+`) IS TRUE DESC, s.version DESC LIMIT 1`,
		key.module, key.name, key.origin, n.recipient.node, slices.Contains(n.asPushed, key.module)).Scan(&encrypted, &version, &sealed)
	if err != nil || sealed.Recipient == n.recipient.fingerprint {
		return sealed, err
	}
	aead, err := n.newAEAD()
	if err != nil {
		return sealed, err
	}
	value, err := aead.Open(nil, nil, encrypted, key.associatedData())
	if err != nil {
		return sealed, errors.New("it is corrupted or was encrypted with a different key; rotate it or give it again")
	}
	if sealed, err = n.sealValue(n.recipient, key.module, "secret."+key.name, version, value); err != nil {
		return sealed, err
	}
	_, err = n.tx.Exec(ctx, `
INSERT INTO mesh.shared_secret_copies (node, module, name, origin, version, sealed) VALUES ($1, $2, $3, $4, $5, $6)
ON CONFLICT (node, module, name, origin, version) DO UPDATE SET sealed = excluded.sealed`,
		n.recipient.node, key.module, key.name, key.origin, version, sealed)
	return sealed, err
}
