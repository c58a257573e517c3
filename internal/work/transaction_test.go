package work

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

const insertSQL = `INSERT INTO mesh.effects (worker, key) VALUES ($1, 'queued')`

func TestQueuedStatementsRunBeforeNextStatement(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	const count = `SELECT count(*) FROM mesh.effects`
	for name, next := range map[string]func(tx pgx.Tx) (seen int, err error){
		"QueryRow": func(tx pgx.Tx) (seen int, err error) {
			err = tx.QueryRow(t.Context(), count).Scan(&seen)
			return seen, err
		},
		"Query": func(tx pgx.Tx) (int, error) {
			rows, err := tx.Query(t.Context(), count)
			if err != nil {
				return 0, err
			}
			return pgx.CollectExactlyOneRow(rows, pgx.RowTo[int])
		},
		"Exec": func(tx pgx.Tx) (int, error) {
			tag, err := tx.Exec(t.Context(), `UPDATE mesh.effects SET epoch = 1`)
			return int(tag.RowsAffected()), err
		},
		"SendBatch": func(tx pgx.Tx) (seen int, err error) {
			batch := &pgx.Batch{}
			batch.Queue(count).QueryRow(func(row pgx.Row) error { return row.Scan(&seen) })
			err = tx.SendBatch(t.Context(), batch).Close()
			return seen, err
		},
		"Begin": func(tx pgx.Tx) (seen int, err error) {
			savepoint, err := tx.Begin(t.Context())
			if err != nil {
				return 0, err
			}
			if err := savepoint.Rollback(t.Context()); err != nil {
				return 0, err
			}
			err = tx.QueryRow(t.Context(), count).Scan(&seen)
			return seen, err
		},
		"CopyFrom": func(tx pgx.Tx) (seen int, err error) {
			rows := pgx.CopyFromRows([][]any{{"copied"}})
			if _, err := tx.CopyFrom(t.Context(), pgx.Identifier{"mesh", "effects"}, []string{"worker"}, rows); err != nil {
				return 0, err
			}
			err = tx.QueryRow(t.Context(), `SELECT count(*) FROM mesh.effects WHERE id < (SELECT id FROM mesh.effects WHERE worker = 'copied')`).Scan(&seen)
			return seen, err
		},
	} {
		errRollback := errors.New("roll back")
		err := Transact(t.Context(), b.Pool, func(tx pgx.Tx) error {
			for _, worker := range []string{"first", "second"} {
				if err := QueueExec(t.Context(), tx, "insert effect", insertSQL, worker); err != nil {
					return err
				}
			}
			if seen, err := next(tx); err != nil || seen != 2 {
				t.Errorf("%s saw %d rows (%v), want the 2 queued rows", name, seen, err)
			}
			return errRollback
		})
		if !errors.Is(err, errRollback) {
			t.Errorf("%s: error = %v, want the callback's error", name, err)
		}
	}
	if n := queryValue[int](b, count); n != 0 {
		t.Errorf("%d rows after rollback, want 0", n)
	}
}

func TestAheadDeliversQueryResult(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	const now = `SELECT 7, now()`
	for name, between := range map[string]func(tx pgx.Tx) error{
		"nothing":            func(pgx.Tx) error { return nil },
		"a query":            func(tx pgx.Tx) error { return tx.QueryRow(t.Context(), `SELECT 1`).Scan(new(int)) },
		"a queued statement": func(tx pgx.Tx) error { return QueueExec(t.Context(), tx, "insert effect", insertSQL, "a") },
		"a savepoint": func(tx pgx.Tx) error {
			savepoint, err := tx.Begin(t.Context())
			return errors.Join(err, savepoint.Rollback(t.Context()))
		},
	} {
		var seven int
		var at time.Time
		err := Transact(t.Context(), b.Pool, func(tx pgx.Tx) error {
			wait := QueueQueryRow(t.Context(), tx, "prefetch", now, &seven, &at)
			return errors.Join(between(tx), wait())
		})
		if err != nil || seven != 7 || at.IsZero() {
			t.Errorf("with %s in between: got %d, %s, %v; want 7 and a timestamp", name, seven, at, err)
		}
	}
	err := Transact(t.Context(), b.Pool, func(tx pgx.Tx) error {
		wait := QueueQueryRow(t.Context(), tx, "prefetch", `SELECT 1 / 0`, new(int))
		return errors.Join(wait(), wait())
	})
	if err == nil || !strings.Contains(err.Error(), "prefetch: ") || strings.Contains(err.Error(), "aborted") {
		t.Errorf("error = %v, want the query's own error with its prefix", err)
	}
	var wait func() error
	err = Transact(t.Context(), b.Pool, func(tx pgx.Tx) error {
		savepoint, err := tx.Begin(t.Context())
		wait = QueueQueryRow(t.Context(), savepoint, "prefetch", now, new(int), new(time.Time))
		return errors.Join(err, savepoint.Rollback(t.Context()))
	})
	if err != nil || wait() == nil {
		t.Errorf("Transact() = %v; want nil, and an error from waiting for a rolled-back query", err)
	}
}

