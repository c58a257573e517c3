package store

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// Each of these functions prefixes its error with operation, such as "list the nodes".

type rowReader interface {
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
}

// Value returns the only column of a query's first row. Without a row, the error wraps [pgx.ErrNoRows].
func Value[T any](ctx context.Context, q rowReader, operation, sql string, args ...any) (T, error) {
	var value T
	if err := q.QueryRow(ctx, sql, args...).Scan(&value); err != nil {
		var none T
		return none, fmt.Errorf("%s: %w", operation, err)
	}
	return value, nil
}

type rowsReader interface {
	Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error)
}

// Rows returns all rows of a query. The result is empty, and not nil, if there are none.
func Rows[T any](ctx context.Context, q rowsReader, scan pgx.RowToFunc[T], operation, sql string, args ...any) ([]T, error) {
	rows, err := q.Query(ctx, sql, args...)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", operation, err)
	}
	all, err := pgx.CollectRows(rows, scan)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", operation, err)
	}
	return all, nil
}

type writer interface {
	Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error)
}

// Exec runs a statement whose result does not matter.
func Exec(ctx context.Context, w writer, operation, sql string, args ...any) error {
	if _, err := w.Exec(ctx, sql, args...); err != nil {
		return fmt.Errorf("%s: %w", operation, err)
	}
	return nil
}
