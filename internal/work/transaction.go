package work

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/mesh-control/mesh/internal/store"
)

// transaction is a pgx.Tx with after-commit hooks and statement batching. A savepoint passes its hooks to its
// parent when it is released, and drops them when it is rolled back.
//
// The round trip dominates the cost of a short statement. BEGIN is therefore sent with the first statement,
// and queued statements are sent with the next statement or the commit.
type transaction struct {
	pgx.Tx  // nil until BEGIN is sent
	conn    *pgxpool.Conn
	options pgx.TxOptions
	parent  *transaction
	hooks   []func()
	queued  []queuedStatement
	failed  error // error from a queued statement; prevents the commit
}

// queuedStatement is sent with the next statement or the commit, to save a round trip.
type queuedStatement struct {
	operation string // prefix for error messages
	sql       string
	args      []any
	into      []any // scan destinations, if the statement is a query
	received  *bool // set once the row has been scanned
}

// readResult reads the statement's result from its batch.
func (stmt queuedStatement) readResult(results pgx.BatchResults) error {
	if stmt.into != nil {
		err := results.QueryRow().Scan(stmt.into...)
		*stmt.received = err == nil
		return err
	}
	_, err := results.Exec()
	return err
}

// Transact runs fn in one READ COMMITTED transaction whose AfterCommit hooks run once it has
// committed.
func Transact(ctx context.Context, pool *store.Pool, fn func(tx pgx.Tx) error) error {
	return runInTransaction(ctx, pool, pgx.TxOptions{}, fn)
}

// TransactRead is like Transact, but the transaction is read-only and sees a single snapshot.
func TransactRead(ctx context.Context, pool *store.Pool, fn func(tx pgx.Tx) error) error {
	return runInTransaction(ctx, pool, pgx.TxOptions{IsoLevel: pgx.RepeatableRead, AccessMode: pgx.ReadOnly}, fn)
}

func runInTransaction(ctx context.Context, pool *store.Pool, options pgx.TxOptions, fn func(tx pgx.Tx) error) error {
	conn, err := pool.Acquire(ctx)
	if err != nil {
		return err
	}
	defer conn.Release()
	tx := &transaction{conn: conn, options: options}
	// Roll back on error or panic. This is a no-op after a commit.
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }()
	if err := fn(tx); err != nil {
		return err
	}
	return tx.Commit(ctx)
}

// AfterCommit runs hook after the outermost transaction of tx commits, and never after a rollback. It panics
// if tx does not come from Transact, because the hook would be lost.
func AfterCommit(tx pgx.Tx, hook func()) {
	t, ok := tx.(*transaction)
	if !ok {
		panic("work: AfterCommit needs a transaction opened by Transact")
	}
	t.hooks = append(t.hooks, hook)
}

// maxQueued is the number of queued statements at which [QueueExec] sends them, to bound their memory.
const maxQueued = 256

// QueueExec saves a round trip by delaying a write until tx's next statement or commit. The caller must not
// modify args until then.
//
// If the write fails, the next statement or commit returns the error, prefixed with operation.
//
// Only transactions from Transact can delay writes. In any other, the write runs immediately.
func QueueExec(ctx context.Context, tx pgx.Tx, operation, sql string, args ...any) error {
	if t, ok := tx.(*transaction); ok && t.Tx != closedTx {
		t.queued = append(t.queued, queuedStatement{operation: operation, sql: sql, args: args})
		if len(t.queued) >= maxQueued {
			return t.flush(ctx)
		}
		return nil
	}
	return store.Exec(ctx, tx, operation, sql, args...)
}

// QueueQueryRow is like [QueueExec], but for a query that returns one row. The row is scanned into the given
// destinations. Call wait before reading them: wait sends the query if it is still queued.
func QueueQueryRow(ctx context.Context, tx pgx.Tx, operation, sql string, into ...any) (wait func() error) {
	t, ok := tx.(*transaction)
	if !ok || t.Tx == closedTx {
		return func() error {
			if err := tx.QueryRow(ctx, sql).Scan(into...); err != nil {
				return fmt.Errorf("%s: %w", operation, err)
			}
			return nil
		}
	}
	received := new(bool)
	t.queued = append(t.queued, queuedStatement{operation: operation, sql: sql, into: into, received: received})
	return func() error {
		switch {
		case *received:
			return nil
		case t.failed != nil: // report the cause rather than "transaction is aborted"
			return t.failed
		}
		return t.flush(ctx)
	}
}

