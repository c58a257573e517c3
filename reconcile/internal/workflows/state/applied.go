package state

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/project/sopsfile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// appliedState records what earlier applies have stated.
type appliedState struct {
	Fields  map[string]json.RawMessage         `json:"fields"`  // the last value of each top-level field of mesh.json
	Entries map[string]map[string]appliedEntry `json:"entries"` // by kind and name
}

type appliedEntry struct {
	Origins []string `json:"origins,omitempty"` // of the files that state it; see [api.StateIn.Origin]

	// Only the managed lists have the remaining fields.

	Version     string   `json:"version,omitempty"`     // see [managedList.version]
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
	formats, err := a.updatedEnvFiles(&file)
	if err != nil {
		return false, err
	}
	file.EnvFiles = formats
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

// envFilesOf returns the recorded formats of the files that mesh uses, or nil if there are none.
func (a appliedState) envFilesOf(mesh *schema.Mesh) ([]schema.MeshEnvFile, error) {
	used, _, err := a.splitEnvFiles(mesh)
	return used, err
}

// updatedEnvFiles returns the formats to record after applying file. The files that it does not use keep theirs.
func (a appliedState) updatedEnvFiles(file *schema.Mesh) ([]schema.MeshEnvFile, error) {
	replaced, others, err := a.splitEnvFiles(file)
	if err != nil {
		return nil, err
	}
	formats := slices.Concat(others, file.EnvFiles)
	if len(replaced) > 0 {
		formats = orEmpty(formats) // nil would leave the record as it is
	}
	return formats, nil
}

func (a appliedState) splitEnvFiles(mesh *schema.Mesh) (used, others []schema.MeshEnvFile, _ error) {
	var recorded []schema.MeshEnvFile
	if err := convertJSON(a.Fields["env-files"], &recorded); err != nil {
		return nil, nil, fmt.Errorf("decode the formats of the applied env files: %w", err)
	}
	names := sopsfile.ListFiles(mesh)
	for _, entry := range recorded {
		if names[entry.File] {
			used = append(used, entry)
		} else {
			others = append(others, entry)
		}
	}
	return used, others, nil
}

// markReversals marks the changes to those entries that no longer match the last applied file.
func (a appliedState) markReversals(current snapshot, changes []api.StateChange) error {
	var last schema.Mesh
	if err := convertJSON(a.Fields, &last); err != nil {
		return fmt.Errorf("decode the last applied mesh.json: %w", err)
	}
	drifted := map[[2]string]bool{}
	for _, change := range computeChanges(current, last, newOwnership(a, "", last)).summary {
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
