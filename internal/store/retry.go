package store

import (
	"errors"

	"github.com/jackc/pgx/v5/pgconn"
)

// SQLSTATE codes with which PostgreSQL aborts a transaction in favour of a concurrent one.
const (
	serializationFailure = "40001"
	deadlockDetected     = "40P01"
)

// RetryTx calls transact, which runs one whole transaction, up to attempts times while it fails with a deadlock or a
// serialisation failure. It does not pause, because the other transaction proceeds as soon as this one is aborted.
func RetryTx(attempts int, transact func() error) error {
	for attempt := 1; ; attempt++ {
		if err := transact(); !isTxConflict(err) || attempt >= attempts {
			return err
		}
	}
}

func isTxConflict(err error) bool {
	var pg *pgconn.PgError
	return errors.As(err, &pg) && (pg.Code == serializationFailure || pg.Code == deadlockDetected)
}
