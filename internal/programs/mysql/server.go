package mysql

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/programs/provider"
	"github.com/mesh-control/mesh/internal/programs/provider/grants"
)

// serverUID is the image's user mysql.
const serverUID = 999

// collationsOption keeps the default collations of MariaDB 10.
const collationsOption = "--loose-character-set-collations=utf8mb4=utf8mb4_general_ci,utf8mb3=utf8mb3_general_ci"

// server implements [provider.Server].
type server struct {
	client
	address                          string
	port, maxConnections, bufferPool int
	loginConnections                 int
	log                              *slog.Logger
	timeZonesDone                    bool // they are loaded, or the image has none
}

func newServer(data string, flags *flag.FlagSet, log *slog.Logger) provider.Server {
	s := &server{client: client{data}, log: log}
	flags.StringVar(&s.address, "address", "0.0.0.0", "IP address for clients")
	flags.IntVar(&s.port, "port", 3406, "port for clients")
	flags.IntVar(&s.maxConnections, "max-connections", 151, "maximum number of concurrent connections")
	flags.IntVar(&s.loginConnections, "login-connections", 0, "connection limit of each login; 0 is three quarters of the server's")
	flags.IntVar(&s.bufferPool, "buffer-pool", 128, "MiB of memory for InnoDB's cache")
	return s
}

// serverCommand gives each server its own directory for temporary tables, because one that starts deletes all that it finds there.
func serverCommand(ctx context.Context, program, directory string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, append([]string{"--no-defaults", "--datadir=" + directory, "--tmpdir=" + directory, "--skip-name-resolve"}, args...)...)
	cmd.Dir, cmd.SysProcAttr = "/", provider.AsUser(serverUID)
	return cmd
}

// initialise creates the server's directory atomically, unless it exists.
func (s *server) initialise(ctx context.Context) error {
	if files.Exists(s.serverDirectory()) {
		return nil
	}
	partial := s.serverDirectory() + ".partial"
	if err := errors.Join(os.RemoveAll(partial), os.Mkdir(partial, 0o700), os.Chown(partial, serverUID, serverUID)); err != nil {
		return err
	}
	install := serverCommand(ctx, "mariadb-install-db", partial, "--force", "--skip-test-db", "--auth-root-socket-user=root")
	if out, err := install.CombinedOutput(); err != nil {
		return fmt.Errorf("initialise MariaDB: %w: %s", err, out)
	}
	return provider.Rename(partial, s.serverDirectory())
}

func (s *server) Serve(ctx context.Context) error {
	if err := s.initialise(ctx); err != nil {
		return err
	}
	cmd := serverCommand(ctx, "mariadbd", s.serverDirectory(), "--socket="+s.socket(), "--pid-file=mariadb.pid",
		"--bind-address="+s.address, "--port="+strconv.Itoa(s.port),
		"--max-connections="+strconv.Itoa(s.maxConnections), "--innodb-buffer-pool-size="+strconv.Itoa(s.bufferPool)+"M",
		"--max-user-connections="+strconv.Itoa(cmp.Or(s.loginConnections, s.maxConnections*3/4)),
		"--character-set-server=utf8mb4", maxPacketOption, "--innodb-flush-log-at-trx-commit=1",
		// MariaDB 11 changed these defaults. New tables could then not be joined with old ones, and concurrent updates would fail.
		collationsOption, "--loose-innodb-snapshot-isolation=OFF",
		"--log-warnings=1",                // omits the health check's connections
		"--max-connect-errors=4294967295") // otherwise those would block the node's address
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	if err := cmd.Run(); ctx.Err() == nil {
		return errors.Join(errors.New("MariaDB has stopped"), err)
	}
	return nil
}

// Databases also loads the time zones, once the server has started and before any new login works.
func (s *server) Databases(ctx context.Context) ([]string, error) {
	names, err := s.query(ctx, "SHOW DATABASES")
	if err != nil {
		return nil, fmt.Errorf("%w: %w", grants.ErrUnreachable, err)
	}
	if !s.timeZonesDone {
		err := s.loadTimeZones(ctx)
		s.timeZonesDone = err == nil || errors.Is(err, exec.ErrNotFound)
		if err != nil {
			s.log.Error("named time zones may not work", "error", err)
		}
	}
	return names, nil
}

func (s *server) Check(ctx context.Context) error {
	_, err := s.query(ctx, "SELECT 1")
	return err
}

func (s *server) CreateDatabase(ctx context.Context, name string) error {
	return s.exec(ctx, "CREATE DATABASE IF NOT EXISTS "+quoteName(name))
}

func (s *server) DropDatabase(ctx context.Context, name string, users []string) error {
	statements := []string{"DROP DATABASE IF EXISTS " + quoteName(name), "DROP USER IF EXISTS " + loaderAccount(name)}
	for _, user := range users {
		statements = append(statements, "DROP USER IF EXISTS "+loginAccount(user))
	}
	return s.exec(ctx, statements...)
}

func (s *server) Enable(ctx context.Context, g grants.Grant) error {
	account := loginAccount(g.User)
	identified := account + " IDENTIFIED BY " + quoteLiteral(g.Password)
	extras, err := s.Extras(ctx, g.Database)
	if err != nil {
		return err
	}
	statements := []string{"CREATE USER IF NOT EXISTS " + identified, "ALTER USER " + identified + " ACCOUNT UNLOCK"}
	for _, database := range append(extras, g.Database) {
		statements = append(statements, grantAll(database, account))
	}
	// A mesh that was restored from a backup can issue a user's name again, for another database.
	granted, err := s.query(ctx, append(statements, "SELECT Db FROM mysql.db WHERE Host = '%' AND User = "+quoteLiteral(g.User))...)
	for _, pattern := range granted {
		// A restore may be recreating an extra database, so the list above can lack it.
		isExtra := strings.HasPrefix(pattern, privilegePattern(grants.ExtraName(g.Database, "")))
		if pattern != privilegePattern(g.Database) && !isExtra {
			err = errors.Join(err, s.exec(ctx, "REVOKE ALL ON "+quoteName(pattern)+".* FROM "+account))
		}
	}
	return err
}

func (s *server) Revoke(ctx context.Context, user string, disconnect bool) error {
	if err := s.exec(ctx, "ALTER USER IF EXISTS "+loginAccount(user)+" ACCOUNT LOCK"); err != nil || !disconnect {
		return err
	}
	return s.disconnect(ctx, equals("USER", user))
}
