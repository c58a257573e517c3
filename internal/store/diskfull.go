package store

import (
	"errors"

	"github.com/jackc/pgx/v5/pgconn"
)

// DiskFull reports whether the database server failed for lack of disk space.
func DiskFull(err error) bool {
	pg, ok := errors.AsType[*pgconn.PgError](err)
	return ok && pg.Code == "53100"
}