// sendWithQueued sends BEGIN (if not yet sent), the queued statements and callerBatch in one round trip. It
// returns only the results of callerBatch.
func (t *transaction) sendWithQueued(ctx context.Context, callerBatch *pgx.Batch) pgx.BatchResults {
	if err := ctx.Err(); err != nil { // return before taking the queued statements, so that a later call can still send them
		return pgx.FailedBatchResults(callerBatch, err)
	}
	batch, before := &pgx.Batch{}, t.queued
	begins := t.Tx == nil
	if begins {
		batch.BeginTx(t.options)
		before = append([]queuedStatement{{operation: "begin"}}, before...)
	}
	for _, stmt := range t.queued {
		batch.Queue(stmt.sql, stmt.args...)
	}
	t.queued = nil
	batch.QueuedQueries = append(batch.QueuedQueries, callerBatch.QueuedQueries...)
	var results pgx.BatchResults
	if begins {
		results = t.conn.SendBatch(ctx, batch)
		t.Tx = results.Tx()
	} else {
		results = t.Tx.SendBatch(ctx, batch)
	}
	for _, stmt := range before {
		if err := stmt.readResult(results); err != nil {
			_ = results.Close() // Close would only repeat err
			t.failed = wrapQueuedError(err, stmt, before)
			return pgx.FailedBatchResults(callerBatch, t.failed)
		}
	}
	return results
}

// wrapQueuedError prefixes err with the operation name of the statement that failed, which defaults to first.
//
// pgx reports a prepare or encode error at the start of the batch, whichever statement caused it. In that
// case the failed statement is looked up by its SQL text.
func wrapQueuedError(err error, first queuedStatement, all []queuedStatement) error {
	if unsent, ok := errors.AsType[pgx.ErrPreprocessingBatch](err); ok {
		err = unsent.Unwrap()
		at := slices.IndexFunc(all, func(stmt queuedStatement) bool { return stmt.sql == unsent.SQL() })
		if at < 0 {
			return err
		}
		first = all[at]
	}
	return fmt.Errorf("%s: %w", first.operation, err)
}

func (t *transaction) sendStatement(ctx context.Context, sql string, args ...any) pgx.BatchResults {
	batch := &pgx.Batch{}
	batch.Queue(sql, args...)
	return t.sendWithQueued(ctx, batch)
}

// isFlushed reports whether BEGIN and all queued statements have been sent.
func (t *transaction) isFlushed() bool { return t.Tx != nil && len(t.queued) == 0 }

// flush sends BEGIN and the queued statements, if any are pending.
func (t *transaction) flush(ctx context.Context) error {
	if t.isFlushed() {
		return nil
	}
	return t.sendWithQueued(ctx, &pgx.Batch{}).Close()
}

func (t *transaction) Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error) {
	if len(args) == 0 { // sql may contain several statements, which cannot be batched
		if err := t.flush(ctx); err != nil {
			return pgconn.CommandTag{}, err
		}
	}
	if t.isFlushed() {
		return t.Tx.Exec(ctx, sql, args...)
	}
	results := t.sendStatement(ctx, sql, args...)
	tag, err := results.Exec()
	return tag, cmp.Or(err, results.Close())
}

func (t *transaction) Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error) {
	if t.isFlushed() {
		return t.Tx.Query(ctx, sql, args...)
	}
	results := t.sendStatement(ctx, sql, args...)
	rows, err := results.Query()
	if err != nil {
		_ = results.Close() // Close would only repeat err
		return rows, err
	}
	return &lastRows{Rows: rows, results: results}, nil
}

func (t *transaction) QueryRow(ctx context.Context, sql string, args ...any) pgx.Row {
	if t.isFlushed() {
		return t.Tx.QueryRow(ctx, sql, args...)
	}
	return lastRow{t.sendStatement(ctx, sql, args...)}
}

func (t *transaction) SendBatch(ctx context.Context, batch *pgx.Batch) pgx.BatchResults {
	if t.isFlushed() {
		return t.Tx.SendBatch(ctx, batch)
	}
	return t.sendWithQueued(ctx, batch)
}

