package approvals

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// formerIdentitySQL selects the operator that was installed with the mesh, and so has permissions without a role, if its last action
// was to create the operator $1. That is how mesh setup hands over to a workstation.
const formerIdentitySQL = `
SELECT ARRAY(SELECT name FROM mesh.operators WHERE actions <> '{}' AND (
  SELECT method = 'operators/add' AND 'operator/' || $1::text = ANY(resources)
  FROM mesh.audit_records WHERE caller = name ORDER BY number DESC LIMIT 1))`

// countOtherApprovers returns how many people besides the requester could approve a batch.
func countOtherApprovers(ctx context.Context, tx pgx.Tx, iam extension.IAM, requester string) (int, error) {
	approvers, err := iam.Who(ctx, tx, api.BatchApprove.Action)
	if err != nil {
		return 0, err
	}
	var excluded []string
	if slices.Contains(approvers, requester) {
		if err := tx.QueryRow(ctx, formerIdentitySQL, requester).Scan(&excluded); err != nil {
			return 0, err
		}
	}
	excluded = append(excluded, requester, api.InstallerOperator)
	others := slices.DeleteFunc(approvers, func(name string) bool { return slices.Contains(excluded, name) })
	return len(others), nil
}