func TestQueuedStatementsFollowSavepointOutcome(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	failure := errors.New("no")
	err := Transact(t.Context(), b.Pool, func(tx pgx.Tx) error {
		err := pgx.BeginFunc(t.Context(), tx, func(savepoint pgx.Tx) error {
			return errors.Join(QueueExec(t.Context(), savepoint, "insert effect", insertSQL, "dropped"), failure)
		})
		if !errors.Is(err, failure) {
			t.Error(err)
		}
		err = pgx.BeginFunc(t.Context(), tx, func(savepoint pgx.Tx) error {
			return QueueExec(t.Context(), savepoint, "insert effect", insertSQL, "inner")
		})
		return errors.Join(err, QueueExec(t.Context(), tx, "insert effect", insertSQL, "outer"))
	})
	if err != nil {
		t.Fatal(err)
	}
	if got := queryValue[string](b, `SELECT string_agg(worker, ' ' ORDER BY id) FROM mesh.effects`); got != "inner outer" {
		t.Errorf("%q was written, want inner and outer", got)
	}
}

func TestQueuedStatementErrorNamesOperation(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	for name, next := range map[string]func(tx pgx.Tx) error{
		"Commit": func(pgx.Tx) error { return nil },
		"QueryRow": func(tx pgx.Tx) error {
			var one int
			return tx.QueryRow(t.Context(), `SELECT 1`).Scan(&one)
		},
		"Query": func(tx pgx.Tx) error {
			rows, err := tx.Query(t.Context(), `SELECT 1`)
			rows.Close()
			return errors.Join(err, rows.Err())
		},
		"SendBatch": func(tx pgx.Tx) error {
			batch := &pgx.Batch{}
			batch.Queue(`SELECT 1`)
			return tx.SendBatch(t.Context(), batch).Close()
		},
	} {
		ran := false
		err := Transact(t.Context(), b.Pool, func(tx pgx.Tx) error {
			AfterCommit(tx, func() { ran = true })
			if err := QueueExec(t.Context(), tx, "insert effect", `INSERT INTO mesh.effects (id) VALUES (NULL)`); err != nil {
				return err
			}
			return next(tx)
		})
		var pgErr *pgconn.PgError
		if !errors.As(err, &pgErr) || pgErr.Code != "23502" || !strings.HasPrefix(err.Error(), "insert effect: ") || ran {
			t.Errorf("%s: error = %v, hook ran = %v; want a prefixed not-null violation and no hook", name, err, ran)
		}
	}
}

func TestFailedQueuedStatementRollsBackOnlyItsSavepoint(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	err := Transact(t.Context(), b.Pool, func(tx pgx.Tx) error {
		err := pgx.BeginFunc(t.Context(), tx, func(savepoint pgx.Tx) error {
			return QueueExec(t.Context(), savepoint, "insert effect", `INSERT INTO mesh.effects (id) VALUES (NULL)`)
		})
		if err == nil {
			t.Error("savepoint was released, want an error")
		}
		return QueueExec(t.Context(), tx, "insert effect", insertSQL, "outer")
	})
	if got := queryValue[string](b, `SELECT string_agg(worker, ' ') FROM mesh.effects`); err != nil || got != "outer" {
		t.Errorf("rows = %q, error = %v; want outer", got, err)
	}
}

