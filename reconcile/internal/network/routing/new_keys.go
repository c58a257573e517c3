package routing

import (
	"context"
	"crypto/x509"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/mholt/acmez/v3/acme"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
)

// retiredAccountKey holds the ACME account's previous key, until the CA has accepted the present one in its place.
var retiredAccountKey = extension.Secret{Name: "acme/retired-key"}

// unscoped returns the name under which one of this extension's secrets is stored, for a caller without its context.
func unscoped(secret extension.Secret) extension.Secret {
	return extension.Secret{Name: "ingress/" + secret.Name}
}

// ReplaceKeys deletes the mesh's CAs for routes with their certificates, which the next sync creates again. It retires the ACME
// account's key, and makes its certificates due. Those serve until they are replaced.
func ReplaceKeys(ctx context.Context, tx pgx.Tx, store *secrets.Secrets) error {
	var deleted []string
	err := tx.QueryRow(ctx, `
WITH due AS (UPDATE mesh.ingress_certificates SET renew_at = mesh.mesh_now(), known_to = '' WHERE source = $1),
orders AS (DELETE FROM mesh.acme_orders),
account AS (UPDATE mesh.acme_account SET thumbprint = '',
  urls = (SELECT coalesce(jsonb_object_agg(key, value), '{}') FROM jsonb_each(urls) WHERE key = settings->>'directory')),
deleted AS (DELETE FROM mesh.ingress_certificates WHERE source NOT IN ($1, $2) RETURNING id)
SELECT ARRAY(SELECT id FROM deleted)`, api.CertificateFromACME, api.CertificateFromOperator).Scan(&deleted)
	if err != nil {
		return fmt.Errorf("delete the routes' certificates: %w", err)
	}
	for _, id := range deleted {
		if err := store.Delete(ctx, tx, unscoped(keySecret(id))); err != nil {
			return err
		}
	}
	return retireAccountKey(ctx, tx, store)
}

// retireAccountKey keeps an already retired key, because that is the one which the CA knows.
func retireAccountKey(ctx context.Context, tx pgx.Tx, store *secrets.Secrets) error {
	if _, err := store.ResolveIn(ctx, tx, unscoped(retiredAccountKey)); !api.HasCode(err, api.CodeNotFound) {
		return err
	}
	key, err := store.ResolveIn(ctx, tx, unscoped(accountKeySecret))
	if api.HasCode(err, api.CodeNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	return store.Put(ctx, tx, unscoped(retiredAccountKey), key)
}

// rollOverAccount has the CA replace a retired key by that of account. The old key then loses the account's authorizations, and a
// binding that the CA accepts only once stays valid. It reports false if the account's URL is no longer usable, because the CA has
// refused the old key: a thief may have replaced it first.
func rollOverAccount(ctx context.Context, c *extension.Context, client *acme.Client, account acme.Account) (usable bool, _ error) {
	der, err := c.Secrets.Resolve(ctx, retiredAccountKey)
	if api.HasCode(err, api.CodeNotFound) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	old := account
	if old.PrivateKey, err = x509.ParseECPrivateKey(der); err != nil {
		return false, err
	}
	if account.Location != "" {
		_, err = client.AccountKeyRollover(ctx, old, account.PrivateKey)
	}
	if err != nil && !isRefusalOfKey(err) {
		return false, fmt.Errorf("replace the key of the account at %s: %w", client.Directory, err)
	}
	usable = err == nil
	return usable, c.Transact(ctx, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, `UPDATE mesh.acme_account SET urls = urls - $1::text WHERE NOT $2`, client.Directory, usable); err != nil {
			return fmt.Errorf("forget the ACME account's URL: %w", err)
		}
		return c.Secrets.Delete(ctx, tx, retiredAccountKey)
	})
}

func isRefusalOfKey(err error) bool {
	switch problemType(err) {
	case acme.ProblemTypeUnauthorized, acme.ProblemTypeAccountDoesNotExist, acme.ProblemTypeMalformed:
		return true
	}
	return false
}
