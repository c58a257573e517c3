package state

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// appliedState records what earlier applies have stated.
type appliedState struct {
	Fields  map[string]json.RawMessage         `json:"fields"`  // the last value of each top-level field of mesh.json
	Entries map[string]map[string]appliedEntry `json:"entries"` // of the managed lists, by kind and name
}

type appliedEntry struct {
	Version     string   `json:"version"`               // see [managedList.version]
	References  []string `json:"references,omitempty"`  // where its secret values came from
	Ciphertexts string   `json:"ciphertexts,omitempty"` // their digests
}

func readAppliedState(ctx context.Context, tx pgx.Tx) (appliedState, error) {
	applied := appliedState{Fields: map[string]json.RawMessage{}, Entries: map[string]map[string]appliedEntry{}}
	var body []byte
	if err := tx.QueryRow(ctx, `SELECT coalesce((SELECT body FROM mesh.applied_state), '{}')`).Scan(&body); err != nil {
		return applied, fmt.Errorf("read the last applied mesh.json: %w", err)
	}
	err := json.Unmarshal(body, &applied)
	return applied, err
}

// store adds the fields of an applied file, and reports whether the record has changed.
func (a appliedState) store(ctx context.Context, tx pgx.Tx, file schema.Mesh) (bool, error) {
	if err := convertJSON(file, &a.Fields); err != nil {
		return false, err
	}
	body, err := json.Marshal(a)
	if err != nil {
		return false, err
	}
	stored, err := tx.Exec(ctx, `INSERT INTO mesh.applied_state AS s (body) VALUES ($1) ON CONFLICT (only_row) DO UPDATE SET body = $1 WHERE s.body <> $1`, body)
	if err != nil {
		return false, fmt.Errorf("record the applied mesh.json: %w", err)
	}
	return stored.RowsAffected() > 0, nil
}

// markReversals marks the changes to those entries that no longer match the last applied file.
func (a appliedState) markReversals(current snapshot, changes []api.StateChange) error {
	var last schema.Mesh
	if err := convertJSON(a.Fields, &last); err != nil {
		return fmt.Errorf("decode the last applied mesh.json: %w", err)
	}
	drifted := map[[2]string]bool{}
	for _, change := range computeChanges(current, last).summary {
		drifted[[2]string{change.Kind, change.Name}] = change.Action != api.StateRemove
	}
	for i, change := range changes {
		changes[i].Reverts = change.Action != api.StateRemove && drifted[[2]string{change.Kind, change.Name}]
	}
	return nil
}

func convertJSON(from, to any) error {
	text, err := json.Marshal(from)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, to)
}