// BEGIN must be sent with the first statement, whichever method sends it.
func TestFirstStatementRunsInTransaction(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	const isolation = `SELECT current_setting('transaction_isolation') || ' ' || current_setting('transaction_read_only') || $1::text`
	for name, first := range map[string]func(tx pgx.Tx) (string, error){
		"QueryRow": func(tx pgx.Tx) (mode string, err error) {
			err = tx.QueryRow(t.Context(), isolation, "").Scan(&mode)
			return mode, err
		},
		"Query": func(tx pgx.Tx) (string, error) {
			rows, err := tx.Query(t.Context(), isolation, "")
			if err != nil {
				return "", err
			}
			return pgx.CollectExactlyOneRow(rows, pgx.RowTo[string])
		},
		"SendBatch": func(tx pgx.Tx) (mode string, err error) {
			batch := &pgx.Batch{}
			batch.Queue(isolation, "").QueryRow(func(row pgx.Row) error { return row.Scan(&mode) })
			err = tx.SendBatch(t.Context(), batch).Close()
			return mode, err
		},
		"Conn": func(tx pgx.Tx) (mode string, err error) {
			err = tx.Conn().QueryRow(t.Context(), isolation, "").Scan(&mode)
			return mode, err
		},
	} {
		var mode string
		err := TransactRead(t.Context(), b.Pool, func(tx pgx.Tx) (err error) {
			mode, err = first(tx)
			return err
		})
		if err != nil || mode != "repeatable read on" {
			t.Errorf("%s: mode = %q, %v; want repeatable read and read-only", name, mode, err)
		}
	}
	err := TransactRead(t.Context(), b.Pool, func(tx pgx.Tx) error {
		_, err := tx.Exec(t.Context(), insertSQL, "nobody")
		return err
	})
	var pgErr *pgconn.PgError
	if !errors.As(err, &pgErr) || pgErr.Code != "25006" {
		t.Errorf("write in TransactRead: error = %v, want SQLSTATE 25006", err)
	}
	if err := Transact(t.Context(), b.Pool, func(pgx.Tx) error { return nil }); err != nil {
		t.Errorf("empty transaction: %v", err)
	}
}

// A connection must remain reusable after a commit that was batched with queued statements.
func TestBatchedCommitReturnsConnectionToPool(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	for range 3 * b.Config().MaxConns {
		if err := Transact(t.Context(), b.Pool, func(tx pgx.Tx) error { return QueueExec(t.Context(), tx, "insert effect", insertSQL, "w") }); err != nil {
			t.Fatal(err)
		}
	}
	if n := queryValue[int](b, `SELECT count(*) FROM mesh.effects`); n != int(3*b.Config().MaxConns) {
		t.Errorf("%d rows, want one per transaction", n)
	}
	if opened := b.Stat().NewConnsCount(); opened > int64(b.Config().MaxConns) {
		t.Errorf("opened %d connections, want at most the pool size", opened)
	}
}

// If one statement cannot be prepared or encoded, the whole batch fails. The error must identify that
// statement and prevent the commit.
func TestUnsendableStatementPreventsCommit(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	for name, c := range map[string]struct {
		sql   string
		arg   any
		where string // WHERE clause of the UPDATE that runs after sql is queued
		want  string
	}{
		"invalid queued SQL":      {`INSERT INTO mesh.nothing VALUES ($1)`, 1, "true", "insert effect: "},
		"invalid queued argument": {insertSQL, make(chan int), "true", "insert effect: "},
		"invalid next statement":  {insertSQL, "w", "nobody", "ERROR: column "},
	} {
		err := Transact(t.Context(), b.Pool, func(tx pgx.Tx) error {
			err := QueueExec(t.Context(), tx, "insert effect", c.sql, c.arg)
			if err != nil {
				return err
			}
			if _, err = tx.Exec(t.Context(), `UPDATE mesh.effects SET epoch = $1 WHERE `+c.where, 1); err == nil {
				t.Errorf("%s: Exec succeeded, want an error", name)
			}
			return nil // ignore the error and try to commit
		})
		if err == nil || !strings.HasPrefix(err.Error(), c.want) {
			t.Errorf("%s: error = %v, want prefix %q", name, err, c.want)
		}
	}
	if n := queryValue[int](b, `SELECT count(*) FROM mesh.effects`); n != 0 {
		t.Errorf("%d rows were written, want 0", n)
	}
}

