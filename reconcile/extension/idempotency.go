package extension

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
)

// maxIdempotencyKey is the maximum length of an idempotency key, in bytes.
const maxIdempotencyKey = 255

// idempotencyKey identifies a call that may be sent repeatedly but must run only once.
type idempotencyKey struct {
	caller, key string
}

// claimKeyOrLoadResponse returns the stored response if the idempotency key has been used before. Otherwise
// it records the key and returns nil. If two calls use the same key concurrently, the second waits for the
// first to end.
func (k idempotencyKey) claimKeyOrLoadResponse(ctx context.Context, tx pgx.Tx, m *route, body []byte) (json.RawMessage, error) {
	sum := sha256.Sum256(body)
	claimed, err := tx.Exec(ctx, `
INSERT INTO mesh.idempotency (caller, key, method, request) VALUES ($1, $2, $3, $4) ON CONFLICT DO NOTHING`, k.caller, k.key, m.path, sum[:])
	if err != nil {
		return nil, fmt.Errorf("look up idempotency key: %w", err)
	}
	if claimed.RowsAffected() == 1 {
		return nil, nil
	}
	var method string
	var request []byte
	var response json.RawMessage
	err = tx.QueryRow(ctx,
		`SELECT method, request, answer FROM mesh.idempotency WHERE caller = $1 AND key = $2`, k.caller, k.key).Scan(&method, &request, &response)
	if err != nil {
		return nil, fmt.Errorf("look up idempotency key: %w", err)
	}
	if method != m.path || !bytes.Equal(request, sum[:]) {
		return nil, &api.Error{
			Code: api.CodeConflict, Message: "idempotency key was already used for a different request to " + method,
			Remedy: "use a new key unless retrying the same request",
		}
	}
	return response, nil
}

// storeResponse saves the response in the call's transaction.
func (k idempotencyKey) storeResponse(ctx context.Context, tx pgx.Tx, out any) error {
	response, err := encodeJSON(out)
	if err == nil {
		_, err = tx.Exec(ctx, `UPDATE mesh.idempotency SET answer = $3 WHERE caller = $1 AND key = $2`, k.caller, k.key, response)
	}
	if err != nil {
		return fmt.Errorf("store response for idempotency key: %w", err)
	}
	return nil
}
