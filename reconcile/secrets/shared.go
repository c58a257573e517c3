package secrets

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

// sharedKey identifies a shared secret. It includes the origin, so that building a version with another
// "given" does not overwrite the value that the running version uses.
type sharedKey struct{ module, name, origin string }

func (k sharedKey) associatedData() []byte {
	return []byte("shared " + k.module + " " + k.name + " " + k.origin)
}

// storeShared encrypts and stores a shared secret. Unless replace is set, an existing value wins.
func (s *Secrets) storeShared(ctx context.Context, tx pgx.Tx, key sharedKey, value []byte, replace bool) error {
	aead, err := s.newAEAD()
	if err != nil {
		return err
	}
	encrypted := aead.Seal(nil, nil, value, key.associatedData()) //nolint:gosec // this cipher makes its own nonce
	_, err = tx.Exec(ctx, `
INSERT INTO mesh.shared_secrets AS s (module, name, origin, value) VALUES ($1, $2, $3, $4)
ON CONFLICT (module, name, origin) DO UPDATE SET value = excluded.value, version = s.version + 1, made_at = excluded.made_at WHERE $5`,
		key.module, key.name, key.origin, encrypted, replace)
	if err != nil {
		return fmt.Errorf("store shared secret %s of module %s: %w", key.name, key.module, err)
	}
	return nil
}

// ensureSharedSecret returns the node's copy of a shared secret, or nil if an operator has yet to supply it.
func (s *Secrets) ensureSharedSecret(
	ctx context.Context, tx pgx.Tx, recipient recipientNode, module, name string, given bool,
) (*compose.Secret, error) {
	key := sharedKey{module, name, OriginGenerated}
	if given {
		key.origin = OriginGiven
	}
	sealed, err := s.sealShared(ctx, tx, recipient, key)
	if errors.Is(err, pgx.ErrNoRows) {
		if given {
			return nil, nil
		}
		if err = s.storeShared(ctx, tx, key, []byte(generateSecret()), false); err == nil {
			sealed, err = s.sealShared(ctx, tx, recipient, key)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("seal shared secret %s of module %s to node %s: %w", name, module, recipient.node, err)
	}
	return &compose.Secret{Module: module, Name: name, Given: given, Sealed: sealed}, nil
}

// sealShared returns the node's stored copy, and first replaces it if the value or the node's key has changed.
func (s *Secrets) sealShared(ctx context.Context, tx pgx.Tx, recipient recipientNode, key sharedKey) (sealed schema.Sealed, err error) {
	var encrypted []byte
	var version int
	err = tx.QueryRow(ctx, `
SELECT s.value, s.version, coalesce(c.sealed, '{}') FROM mesh.shared_secrets s
LEFT JOIN mesh.shared_secret_copies c ON (c.node, c.module, c.name, c.origin, c.version) = ($1, s.module, s.name, s.origin, s.version)
WHERE (s.module, s.name, s.origin) = ($2, $3, $4)`, recipient.node, key.module, key.name, key.origin).Scan(&encrypted, &version, &sealed)
	if err != nil || sealed.Recipient == recipient.fingerprint {
		return sealed, err
	}
	aead, err := s.newAEAD()
	if err != nil {
		return sealed, err
	}
	value, err := aead.Open(nil, nil, encrypted, key.associatedData())
	if err != nil {
		return sealed, errors.New("it is corrupted or was encrypted with a different key; rotate it or give it again")
	}
	if sealed, err = s.sealValue(recipient, key.module, "secret."+key.name, version, value); err != nil {
		return sealed, err
	}
	_, err = tx.Exec(ctx, `
INSERT INTO mesh.shared_secret_copies (node, module, name, origin, version, sealed) VALUES ($1, $2, $3, $4, $5, $6)
ON CONFLICT (node, module, name, origin) DO UPDATE SET version = excluded.version, sealed = excluded.sealed`,
		recipient.node, key.module, key.name, key.origin, version, sealed)
	return sealed, err
}
