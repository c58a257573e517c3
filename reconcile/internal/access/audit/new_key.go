package audit

import (
	"context"
	"crypto/ed25519"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// SignAgain signs the checkpoints that are valid for the old key with the new one, so that the old key can forge no record from
// then on. A checkpoint that was invalid stays so.
func SignAgain(ctx context.Context, tx pgx.Tx, old, key ed25519.PrivateKey) error {
	rows, err := tx.Query(ctx, `SELECT position, hash, seal FROM mesh.audit_checkpoints JOIN mesh.audit_chain USING (position)`)
	if err != nil {
		return fmt.Errorf("read the audit log's checkpoints: %w", err)
	}
	before := audit{key: old}
	var link hashChainLink
	var signature []byte
	var positions []int64
	var signatures [][]byte
	_, err = pgx.ForEachRow(rows, []any{&link.position, &link.hash, &signature}, func() error {
		if before.isValidSignature(link, signature) {
			positions = append(positions, link.position)
			signatures = append(signatures, ed25519.Sign(key, link.signingPayload()))
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("read the audit log's checkpoints: %w", err)
	}
	_, err = tx.Exec(ctx, `
UPDATE mesh.audit_checkpoints c SET seal = signed.seal FROM unnest($1::bigint[], $2::bytea[]) AS signed (position, seal)
WHERE c.position = signed.position`, positions, signatures)
	if err != nil {
		return fmt.Errorf("sign the audit log's checkpoints again: %w", err)
	}
	return nil
}
