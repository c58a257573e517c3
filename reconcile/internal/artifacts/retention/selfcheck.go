package retention

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// garbageThreshold is the minimum reclaimable registry space, in bytes, that `mesh doctor` reports.
const garbageThreshold = 1 << 30

// checkLastRegistryCleanup reports a finding if the last registry cleanup failed, or if its plan shows that
// much space can be freed. It reads only the database.
func checkLastRegistryCleanup(ctx context.Context, c *extension.Context) ([]api.Finding, error) {
	var state, lastError string
	var plan *api.RetentionPlan
	err := c.Store.QueryRow(ctx, `SELECT state, trouble, plan FROM mesh.retentions WHERE state <> 'looking' ORDER BY asked_at DESC LIMIT 1`).
		Scan(&state, &lastError, &plan)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("load the latest retention run: %w", err)
	case state == api.RetentionFailed:
		return []api.Finding{{
			Check: "registry.retention", Severity: extension.SeverityWarning, Message: "the last registry cleanup failed: " + lastError,
			Fix: "check that the registry is reachable, then run mesh registry retain",
		}}, nil
	case state == api.RetentionPlanned && plan.Bytes+plan.Unnamed.Bytes >= garbageThreshold:
		return []api.Finding{{
			Check: "registry.garbage", Severity: extension.SeverityInfo, Count: plan.Goes,
			Message: fmt.Sprintf("%.1f GB in the registry can be reclaimed", float64(plan.Bytes+plan.Unnamed.Bytes)/1e9),
			Fix:     "mesh registry retain, or set retention=automatic on the controller",
		}}, nil
	}
	return nil, nil
}
