package secrets

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduleversion"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/schema"
)

// regenerated lists the modules and names of the random secrets that only Mesh uses. A leaked one gets a new value. An application's
// secret keeps its value, because it may encrypt data.
var regenerated = [][2]string{{"builder", "metrics-token"}, {"catalogue", "metrics-token"}, {"postgres", "superuser"}, {"wireguard", "key"}}

// TakeOver moves everything that old has stored to the key of s, and the first node's secrets to that node's new key. The next
// composition of each node replaces its logins and derived secrets, and the providers then revoke the old logins at once.
// A value that the old key cannot decrypt either is left as it is.
func (s *Secrets) TakeOver(ctx context.Context, tx pgx.Tx, old *Secrets, first moduleversion.KeyChange) error {
	if err := s.reencryptValues(ctx, tx, old); err != nil {
		return fmt.Errorf("encrypt the stored secrets with the new key: %w", err)
	}
	if err := s.resealClusterGrants(ctx, tx, old); err != nil {
		return fmt.Errorf("seal the grants of %s to the new key: %w", dbcluster.Module, err)
	}
	if err := resealNodeSecrets(ctx, tx, first); err != nil {
		return fmt.Errorf("seal the secrets of node %s to its new key: %w", first.Node, err)
	}
	// A login without its credential's info never counts as in use.
	return store.Exec(ctx, tx, "expire the logins and derived secrets", `
WITH logins AS (UPDATE mesh.logins SET credential_info = ''), credentials AS (UPDATE mesh.credentials SET variant = '')
UPDATE mesh.secrets SET variant = '' WHERE starts_with(variant, $1)`, issuedVariant(""))
}

// reencryptFunc returns a value for the new key, with the same associated data.
type reencryptFunc func(encrypted, associatedData []byte) []byte

func (s *Secrets) reencryptValues(ctx context.Context, tx pgx.Tx, old *Secrets) error {
	from, err := old.newAEAD()
	if err != nil {
		return err
	}
	to, err := s.newAEAD()
	if err != nil {
		return err
	}
	reencrypt := func(encrypted, associatedData []byte) []byte {
		value, err := from.Open(nil, nil, encrypted, associatedData)
		if err != nil {
			return encrypted
		}
		return to.Seal(nil, nil, value, associatedData) //nolint:gosec // this cipher makes its own nonce
	}
	var updates pgx.Batch
	for _, queue := range []func(context.Context, pgx.Tx, *pgx.Batch, reencryptFunc) error{queueKeptSecrets, queueSharedSecrets, queueConfigs} {
		if err := queue(ctx, tx, &updates, reencrypt); err != nil {
			return err
		}
	}
	return tx.SendBatch(ctx, &updates).Close()
}

func queueKeptSecrets(ctx context.Context, tx pgx.Tx, updates *pgx.Batch, reencrypt reencryptFunc) error {
	rows, err := tx.Query(ctx, `SELECT name, value FROM mesh.kept_secrets`)
	if err != nil {
		return err
	}
	var name string
	var value []byte
	_, err = pgx.ForEachRow(rows, []any{&name, &value}, func() error {
		updates.Queue(`UPDATE mesh.kept_secrets SET value = $2 WHERE name = $1`, name, reencrypt(value, []byte(name)))
		return nil
	})
	return err
}

func queueSharedSecrets(ctx context.Context, tx pgx.Tx, updates *pgx.Batch, reencrypt reencryptFunc) error {
	rows, err := tx.Query(ctx, `SELECT module, name, origin, version, value FROM mesh.shared_secrets`)
	if err != nil {
		return err
	}
	var key sharedKey
	var version int
	var value []byte
	_, err = pgx.ForEachRow(rows, []any{&key.module, &key.name, &key.origin, &version, &value}, func() error {
		updates.Queue(`UPDATE mesh.shared_secrets SET value = $5 WHERE (module, name, origin, version) = ($1, $2, $3, $4)`,
			key.module, key.name, key.origin, version, reencrypt(value, key.associatedData()))
		return nil
	})
	return err
}

func queueConfigs(ctx context.Context, tx pgx.Tx, updates *pgx.Batch, reencrypt reencryptFunc) error {
	rows, err := tx.Query(ctx, `SELECT owner, revision, variables FROM mesh.configs`)
	if err != nil {
		return err
	}
	all, err := pgx.CollectRows(rows, pgx.RowToStructByPos[struct {
		Owner     string
		Revision  int
		Variables storedConfig
	}])
	if err != nil {
		return err
	}
	for _, config := range all {
		for name, v := range config.Variables {
			v.Encrypted = reencrypt(v.Encrypted, configAssociatedData(config.Owner, name))
			config.Variables[name] = v
		}
		updates.Queue(`UPDATE mesh.configs SET variables = $3 WHERE (owner, revision) = ($1, $2)`, config.Owner, config.Revision, config.Variables)
	}
	return nil
}

// resealClusterGrants lets a member be composed before the consumers, which replace these grants.
func (s *Secrets) resealClusterGrants(ctx context.Context, tx pgx.Tx, old *Secrets) error {
	from, err := old.issuer.ClusterGrantKey()
	if err != nil {
		return err
	}
	to, err := s.issuer.ClusterGrantKey()
	if err != nil {
		return err
	}
	var grants []schema.Sealed
	if err := tx.QueryRow(ctx, `SELECT jsonb_agg(request) FROM mesh.logins WHERE provider_node = $1`, dbcluster.AllMembers).Scan(&grants); err != nil {
		return err
	}
	for _, grant := range grants {
		text, err := pki.Open(from.Bytes(), grant)
		if err != nil {
			continue
		}
		resealed, err := pki.Seal(to.PublicKey().Bytes(), grant.Info, text)
		if err != nil {
			return err
		}
		_, err = tx.Exec(ctx, `
WITH logins AS (UPDATE mesh.logins SET request = $2 WHERE request = $1) UPDATE mesh.credentials SET request = $2 WHERE request = $1`, grant, resealed)
		if err != nil {
			return err
		}
	}
	return nil
}

// resealNodeSecrets skips what a composition regenerates once it finds it sealed to the old key.
func resealNodeSecrets(ctx context.Context, tx pgx.Tx, change moduleversion.KeyChange) error {
	rows, err := tx.Query(ctx, `SELECT module, name, origin, recipient, info, sealed FROM mesh.secrets WHERE node = $1`, change.Node)
	if err != nil {
		return err
	}
	all, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (r secretRow, err error) {
		err = row.Scan(&r.module, &r.name, &r.origin, &r.sealed.Recipient, &r.sealed.Info, &r.sealed.Data)
		return r, err
	})
	if err != nil {
		return err
	}
	for _, r := range all {
		if r.origin == OriginGenerated && slices.Contains(regenerated, [2]string{r.module, r.name}) {
			continue
		}
		sealed, err := change.Reseal(r.sealed)
		if err != nil {
			return err
		}
		_, err = tx.Exec(ctx, `UPDATE mesh.secrets SET recipient = $4, info = $5, sealed = $6 WHERE (node, module, name) = ($1, $2, $3)`,
			change.Node, r.module, r.name, sealed.Recipient, sealed.Info, sealed.Data)
		if err != nil {
			return err
		}
	}
	return nil
}
