package audit

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Numbers of records in a response.
const (
	defaultListLimit = 50
	maxListLimit     = 500
)

// listAuditRecords returns the records that name a resource in the caller's scope, without their other resources.
func listAuditRecords(ctx context.Context, c *extension.MethodContext, in api.AuditListIn) (api.AuditListOut, error) {
	hidden := func(resource string) bool {
		kind, id, _ := strings.Cut(resource, "/")
		return !c.Scope.Covers(kind, id)
	}
	limit, resources := min(cmp.Or(max(in.Limit, 0), defaultListLimit), maxListLimit), c.Scope.Names()
	if in.Resource != "" {
		resources = slices.DeleteFunc([]string{in.Resource}, hidden)
	}
	rows, err := c.Tx.Query(ctx, `
SELECT number, at, caller, method, resources, outcome FROM mesh.audit_records
WHERE number < coalesce(nullif($1::bigint, 0), 9223372036854775807) AND $2 IN ('', caller) AND ($3::text[] IS NULL OR resources && $3)
ORDER BY number DESC LIMIT $4`, in.Before, in.Caller, resources, limit+1)
	if err != nil {
		return api.AuditListOut{}, fmt.Errorf("list audit records: %w", err)
	}
	records, err := pgx.CollectRows(rows, pgx.RowToStructByPos[api.AuditRecord])
	if err != nil {
		return api.AuditListOut{}, err
	}
	for i, r := range records {
		records[i].At, records[i].Resources = r.At.UTC(), slices.DeleteFunc(r.Resources, hidden)
	}
	return api.AuditListOut{Records: records[:min(len(records), limit)], More: len(records) > limit}, nil
}
