package appbackup

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Policy implements [extension.DataBackups].
func (*service) Policy(ctx context.Context, q extension.Queryer) (policy api.BackupPolicy, hasTarget bool, _ error) {
	err := q.QueryRow(ctx, `
SELECT coalesce((SELECT policy FROM mesh.backup_settings), jsonb_build_object('exclude', ARRAY(SELECT pattern FROM mesh.backup_exemptions))),
  EXISTS (SELECT FROM mesh.backup_settings)`).Scan(&policy, &hasTarget)
	if err != nil {
		return policy, false, fmt.Errorf("read the backup policy: %w", err)
	}
	return policy, hasTarget, nil
}
