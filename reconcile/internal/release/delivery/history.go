package delivery

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// defaultHistoryLimit is the default number of generations to list.
const defaultHistoryLimit = 20

// hashAssignments returns a digest of the operator-controlled inputs of a declaration: manifests, settings
// and bindings. It ignores pins and secrets.
func hashAssignments(modules map[string]string, assignments []api.Assignment) (string, error) {
	type placed struct {
		Module             string
		Settings, Bindings map[string]string
	}
	all := make([]placed, len(assignments))
	for i, a := range assignments {
		all[i] = placed{a.Module, a.Settings, a.Bindings}
	}
	text, err := schema.Canonical(map[string]any{"modules": modules, "assignments": all})
	return schema.Digest(text), err
}

// recordPushOutcomes updates a node's push history from its report, marking pushes as applied, refused or
// failed.
func recordPushOutcomes(ctx context.Context, tx pgx.Tx, report schema.Report) error {
	store := func(generation int64, outcome, cause string) error {
		return work.QueueExec(ctx, tx, fmt.Sprintf("record the outcome of generation %d on node %s", generation, report.Node), `
UPDATE mesh.declarations SET outcome = $4, cause = $5, settled_at = mesh.mesh_now()
WHERE node = $1 AND epoch = $2 AND generation = $3 AND outcome <> 'applied' AND (outcome, cause) <> ($4, $5)
  AND ($4 <> 'applied' OR $6 IN ('', hash))`,
			report.Node, report.Epoch, generation, outcome, cause, report.AppliedHash)
	}
	err := store(report.Applied, api.NodeApplied, "")
	if err == nil && report.Refused > 0 {
		err = store(report.Refused, api.NodeRefused, report.Cause)
	}
	if err == nil && report.Seen != report.Applied && report.Refused == 0 && api.ApplyFailed(report.Outcome) {
		err = store(report.Seen, report.Outcome, report.Cause)
	}
	if unsaved := report.Unsaved(); err == nil && unsaved.Generation > report.Seen {
		err = store(unsaved.Generation, api.NodeFailed, unsaved.Cause)
	}
	return err
}

// listPushHistory lists the generations pushed to a node, newest first.
func (d *Delivery) listPushHistory(ctx context.Context, q inventory.Queryer, in api.NodeHistoryIn) (api.NodeHistoryOut, error) {
	out := api.NodeHistoryOut{Node: in.Node, Generations: []api.Generation{}}
	if err := inventory.RequireNode(ctx, q, in.Node); err != nil {
		return out, err
	}
	if in.Limit <= 0 {
		in.Limit = defaultHistoryLimit
	}
	var err error
	out.Generations, err = store.Rows(ctx, q, scanGeneration, "read the push history of node "+in.Node, `
SELECT generation, hash, pushed_at, pushed_by, CASE WHEN outcome <> '' THEN outcome WHEN row_number() OVER newest = 1 THEN $3 ELSE $4 END,
  cause, settled_at, coalesce(rolled_back_to, 0), lead(body->'modules') OVER newest, body->'modules'
FROM mesh.declarations WHERE node = $1 WINDOW newest AS (ORDER BY epoch DESC, generation DESC) ORDER BY epoch DESC, generation DESC LIMIT $2`,
		in.Node, in.Limit, api.NodePushed, api.PushSuperseded)
	return out, err
}

func scanGeneration(row pgx.CollectableRow) (g api.Generation, _ error) {
	var settled *time.Time
	var before, after map[string]string
	err := row.Scan(&g.Generation, &g.Hash, &g.PushedAt, &g.PushedBy, &g.State, &g.Cause, &settled, &g.RolledBackTo, &before, &after)
	g.SettledAt = timeOrZero(settled)
	g.Changes = diffModules(before, after)
	return g, err
}

func diffModules(before, after map[string]string) []api.ModuleChange {
	changes := []api.ModuleChange{}
	for _, module := range sortedKeyUnion(before, after) {
		if before[module] != after[module] {
			changes = append(changes, api.ModuleChange{Module: module, From: before[module], To: after[module]})
		}
	}
	return changes
}

// MarkRollback records that a push has rolled a node back to an earlier generation.
func MarkRollback(ctx context.Context, tx pgx.Tx, node string, generation, to int64) error {
	return store.Exec(ctx, tx, "mark the push to node "+node+" as a rollback", `
UPDATE mesh.declarations SET rolled_back_to = $3
WHERE node = $1 AND generation = $2 AND epoch = (SELECT max(epoch) FROM mesh.declarations WHERE node = $1)`, node, generation, to)
}
