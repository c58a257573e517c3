package inventory

import (
	"context"
	_ "embed"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// expiredInvitationTTL is how long an unused invitation is retained after it expires, so that a late join
// gets an "expired" error.
const expiredInvitationTTL = 24 * time.Hour

// pruneInvitations deletes unused invitations that expired more than expiredInvitationTTL ago.
func pruneInvitations(ctx context.Context, run *extension.Run, _ string) (string, error) {
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error {
		return store.Exec(ctx, tx, "delete expired invitations",
			`DELETE FROM mesh.invitations WHERE broker IS NULL AND expires_at < mesh.mesh_now() - $1::interval`, expiredInvitationTTL)
	})
}

//go:embed sql/prune_refused.sql
var pruneRefusedMessagesSQL string

// pruneRefusedMessages deletes one batch of old records of rejected broker messages and reports whether more
// may remain. It implements [extension.Extension.Prune].
func pruneRefusedMessages(ctx context.Context, _ *extension.Context, tx pgx.Tx, limits extension.PruneLimits) (bool, error) {
	pruned, err := tx.Exec(ctx, pruneRefusedMessagesSQL, limits.Batch, limits.Refused, limits.RefusedCount)
	if err != nil {
		return false, fmt.Errorf("delete old records of rejected broker messages: %w", err)
	}
	return pruned.RowsAffected() == int64(limits.Batch), nil
}
