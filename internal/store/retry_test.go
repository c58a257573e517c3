package store_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mesh-control/mesh/internal/store"
)

func TestRetryTxRepeatsOnlyConflicts(t *testing.T) {
	for _, c := range []struct {
		code                string
		failures, wantCalls int
	}{
		{"40P01", 0, 1},
		{"40P01", 2, 3},
		{"40001", 1, 2},
		{"40P01", 10, 3},
		{"23505", 1, 1},
	} {
		failure, calls := fmt.Errorf("update: %w", &pgconn.PgError{Code: c.code}), 0
		err := store.RetryTx(3, func() error {
			if calls++; calls <= c.failures {
				return failure
			}
			return nil
		})
		wantErr := failure
		if c.wantCalls > c.failures {
			wantErr = nil
		}
		if calls != c.wantCalls || !errors.Is(err, wantErr) {
			t.Errorf("%d failures with %s: RetryTx = %v after %d calls, want %v after %d", c.failures, c.code, err, calls, wantErr, c.wantCalls)
		}
	}
}
