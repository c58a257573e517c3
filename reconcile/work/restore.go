package work

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// ForgetWorkers ends the leases and membership of every worker. Call it on a restored database before a controller
// starts: the backup's workers are gone, and no work would run until their leases had expired.
func ForgetWorkers(ctx context.Context, tx pgx.Tx) error {
	_, err := tx.Exec(ctx, `UPDATE mesh.lease_expiry SET holder = '', worker = NULL, expires = '-infinity'; DELETE FROM mesh.workers`)
	if err != nil {
		return fmt.Errorf("end the leases of the backed-up controllers: %w", err)
	}
	return nil
}
