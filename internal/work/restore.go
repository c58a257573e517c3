package work

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
)

// ForgetWorkers ends the leases and membership of every worker. Call it on a restored database before a controller
// starts: the backup's workers are gone, and no work would run until their leases had expired.
func ForgetWorkers(ctx context.Context, tx pgx.Tx) error {
	return store.Exec(ctx, tx, "end the leases of the backed-up controllers",
		`UPDATE mesh.lease_expiry SET holder = '', worker = NULL, expires = '-infinity'; DELETE FROM mesh.workers`)
}
