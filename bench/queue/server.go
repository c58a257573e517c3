package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/install/foundation"
	"github.com/mesh-control/mesh/internal/store"
)

// server is a temporary PostgreSQL server with Mesh's usual settings, including synchronous commits.
type server struct {
	dir    string
	recipe foundation.Postgres
	cmd    *exec.Cmd
}

func startPostgresServer(ctx context.Context) (*server, error) {
	dir, err := os.MkdirTemp("", "mesh-bench-")
	if err != nil {
		return nil, err
	}
	s := &server{dir: dir, recipe: foundation.Postgres{Dir: filepath.Join(dir, "postgres"), Password: "bench"}}
	if err := s.startPostgres(ctx); err != nil {
		s.stop()
		return nil, fmt.Errorf("start PostgreSQL: %w", err)
	}
	return s, nil
}

func (s *server) startPostgres(ctx context.Context) error {
	if os.Geteuid() == 0 {
		s.recipe.User = "postgres" // PostgreSQL refuses to run as root; this user must be able to traverse dir
	}
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	s.recipe.Port = free.Addr().(*net.TCPAddr).Port
	if err := errors.Join(free.Close(), os.Chmod(s.dir, 0o711), os.Mkdir(s.recipe.Dir, 0o700), s.recipe.Init(ctx)); err != nil {
		return err
	}
	command, err := s.recipe.Command()
	if err != nil {
		return err
	}
	cmd, err := command.Cmd(context.WithoutCancel(ctx))
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	s.cmd = cmd
	return s.recipe.WaitReady(ctx)
}

func (s *server) createDatabase(ctx context.Context, name string) (string, error) {
	conn, err := pgx.Connect(ctx, s.databaseURL("postgres"))
	if err != nil {
		return "", err
	}
	defer conn.Close(ctx)
	if _, err := conn.Exec(ctx, "CREATE DATABASE "+name); err != nil {
		return "", fmt.Errorf("create database %s: %w", name, err)
	}
	dbConn, err := pgx.Connect(ctx, s.databaseURL(name))
	if err != nil {
		return "", err
	}
	defer dbConn.Close(ctx)
	_, err = dbConn.Exec(ctx, `CREATE TABLE effects (id bigserial PRIMARY KEY)`)
	return s.databaseURL(name), err
}

func (s *server) databaseURL(database string) string {
	return s.recipe.URL(foundation.DefaultDatabaseUser, s.recipe.Password, database)
}

func (s *server) stop() {
	if s.cmd != nil {
		_ = s.cmd.Process.Signal(syscall.SIGQUIT)
		_ = s.cmd.Wait()
	}
	_ = os.RemoveAll(s.dir)
}

// insertBenchmarkRow inserts one row. It is the whole workload of a job in the database write benchmark.
func insertBenchmarkRow(ctx context.Context, tx pgx.Tx) error {
	_, err := tx.Exec(ctx, `INSERT INTO effects DEFAULT VALUES`)
	return err
}

// size is the size of a table and its indexes in bytes.
type size struct{ beforeVacuum, afterVacuum int64 }

// tableSize vacuums a table and returns its sizes.
//
// By default, VACUUM leaves dead row pointers in place if they are on under 2% of the pages, as they are just after
// an autovacuum. It then cannot truncate the file, and an empty table keeps its largest size. INDEX_CLEANUP ON prevents that.
func tableSize(ctx context.Context, pool *store.Pool, table string) (s size, err error) {
	const sizeSQL = `SELECT pg_total_relation_size($1::regclass)`
	if err := pool.QueryRow(ctx, sizeSQL, table).Scan(&s.beforeVacuum); err != nil {
		return s, err
	}
	if _, err := pool.Exec(ctx, `VACUUM (INDEX_CLEANUP ON) `+table); err != nil {
		return s, err
	}
	err = pool.QueryRow(ctx, sizeSQL, table).Scan(&s.afterVacuum)
	return s, err
}
