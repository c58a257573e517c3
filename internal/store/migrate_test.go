package store_test

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
)

func TestMigrateRetriesDeadlocksUpToALimit(t *testing.T) {
	t.Parallel()
	pool := openTestPool(t)
	migrate := func(name string, deadlocks int) error {
		return store.Migrate(t.Context(), pool, "mesh", []store.Migration{{Name: name, Func: func(ctx context.Context, tx pgx.Tx) error {
			if deadlocks == 0 {
				return nil
			}
			deadlocks--
			_, err := tx.Exec(ctx, `DO $$ BEGIN RAISE deadlock_detected; END $$`)
			return err
		}}})
	}
	if err := migrate("a/0001_x", 2); err != nil {
		t.Errorf("error after 2 deadlocks = %v, want none", err)
	}
	if err := migrate("a/0002_y", 100); err == nil {
		t.Error("Migrate retried 100 deadlocks, want an error")
	}
}
