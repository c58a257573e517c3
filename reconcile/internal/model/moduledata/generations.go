package moduledata

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/datageneration"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Records returns the record of each module that has one.
func Records(ctx context.Context, q extension.Queryer) (byModule map[string]datageneration.Record, err error) {
	return store.Value[map[string]datageneration.Record](ctx, q, "read where the modules' data has moved",
		`SELECT coalesce(jsonb_object_agg(module, record), '{}') FROM mesh.data_generations WHERE record IS NOT NULL`)
}

// KnownGenerations returns, by module, the highest generation that has been recorded or reported.
func KnownGenerations(ctx context.Context, q extension.Queryer) (byModule map[string]int64, err error) {
	return store.Value[map[string]int64](ctx, q, "read the generations of the modules' data", `
SELECT coalesce(jsonb_object_agg(module, greatest((record->>'generation')::bigint, (reported->>'generation')::bigint, 0)), '{}')
FROM mesh.data_generations`)
}

// Raise records that a module's data has changed place, which also ends its conflict. The caller has locked the assignments,
// and recomposes the module's nodes. Raise does nothing while the data is incomplete, so that nodes only ever report a
// place that has had all of it.
func Raise(ctx context.Context, tx pgx.Tx, module string, now time.Time, edit func(*datageneration.Record)) error {
	var record, reported datageneration.Record
	err := tx.QueryRow(ctx, `
SELECT coalesce(record, '{}'), coalesce(reported, '{}') FROM (SELECT) one LEFT JOIN mesh.data_generations ON module = $1`, module).Scan(&record, &reported)
	if err != nil {
		return fmt.Errorf("read the generation of the data of %s: %w", module, err)
	}
	record.Module, record.Generation = module, max(now.UnixMilli(), record.Generation+1, reported.Generation+1)
	edit(&record)
	return store.Exec(ctx, tx, "raise the generation of the data of "+module, `
INSERT INTO mesh.data_generations AS g (module, record) VALUES ($1, $2)
ON CONFLICT (module) DO UPDATE SET record = $2, reported = NULL, blocks = '{}' WHERE g.missing = '{}'`, module, record)
}

// Conflict is a module that runs with another copy of its data than the controller has recorded.
type Conflict struct {
	Running datageneration.Record
	Nodes   []string // that have or use either copy
}

// String describes the conflict for display.
func (c Conflict) String() string {
	return fmt.Sprintf("the data of %s moved at %s, after the mesh's backup; it runs with %s",
		c.Running.Module, c.Running.Time().Format(time.RFC3339), c.Running)
}

// Remedy tells an operator how to choose a copy.
func (c Conflict) Remedy() string {
	return fmt.Sprintf("keep that data with mesh backup adopt %s, or return to the older copy with mesh backup adopt %[1]s --older", c.Running.Module)
}

// Refusal returns the error for a request that must wait for the choice.
func (c Conflict) Refusal() error {
	return &api.Error{Code: api.CodeBlocked, Message: c.String(), Remedy: c.Remedy()}
}

// RecordReport stores a record that is ahead of the controller's, unless a node has reported a newer one. It is a conflict if
// it blocks any nodes. RecordReport reports whether that conflict is new.
func RecordReport(ctx context.Context, tx pgx.Tx, reported datageneration.Record, blocks []string) (isNew bool, err error) {
	return store.Value[bool](ctx, tx, "record the reported generation of the data of "+reported.Module, `
WITH before AS (SELECT FROM mesh.data_generations WHERE module = $1 AND blocks <> '{}'), stored AS (
  INSERT INTO mesh.data_generations AS g (module, reported, blocks) VALUES ($1, $2, coalesce($3::text[], '{}'))
  ON CONFLICT (module) DO UPDATE SET reported = $2, blocks = excluded.blocks
  WHERE coalesce((g.reported->>'generation')::bigint, 0) <= $4 AND coalesce((g.record->>'generation')::bigint, 0) < $4
  RETURNING blocks)
SELECT EXISTS (SELECT FROM stored WHERE blocks <> '{}') AND NOT EXISTS (SELECT FROM before)`,
		reported.Module, reported, blocks, reported.Generation)
}

// Conflicts lists the conflicts by module name.
type Conflicts []Conflict

// ReadConflicts returns the conflicts that await an operator's choice.
func ReadConflicts(ctx context.Context, q extension.Queryer) (Conflicts, error) {
	return store.Rows(ctx, q, pgx.RowToStructByPos[Conflict], "list the modules whose data is ahead of the controller",
		`SELECT reported, blocks FROM mesh.data_generations WHERE blocks <> '{}' ORDER BY module`)
}

// On returns the conflicts that involve a node.
func (all Conflicts) On(node string) Conflicts {
	return slices.DeleteFunc(slices.Clone(all), func(c Conflict) bool { return !slices.Contains(c.Nodes, node) })
}

// Of returns a module's conflict, or nil.
func (all Conflicts) Of(module string) *Conflict {
	if i := slices.IndexFunc(all, func(c Conflict) bool { return c.Running.Module == module }); i >= 0 {
		return &all[i]
	}
	return nil
}

// ForgetPlace deletes the records of where a module's data is and has been, once it has none.
func ForgetPlace(ctx context.Context, tx pgx.Tx, module string) error {
	return store.Exec(ctx, tx, "forget where the data of "+module+" was",
		`WITH vacated AS (DELETE FROM mesh.vacated_nodes WHERE module = $1) DELETE FROM mesh.data_generations WHERE module = $1`, module)
}
