package builds

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/build/provenance"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// IssueSigningKey registers the key with which a builder signs provenance, and revokes the previous one. The
// signing key is derived from the builder's private key. Only its public key is stored.
func IssueSigningKey(ctx context.Context, tx pgx.Tx, builder string, private []byte) error {
	key, err := pki.BuilderSigningKey(private)
	if err != nil {
		return err
	}
	if err := withdrawBuilderSigningKeys(ctx, tx, builder); err != nil {
		return err
	}
	return putSigningKey(ctx, tx, builder, key.Public().(ed25519.PublicKey))
}

func putSigningKey(ctx context.Context, tx pgx.Tx, builder string, public ed25519.PublicKey) error {
	return store.Exec(ctx, tx, "record signing key of builder "+builder,
		`INSERT INTO mesh.signing_keys (public_key, builder) VALUES ($1, $2) ON CONFLICT DO NOTHING`, []byte(public), builder)
}

func withdrawBuilderSigningKeys(ctx context.Context, tx pgx.Tx, builder string) error {
	return store.Exec(ctx, tx, "withdraw signing key of builder "+builder,
		`UPDATE mesh.signing_keys SET withdrawn_at = mesh.mesh_now() WHERE builder = $1 AND withdrawn_at IS NULL`, builder)
}

// AdoptSigningKey records the public signing key of the installer's temporary builder, and immediately
// retires it. The key can then verify the provenance of builds that are already recorded, but not of later
// ones.
func AdoptSigningKey(ctx context.Context, tx pgx.Tx, builder string, public ed25519.PublicKey) error {
	if err := putSigningKey(ctx, tx, builder, public); err != nil {
		return err
	}
	return withdrawBuilderSigningKeys(ctx, tx, builder)
}

// SigningKeys returns the public keys of all builders, including withdrawn keys.
func SigningKeys(ctx context.Context, q inventory.Queryer) ([]provenance.Key, error) {
	rows, err := q.Query(ctx, `SELECT builder, public_key, withdrawn_at FROM mesh.signing_keys ORDER BY issued_at, public_key`)
	if err != nil {
		return nil, fmt.Errorf("read builders' signing keys: %w", err)
	}
	keys, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (provenance.Key, error) {
		var key provenance.Key
		var public []byte
		var withdrawn *time.Time
		err := row.Scan(&key.Builder, &public, &withdrawn)
		key.Public = public
		if withdrawn != nil {
			key.Withdrawn = *withdrawn
		}
		return key, err
	})
	if err != nil {
		return nil, fmt.Errorf("read builders' signing keys: %w", err)
	}
	return keys, nil
}

// Recorded returns the stored record of a build and the time its result was received.
func Recorded(ctx context.Context, q inventory.Queryer, id string) (provenance.Build, time.Time, error) {
	b := provenance.Build{ID: id}
	var artifacts []byte
	var recorded *time.Time
	var source schema.Source
	err := q.QueryRow(ctx, `
SELECT module, digest, repository, path, commit, tree, recipe, builder, artifacts, recorded_at FROM mesh.builds WHERE id = $1`, id).
		Scan(&b.Module, &b.Digest, &source.Repository, &source.Path, &source.Commit, &source.Tree, &b.Recipe, &b.Builder, &artifacts, &recorded)
	if err != nil {
		return b, time.Time{}, fmt.Errorf("read record of build %s: %w", id, err)
	}
	b.Source = source
	if len(artifacts) > 0 {
		if err := json.Unmarshal(artifacts, &b.Artifacts); err != nil {
			return b, time.Time{}, fmt.Errorf("decode the artifact list of build %s: %w", id, err)
		}
	}
	if recorded == nil {
		return b, time.Time{}, nil
	}
	return b, *recorded, nil
}
