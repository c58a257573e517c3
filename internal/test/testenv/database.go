package testenv

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/install/foundation"
	"github.com/mesh-control/mesh/internal/store"
)

const databasePassword = "test"

// Database creates an empty database and returns its superuser URL. It is dropped after the test, even if
// clients are still connected.
func Database(t testing.TB) string {
	t.Helper()
	return createDatabase(t, "template0")
}

// AwaitReadableEvents waits until the events and audit records that have been committed can be read. That requires
// all older transactions on the server to have ended, including those of other tests.
func AwaitReadableEvents(t testing.TB, pool *store.Pool) {
	t.Helper()
	var now string
	if err := pool.QueryRow(t.Context(), `SELECT pg_current_xact_id()::text`).Scan(&now); err != nil {
		t.Fatal(err)
	}
	Eventually(t, Timeout, "the events can be read", func() (readable bool) {
		err := pool.QueryRow(t.Context(), `SELECT $1::text::xid8 < pg_snapshot_xmin(pg_current_snapshot())`, now).Scan(&readable)
		return err == nil && readable
	})
}

// Template is a database that is prepared once per test binary and copied for each test. Store it in a
// package-level variable.
type Template struct {
	// Prepare populates the database at url, for example by migrating it. It must close its connections.
	Prepare func(ctx context.Context, url string) error

	once sync.Once
	name string
	err  error
}

// Migrated returns a template database whose schema is created by the given function.
func Migrated(migrate func(ctx context.Context, pool *store.Pool) error) *Template {
	return &Template{Prepare: func(ctx context.Context, url string) error {
		pool, err := store.Open(ctx, url)
		if err != nil {
			return err
		}
		defer pool.Close()
		return migrate(ctx, pool)
	}}
}

// Database returns the URL of a new copy of the template, which is dropped after the test.
func (p *Template) Database(t testing.TB) string {
	t.Helper()
	server := servers.postgres.getOrStart(t, startPostgres)
	p.once.Do(func() {
		ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
		defer cancel()
		name := nextDatabaseName()
		if p.err = execSQL(ctx, server, createDatabaseSQL(name, "template0")); p.err != nil {
			return
		}
		if p.err = p.Prepare(ctx, databaseURL(server, name)); p.err == nil {
			p.name = name
		}
	})
	if p.err != nil {
		t.Fatalf("testenv: prepare template database: %v", p.err)
	}
	return createDatabase(t, p.name)
}

// ControllerDatabase is like [Template.Database], but returns a [TunedURL] unless the test [runsAsInstalled].
func (p *Template) ControllerDatabase(t testing.TB) string {
	t.Helper()
	if runsAsInstalled(t) {
		return p.Database(t)
	}
	return TunedURL(t, p.Database(t))
}

// TunedURL changes the URL of a test database to save CPU time. It names the server's Unix socket, which needs no password. It
// also has each statement planned once: PostgreSQL would plan each of the first five executions, which takes longer than they do.
func TunedURL(t testing.TB, address string) string {
	t.Helper()
	server := servers.postgres.getOrStart(t, startPostgres)
	return address + "&" + url.Values{"host": {server.Dir}, "options": {"--plan_cache_mode=force_generic_plan"}}.Encode()
}

func createDatabase(t testing.TB, template string) string {
	t.Helper()
	server := servers.postgres.getOrStart(t, startPostgres)
	name := nextDatabaseName()
	if err := execSQL(t.Context(), server, createDatabaseSQL(name, template)); err != nil {
		t.Fatalf("testenv: %v", err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := execSQL(ctx, server, "DROP DATABASE "+name+" WITH (FORCE)"); err != nil {
			t.Errorf("testenv: %v", err)
		}
	})
	return databaseURL(server, name)
}

var databases atomic.Int64

func nextDatabaseName() string { return fmt.Sprintf("test_%d", databases.Add(1)) }

func createDatabaseSQL(name, template string) string {
	return fmt.Sprintf("CREATE DATABASE %s TEMPLATE %s STRATEGY FILE_COPY", name, template)
}

func databaseURL(server foundation.Postgres, name string) string {
	return server.URL(foundation.DefaultDatabaseUser, databasePassword, name)
}

func execSQL(ctx context.Context, server foundation.Postgres, sql string) error {
	conn, err := pgx.Connect(ctx, databaseURL(server, "postgres"))
	if err != nil {
		return fmt.Errorf("connect to the test PostgreSQL server: %w", err)
	}
	defer conn.Close(ctx)
	if _, err := conn.Exec(ctx, sql); err != nil {
		return fmt.Errorf("execute SQL statement %q: %w", sql, err)
	}
	return nil
}

// PrivateDatabase is a database on a server of its own, whose work can therefore be measured.
type PrivateDatabase struct {
	URL  string // of the superuser
	PID  int    // of the server's main process
	Stop func() // also deletes the data; the end of the test calls it too
}

// NewPrivateDatabase starts a server that has settings in addition to those of the shared one.
func NewPrivateDatabase(t testing.TB, settings map[string]string) PrivateDatabase {
	t.Helper()
	SkipShort(t)
	ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
	defer cancel()
	config, server, err := startPostgresWith(ctx, settings)
	if err != nil {
		t.Fatalf("testenv: %v", err)
	}
	stop := sync.OnceFunc(func() {
		server.kill()
		must(t, os.RemoveAll(config.Dir))
	})
	t.Cleanup(stop)
	return PrivateDatabase{URL: databaseURL(config, "postgres"), PID: server.cmd.Process.Pid, Stop: stop}
}

func startPostgres(ctx context.Context) (foundation.Postgres, error) {
	config, _, err := startPostgresWith(ctx, nil)
	return config, err
}

func startPostgresWith(ctx context.Context, settings map[string]string) (foundation.Postgres, *process, error) {
	config := foundation.Postgres{
		Password: databasePassword,
		Settings: map[string]string{
			"fsync": "off", "synchronous_commit": "off", "full_page_writes": "off",
			"max_connections": "300", "shared_buffers": "64MB", "autovacuum_naptime": "10s",
		},
	}
	maps.Copy(config.Settings, settings)
	if os.Geteuid() == 0 {
		config.User = "postgres" // the server refuses to run as root
	}
	dir, err := servers.tempDirInMemory("postgres")
	if err != nil {
		return config, nil, err
	}
	free, err := reservePorts(1)
	if err != nil {
		return config, nil, err
	}
	config.Dir, config.Port = dir, free[0]
	config.Settings["unix_socket_directories"] = dir
	if err := config.Init(ctx); err != nil {
		return config, nil, err
	}
	if err := trustSocket(dir); err != nil {
		return config, nil, err
	}
	command, err := config.Command()
	if err != nil {
		return config, nil, err
	}
	server, err := servers.startProcess(command, syscall.SIGQUIT)
	if err != nil {
		return config, nil, err
	}
	return config, server, server.waitReady(ctx, config.WaitReady)
}

// trustSocket lets clients of the Unix socket in without a password. Only the server's user and root can enter its directory.
func trustSocket(dir string) error {
	file := filepath.Join(dir, "data", "pg_hba.conf")
	rules, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	return os.WriteFile(file, append(rules, "local all all trust\n"...), 0o600)
}
