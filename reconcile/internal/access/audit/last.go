package audit

import (
	"context"
	"fmt"
	"time"

	"github.com/mesh-control/mesh/reconcile/extension"
)

// LastCall returns the time of the newest successful call whose method matches none of the SQL patterns, or the start of 1970.
func LastCall(ctx context.Context, q extension.Queryer, except []string) (at time.Time, _ error) {
	err := q.QueryRow(ctx, `
SELECT coalesce((SELECT at FROM mesh.audit_records WHERE outcome = $1 AND method NOT LIKE ALL($2) ORDER BY number DESC LIMIT 1), 'epoch')`,
		extension.AuditDone, except).Scan(&at)
	if err != nil {
		return at, fmt.Errorf("read the time of the last audited call: %w", err)
	}
	return at, nil
}