func (t *transaction) CopyFrom(ctx context.Context, table pgx.Identifier, columns []string, rows pgx.CopyFromSource) (int64, error) {
	if err := t.flush(ctx); err != nil {
		return 0, err
	}
	return t.Tx.CopyFrom(ctx, table, columns, rows)
}

func (t *transaction) Prepare(ctx context.Context, name, sql string) (*pgconn.StatementDescription, error) {
	if err := t.flush(ctx); err != nil {
		return nil, err
	}
	return t.Tx.Prepare(ctx, name, sql)
}

func (t *transaction) LargeObjects() pgx.LargeObjects {
	_ = t.flush(context.Background()) // safe to ignore: Commit returns the same error
	return t.Tx.LargeObjects()
}

// Conn returns the underlying connection, or nil after the transaction has ended. If the transaction failed
// to start, Conn returns a closed connection. The caller's statements then fail instead of silently running
// outside a transaction.
func (t *transaction) Conn() *pgx.Conn {
	if t.Tx == closedTx {
		return nil
	}
	conn := t.conn.Conn()
	if err := t.flush(context.Background()); err != nil || conn.PgConn().TxStatus() == 'I' {
		_ = conn.Close(context.Background())
	}
	return conn
}

// Begin opens a savepoint.
func (t *transaction) Begin(ctx context.Context) (pgx.Tx, error) {
	if err := t.flush(ctx); err != nil {
		return nil, err
	}
	inner, err := t.Tx.Begin(ctx)
	if err != nil {
		return nil, err
	}
	return &transaction{Tx: inner, conn: t.conn, parent: t}, nil
}

// closedTx replaces the underlying transaction after a commit or rollback, so that further use returns
// pgx.ErrTxClosed.
var closedTx = func() pgx.Tx {
	batch := &pgx.Batch{}
	batch.BeginTx(pgx.TxOptions{})
	return pgx.FailedBatchResults(batch, pgx.ErrTxClosed).Tx()
}()

func (t *transaction) Rollback(ctx context.Context) error {
	begun := t.Tx
	if len(t.queued) > 0 && t.failed == nil { // fail the queued statements, so that reading their results returns an error
		t.failed = pgx.ErrTxClosed
	}
	t.Tx, t.queued = closedTx, nil
	if begun == nil {
		return nil
	}
	return begun.Rollback(ctx)
}

// Commit releases the savepoint if t is nested. Otherwise it commits and runs the [AfterCommit] hooks.
func (t *transaction) Commit(ctx context.Context) error {
	if err := t.commit(ctx); err != nil {
		return err
	}
	hooks := t.hooks
	t.Tx, t.hooks = closedTx, nil
	if t.parent != nil {
		t.parent.hooks = append(t.parent.hooks, hooks...)
		return nil
	}
	t.conn.Release() // release first, because an after-commit hook may need a connection from the pool
	for _, hook := range hooks {
		hook()
	}
	return nil
}

func (t *transaction) commit(ctx context.Context) error {
	switch {
	case t.failed != nil:
		return t.failed
	case t.parent != nil:
		if err := t.flush(ctx); err != nil {
			return err
		}
		return t.Tx.Commit(ctx)
	case len(t.queued) > 0:
		return t.sendStatement(ctx, "commit").Close()
	case t.Tx == nil: // no statement was sent
		return nil
	}
	return t.Tx.Commit(ctx)
}

// lastRows holds the result rows of the last statement in a pgx batch. Its Close method also closes the
// batch.
type lastRows struct {
	pgx.Rows
	results pgx.BatchResults
	err     error
}

func (r *lastRows) Next() bool {
	more := r.Rows.Next()
	if !more {
		r.Close()
	}
	return more
}

func (r *lastRows) Close() {
	r.Rows.Close()
	r.err = r.results.Close()
}

func (r *lastRows) Err() error { return cmp.Or(r.Rows.Err(), r.err) }

// lastRow is the single-row result of a batch's last statement. Scanning it closes the batch.
type lastRow struct{ results pgx.BatchResults }

func (r lastRow) Scan(into ...any) error {
	return cmp.Or(r.results.QueryRow().Scan(into...), r.results.Close())
}
