package secrets

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Put stores an extension's secret. It uses the external store named by secret.Store, or the database if that
// field is empty. In the database, the value is encrypted with the controller's key, using the secret's name
// as associated data, so it decrypts only under that name. Put implements [extension.Secrets].
func (s *Secrets) Put(ctx context.Context, tx pgx.Tx, secret extension.Secret, value []byte) error {
	if secret.Store != "" {
		store, err := s.lookupExternalStore(secret)
		if err != nil {
			return err
		}
		return store.Put(ctx, secret.Name, value)
	}
	aead, err := s.newAEAD()
	if err != nil {
		return err
	}
	_, err = tx.Exec(ctx, `INSERT INTO mesh.kept_secrets (name, value) VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET value = excluded.value`,
		secret.Name, aead.Seal(nil, nil, value, []byte(secret.Name))) //nolint:gosec // this cipher makes its own nonce
	if err != nil {
		return fmt.Errorf("store secret %s: %w", secret.Name, err)
	}
	return nil
}

// Resolve returns the plaintext of a secret stored with [Secrets.Put]. It implements [extension.Secrets].
func (s *Secrets) Resolve(ctx context.Context, secret extension.Secret) ([]byte, error) {
	return s.ResolveIn(ctx, s.host.Store, secret)
}

// ResolveIn is like [Secrets.Resolve], for a caller that has a transaction.
func (s *Secrets) ResolveIn(ctx context.Context, q extension.Queryer, secret extension.Secret) ([]byte, error) {
	missing := &api.Error{Code: api.CodeNotFound, Message: "there is no secret " + secret.Name}
	if secret.Store != "" {
		store, err := s.lookupExternalStore(secret)
		if err != nil {
			return nil, err
		}
		value, err := store.Get(ctx, secret.Name)
		if err == nil && value == nil {
			err = missing
		}
		return value, err
	}
	var sealed []byte
	err := q.QueryRow(ctx, `SELECT value FROM mesh.kept_secrets WHERE name = $1`, secret.Name).Scan(&sealed)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, missing
	}
	if err != nil {
		return nil, fmt.Errorf("read secret %s: %w", secret.Name, err)
	}
	aead, err := s.newAEAD()
	if err != nil {
		return nil, err
	}
	value, err := aead.Open(nil, nil, sealed, []byte(secret.Name))
	if err != nil {
		return nil, fmt.Errorf("decrypt secret %s: it is corrupted or was encrypted with a different key", secret.Name)
	}
	return value, nil
}

// Delete removes a secret stored with [Secrets.Put]. It implements [extension.Secrets].
func (s *Secrets) Delete(ctx context.Context, tx pgx.Tx, secret extension.Secret) error {
	if secret.Store != "" {
		store, err := s.lookupExternalStore(secret)
		if err != nil {
			return err
		}
		// Delete from the external secret store only after tx commits, because rolling back tx could not
		// restore the secret. A crash in between only leaves an unused secret behind.
		s.host.AfterCommit(tx, func() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
			defer cancel()
			if err := store.Delete(ctx, secret.Name); err != nil {
				s.host.Log.Warn("failed to delete secret", "store", secret.Store, "name", secret.Name, "error", err)
			}
		})
		return nil
	}
	if _, err := tx.Exec(ctx, `DELETE FROM mesh.kept_secrets WHERE name = $1`, secret.Name); err != nil {
		return fmt.Errorf("delete secret %s: %w", secret.Name, err)
	}
	return nil
}

// DeleteByPrefix deletes the secrets in the built-in store whose names start with prefix.
func DeleteByPrefix(ctx context.Context, tx pgx.Tx, prefix string) error {
	return store.Exec(ctx, tx, "delete secrets whose names start with "+prefix, `DELETE FROM mesh.kept_secrets WHERE starts_with(name, $1)`, prefix)
}

func (s *Secrets) lookupExternalStore(secret extension.Secret) (extension.SecretStore, error) {
	store, ok := extension.DriverOf[extension.SecretStore](s.host.Registry, secret.Store)
	if !ok {
		return nil, &api.Error{
			Code: api.CodeNotFound, Message: "secret store driver " + secret.Store + " not found", Remedy: "register the driver with the controller",
		}
	}
	return store, nil
}

func (s *Secrets) newAEAD() (cipher.AEAD, error) {
	block, err := aes.NewCipher(s.config.Key)
	if err != nil {
		return nil, fmt.Errorf("invalid secret encryption key: %w", err)
	}
	return cipher.NewGCMWithRandomNonce(block)
}
