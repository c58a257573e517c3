package delivery

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/schema"
)

// Sign sets the declaration's epoch and generation and signs it, so that a host accepts it.
func Sign(key []byte, epoch int64, declaration schema.Declaration, generation int64) (schema.Declaration, error) {
	declaration.Epoch, declaration.Generation = epoch, generation
	if err := pki.SignDeclaration(key, &declaration); err != nil {
		return declaration, fmt.Errorf("sign declaration for node %s: %w", declaration.Node, err)
	}
	return declaration, nil
}

// Record stores a signed declaration and marks it as the node's latest push.
func Record(ctx context.Context, tx pgx.Tx, signed schema.Declaration, pushedBy string) error {
	var assignments []api.Assignment // nil if the node was never composed
	if err := tx.QueryRow(ctx, `SELECT assignments FROM mesh.node_state WHERE node = $1`, signed.Node).Scan(&assignments); err != nil {
		return fmt.Errorf("read the assignments to store with the declaration for node %s: %w", signed.Node, err)
	}
	return RecordWith(ctx, tx, signed, assignments, pushedBy)
}

// RecordWith is like [Record], for a declaration that was composed from other assignments than the node's present ones.
func RecordWith(ctx context.Context, tx pgx.Tx, signed schema.Declaration, assignments []api.Assignment, pushedBy string) error {
	record, err := newPushRecord(signed, assignments)
	if err != nil {
		return err
	}
	return record.store(ctx, tx, signed, Update{By: pushedBy})
}

// pushRecord is a declaration, encoded for mesh.declarations.
type pushRecord struct {
	node, hash        string
	generation        int64
	body, assignments []byte
	assignmentsHash   string
}

func newPushRecord(signed schema.Declaration, assignments []api.Assignment) (*pushRecord, error) {
	r := &pushRecord{node: signed.Node, hash: signed.Hash, generation: signed.Generation}
	var err error
	if r.body, err = schema.Encode(signed); err != nil {
		return nil, fmt.Errorf("encode declaration for node %s: %w", signed.Node, err)
	}
	if r.assignmentsHash, err = hashAssignments(signed.Modules, assignments); err == nil && assignments != nil {
		r.assignments, err = json.Marshal(assignments)
	}
	if err != nil {
		return nil, fmt.Errorf("encode the assignments on node %s: %w", signed.Node, err)
	}
	return r, nil
}

// store makes r the node's latest push. Its writes are queued, so a push to many nodes needs few round trips.
// signed is the declaration in r.
func (r *pushRecord) store(ctx context.Context, tx pgx.Tx, signed schema.Declaration, update Update) error {
	err := work.QueueExec(ctx, tx, "store signed declaration for node "+r.node, `
WITH latest AS (
  UPDATE mesh.node_state SET pushed = $3, pushed_hash = $4, pushed_at = mesh.mesh_now(), pushed_by = $6 WHERE node = $1)
INSERT INTO mesh.declarations (node, epoch, generation, hash, body, pushed_by, assignments, wanted, release)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, nullif($9::bigint, 0))`,
		r.node, signed.Epoch, r.generation, r.hash, r.body, update.By, r.assignments, r.assignmentsHash, update.Release)
	if err != nil {
		return err
	}
	if err := inventory.RecordRoutesOfPartners(ctx, tx, signed, update.Partners); err != nil {
		return err
	}
	return secrets.RecordPush(ctx, tx, signed)
}
