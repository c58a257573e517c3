package capacity

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/nodehealth"
)

// replacement is the heal policy's attempt to deploy a lost replica elsewhere.
type replacement struct {
	Lost    string   `json:"lost"`    // the node that ran the replica
	Tried   []string `json:"tried"`   // the nodes that have been chosen since; each gets one attempt
	Release string   `json:"release"` // deploys the replica on the last of them
	Failed  bool     `json:"failed"`
}

// startReplacement releases the deployed version on the node to which a replica has moved, and removes it from its earlier nodes.
func (r *reservation) startReplacement(ctx context.Context, ext *extension.Context, tx pgx.Tx, from string) (err error) {
	next := replacement{Lost: from}
	if r.replacement != nil {
		next.Lost, next.Tried = r.replacement.Lost, r.replacement.Tried
	}
	next.Tried = append(next.Tried, r.Allocations[0].Node)
	next.Release, err = ext.Workflows.Start(ctx, tx, api.WorkflowRelease, api.ReleaseWorkflow{
		Module: r.Module, Kind: api.ReleaseScale, Nodes: append([]string{next.Lost}, next.Tried...),
		By: "heal policy", Reason: "replace the replica on " + next.Lost,
	})
	if err != nil {
		return err
	}
	return r.storeReplacement(ctx, tx, &next)
}

func (r *reservation) storeReplacement(ctx context.Context, tx pgx.Tx, value *replacement) error {
	r.replacement = value
	return store.Exec(ctx, tx, "store the replacement of a replica of "+r.Module,
		`UPDATE mesh.reservations SET replacement = $2 WHERE id = $1`, r.ID, value)
}

// EndReplacement records the end of a module's release, if the heal policy started it. With retry, the replica moves on.
func EndReplacement(ctx context.Context, tx pgx.Tx, module, release string, retry bool) error {
	return store.Exec(ctx, tx, "record the end of release "+release+" for the heal policy", `
UPDATE mesh.reservations SET replacement = CASE WHEN $3 THEN replacement || '{"failed": true}' END
WHERE heal AND ended_at IS NULL AND module = $1 AND replacement->>'release' = $2`, module, release, retry)
}

const failedReplacementsSQL = `SELECT id FROM mesh.reservations WHERE heal AND ended_at IS NULL AND replacement @> '{"failed": true}'`

// retryReplacement moves a replica off the node on which its replacement has failed.
func (c *Capacity) retryReplacement(ctx context.Context, ext *extension.Context, tx pgx.Tx, r *reservation) error {
	holds, err := moduledata.Holds(ctx, tx)
	if err != nil {
		return err
	}
	if _, held := holds[r.Module]; held || r.replacement == nil || !r.replacement.Failed {
		return nil
	}
	node := r.replacement.Tried[len(r.replacement.Tried)-1]
	if !slices.Contains(r.nodeNames(), node) { // an operator has moved it
		return r.storeReplacement(ctx, tx, nil)
	}
	lacks, err := reportLacksModule(ctx, tx, node, r.Module)
	if err != nil {
		return err
	}
	late, err := nodehealth.Late(ctx, tx)
	if err != nil {
		return err
	}
	if !lacks && !slices.Contains(late, node) { // an operator has deployed it, or the release failed after the start
		return r.storeReplacement(ctx, tx, nil)
	}
	return c.relocateReservation(ctx, ext, tx, r, node, "could not start the replacement")
}