func TestFinishedTransactionRejectsStatements(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	var finished pgx.Tx
	for name, fn := range map[string]func(tx pgx.Tx) error{
		"empty commit":                 func(pgx.Tx) error { return nil },
		"commit with queued statement": func(tx pgx.Tx) error { return QueueExec(t.Context(), tx, "insert effect", insertSQL, "w") },
		"commit after Exec": func(tx pgx.Tx) error {
			_, err := tx.Exec(t.Context(), insertSQL, "w")
			return err
		},
		"empty rollback": func(pgx.Tx) error { return errors.New("no") },
		"rollback after Exec": func(tx pgx.Tx) error {
			_, err := tx.Exec(t.Context(), insertSQL, "w")
			return errors.Join(err, errors.New("no"))
		},
	} {
		_ = Transact(t.Context(), b.Pool, func(tx pgx.Tx) error { finished = tx; return fn(tx) })
		if _, err := finished.Exec(t.Context(), insertSQL, "late"); !errors.Is(err, pgx.ErrTxClosed) {
			t.Errorf("%s: Exec() = %v, want ErrTxClosed", name, err)
		}
		if err := QueueExec(t.Context(), finished, "insert effect", insertSQL, "late"); !errors.Is(err, pgx.ErrTxClosed) {
			t.Errorf("%s: Owe() = %v, want ErrTxClosed", name, err)
		}
		if finished.Conn() != nil {
			t.Errorf("%s: Conn() returned a released connection, want nil", name)
		}
	}
}

// The transaction must release its connection before after-commit hooks run, because a hook may need the
// pool's only connection.
func TestHooksRunAfterConnectionIsReleased(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	err := Transact(t.Context(), b.Pool, func(tx pgx.Tx) error {
		AfterCommit(tx, func() {
			if n := b.Stat().AcquiredConns(); n != 0 {
				t.Errorf("%d connections in use during the hook, want 0", n)
			}
		})
		return QueueExec(t.Context(), tx, "insert effect", insertSQL, "w")
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestCancelledContextKeepsQueuedStatements(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	err := Transact(t.Context(), b.Pool, func(tx pgx.Tx) error {
		for range 2 { // the first iteration starts before BEGIN is sent, the second after
			if err := QueueExec(t.Context(), tx, "insert effect", insertSQL, "queued"); err != nil {
				return err
			}
			if _, err := tx.Exec(cancelled, insertSQL, "late"); !errors.Is(err, context.Canceled) {
				t.Errorf("Exec() = %v, want context.Canceled", err)
			}
			if _, err := tx.Exec(t.Context(), insertSQL, "direct"); err != nil {
				return err
			}
		}
		return nil
	})
	if got := queryValue[string](b, `SELECT string_agg(worker, ' ' ORDER BY id) FROM mesh.effects`); err != nil || got != "queued direct queued direct" {
		t.Errorf("rows = %q, error = %v; want queued direct queued direct", got, err)
	}
}

func TestConnDoesNotAutocommitAfterFailedBegin(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	err := Transact(t.Context(), b.Pool, func(tx pgx.Tx) error {
		if _, err := tx.Exec(t.Context(), `SELEC $1`, 1); err == nil {
			t.Error("invalid SQL succeeded, want an error")
		}
		if _, err := tx.Conn().Exec(t.Context(), insertSQL, "escaped"); err == nil {
			t.Error("write through Conn succeeded, want an error")
		}
		return errors.New("roll back")
	})
	if n := queryValue[int](b, `SELECT count(*) FROM mesh.effects`); err == nil || n != 0 {
		t.Errorf("got %d rows and error %v, want no rows and an error", n, err)
	}
}
