// Package store connects to PostgreSQL, Mesh's source of truth, and migrates its schemas.
//
// A [Pool] is a pgx pool whose idle transactions time out, because they block vacuum and slow down busy
// tables. [Migrate] applies migrations under an advisory lock and records them in an append-only table.
package store

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/mesh-control/mesh/internal/backoff"
)

// Pool is a pgx pool with a transaction helper.
type Pool struct {
	*pgxpool.Pool
}

const applicationName = "mesh"

// Open connects to the database at url (postgres://…) and pings it. ctx limits only this first connection;
// the pool reconnects automatically after a server restart. If url lists several hosts, the pool follows the primary.
func Open(ctx context.Context, url string) (*Pool, error) {
	config, err := parseConfig(url)
	if err != nil {
		return nil, fmt.Errorf("open database: %w", err)
	}
	config.ConnConfig.Tracer = queryCounter{}
	// A server process caches the plans of all statements that it has run, which is about 18 MiB after a deploy.
	config.MaxConnIdleTime, config.MaxConnLifetime, config.MaxConnLifetimeJitter = 20*time.Second, 90*time.Second, 15*time.Second
	config.HealthCheckPeriod = 15 * time.Second
	pool, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		return nil, fmt.Errorf("open database %s: %w", addressWithoutPassword(config), err)
	}
	if err := pool.Ping(ctx); err != nil {
		pool.Close()
		return nil, fmt.Errorf("open database %s: %w", addressWithoutPassword(config), err)
	}
	return &Pool{Pool: pool}, nil
}

// useFasterJSON replaces encoding/json for jsonb values with a package that behaves the same, and decodes twice as fast.
func useFasterJSON(_ context.Context, conn *pgx.Conn) error {
	codec := &pgtype.JSONBCodec{Marshal: json.Marshal, Unmarshal: json.Unmarshal}
	conn.TypeMap().RegisterType(&pgtype.Type{Name: "jsonb", OID: pgtype.JSONBOID, Codec: codec})
	return nil
}

func addressWithoutPassword(config *pgxpool.Config) string {
	c := config.ConnConfig
	return fmt.Sprintf("%s@%s/%s", c.User, strings.Join(serverAddresses(&c.Config), ","), c.Database)
}

// WaitOpen is like Open, but retries every second while the database is unreachable, until ctx is done.
func WaitOpen(ctx context.Context, url string) (*Pool, error) {
	return backoff.RetryValue(ctx, backoff.Policy{
		Delay: time.Second, Retryable: func(err error) bool { return Unreachable(err) && !LoginRefused(err) },
	}, func() (*Pool, error) { return Open(ctx, url) })
}

// LoginRefused reports whether the server rejected the user or the password.
func LoginRefused(err error) bool {
	var pg *pgconn.PgError
	return errors.As(err, &pg) && strings.HasPrefix(pg.Code, "28")
}

// Unreachable reports whether err means that the server is down, starting or stopping, so that a retry may
// succeed. It includes a refused login, because a process with a changed password is about to be replaced. A caller
// that is starting up should stop for [LoginRefused].
func Unreachable(err error) bool {
	if _, ok := errors.AsType[*pgconn.ConnectError](err); ok {
		if pg, ok := errors.AsType[*pgconn.PgError](err); ok {
			return pg.Code[:2] == "57" || pg.Code[:2] == "53" || pg.Code[:2] == "08" || LoginRefused(err)
		}
		return true
	}
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok {
		return pg.Code[:2] == "57" || pg.Code[:2] == "08"
	}
	return pgconn.SafeToRetry(err) || isConnectionLost(err)
}

// isConnectionLost reports whether a connection closed during a query, as when the server is killed or loses power.
// It excludes HTTP errors, which cannot come from the database.
func isConnectionLost(err error) bool {
	var httpErr *url.Error
	return !errors.As(err, &httpErr) &&
		slices.ContainsFunc(connectionErrors, func(lost error) bool { return errors.Is(err, lost) })
}

var connectionErrors = []error{
	io.ErrUnexpectedEOF, syscall.ECONNRESET, syscall.EPIPE, syscall.ETIMEDOUT, syscall.EHOSTUNREACH, syscall.ENETUNREACH,
}

// SanitizeText removes NUL bytes and replaces invalid UTF-8, neither of which a PostgreSQL text column accepts.
func SanitizeText(text string) string {
	return strings.ToValidUTF8(strings.ReplaceAll(text, "\x00", ""), "\uFFFD")
}

// Tx runs fn in one READ COMMITTED transaction: committed when fn returns nil, rolled back
// when it returns an error or panics.
func (p *Pool) Tx(ctx context.Context, fn func(tx pgx.Tx) error) error {
	return pgx.BeginFunc(ctx, p.Pool, fn)
}

// ReadTx runs fn in a read-only transaction that sees one snapshot.
func (p *Pool) ReadTx(ctx context.Context, fn func(tx pgx.Tx) error) error {
	options := pgx.TxOptions{IsoLevel: pgx.RepeatableRead, AccessMode: pgx.ReadOnly}
	return pgx.BeginTxFunc(ctx, p.Pool, options, fn)
}
