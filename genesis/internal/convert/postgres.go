package convert

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

//go:embed reindex.sql
var reindexScript string

// sessionOptions override the settings that a database's owner may have given it.
const sessionOptions = "-c search_path=pg_catalog -c role=none -c statement_timeout=0 -c default_transaction_read_only=off"

// cluster is a PostgreSQL data directory.
type cluster struct {
	converter
	version, dir string
}

func (p cluster) bin() string { return "/usr/lib/postgresql/" + p.version + "/bin" }

// environment selects a socket at which neither the provisioner nor a backup looks.
func (p cluster) environment() []string {
	return append(os.Environ(), "PGDATA="+p.dir, "PGHOST=/tmp", "PGUSER=postgres")
}

func (p cluster) command(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := command(ctx, serverUID, "/tmp", filepath.Join(p.bin(), program), args...)
	cmd.Env = p.environment()
	return cmd
}

// query runs a psql script, and returns the values that it prints.
func (p cluster) query(ctx context.Context, database, script string) ([]string, error) {
	var out strings.Builder
	cmd := p.command(ctx, "psql", "-XqAt0", "--set=ON_ERROR_STOP=1")
	cmd.Env = append(cmd.Env, "PGDATABASE="+database, "PGOPTIONS="+sessionOptions) // as an argument, a name could be a connection string
	cmd.Stdin, cmd.Stdout = strings.NewReader(script), &out
	err := p.run(cmd)
	return strings.FieldsFunc(out.String(), func(r rune) bool { return r == 0 }), err
}

// removePostgresLock removes the lock of a server that was killed. Its PID may belong to another process of the restarted container.
func removePostgresLock(dir string) error { return os.RemoveAll(filepath.Join(dir, "postmaster.pid")) }

func (p cluster) whileRunning(ctx context.Context, use func() error) error {
	socketLocks, err := filepath.Glob("/tmp/.s.PGSQL.*.lock")
	for _, name := range socketLocks {
		err = errors.Join(err, os.Remove(name))
	}
	if err := errors.Join(err, removePostgresLock(p.dir)); err != nil {
		return err
	}
	return p.withServer(ctx, privateServer{
		cmd: p.command(ctx, "postgres", "--listen-addresses=", "--unix-socket-directories=/tmp",
			"--dynamic-shared-memory-type=sysv", "--autovacuum=off"),
		stop: syscall.SIGINT, probe: func() *exec.Cmd { return p.command(ctx, "pg_isready") },
	}, use)
}

// convertPostgres runs pg_upgrade in its copying mode, and then rebuilds and checks the indexes.
func (c converter) convertPostgres(ctx context.Context, dir string) error {
	old, next := cluster{c, c.From, c.data}, cluster{c, c.To, dir}
	if tablespaces, _ := filepath.Glob(filepath.Join(c.data, "pg_tblspc/*")); len(tablespaces) > 0 {
		return errors.New("the server has tablespaces: move their tables to pg_default, and drop them")
	}
	var options []string
	err := old.whileRunning(ctx, func() (err error) { // this also recovers from a crash
		options, err = old.query(ctx, "postgres", `SELECT '--data-checksums' WHERE current_setting('data_checksums')::boolean;
SELECT '--wal-segsize=' || bytes_per_wal_segment / 1048576 FROM pg_control_init()`)
		return err
	})
	if err != nil {
		return err
	}
	if err := c.run(next.command(ctx, "initdb", append(options, "--auth=trust", "--encoding=UTF8", "--locale=C.UTF-8", "--no-sync", "--no-instructions")...)); err != nil {
		return err
	}
	if err := c.copyPostgresConfiguration(ctx, dir); err != nil {
		return err
	}
	err = c.run(next.command(ctx, "pg_upgrade", "--old-bindir="+old.bin(), "--old-datadir="+old.dir, "--new-datadir="+dir, "--no-sync"))
	if err != nil {
		return errors.Join(err, upgradeReports(dir))
	}
	return next.whileRunning(ctx, func() error { return next.reindex(ctx) })
}

// copyPostgresConfiguration copies the files at the top of the data directory, which include the TLS key.
func (c converter) copyPostgresConfiguration(ctx context.Context, to string) error {
	entries, err := os.ReadDir(c.data)
	if err != nil {
		return err
	}
	var names []string
	for _, entry := range entries {
		if name := entry.Name(); entry.Type().IsRegular() && name != c.versionFile && !strings.HasPrefix(name, ".") {
			names = append(names, name)
		}
	}
	return c.copyEntries(ctx, names, to)
}

// upgradeReports returns the content of the files that a failed pg_upgrade refers to, because they are about to be deleted.
func upgradeReports(dir string) (all error) {
	reports, _ := filepath.Glob(filepath.Join(dir, "pg_upgrade_output.d/*/*.txt")) // the patterns are valid
	logs, _ := filepath.Glob(filepath.Join(dir, "pg_upgrade_output.d/*/log/pg_upgrade_server.log"))
	if len(reports) == 0 {
		reports = logs
	}
	for _, name := range reports {
		text, err := os.ReadFile(name)
		all = errors.Join(all, err, fmt.Errorf("%s:\n%s", filepath.Base(name), tail(text)))
	}
	return all
}

func (p cluster) reindex(ctx context.Context) error {
	databases, err := p.query(ctx, "postgres", "SELECT datname FROM pg_database WHERE datallowconn ORDER BY 1")
	if err != nil {
		return err
	}
	for _, database := range databases {
		p.logf("rebuilding and checking the indexes of %s", database)
		if _, err := p.query(ctx, database, reindexScript); err != nil {
			return fmt.Errorf("rebuild and check the indexes of database %s: %w", database, err)
		}
	}
	return nil
}

// preparePostgresRevert replaces the controller's database in the retained directory with the current one, if this server has it. With
// an earlier state, hosts would reject the controller's declarations, and revoked tokens would work again.
func (c converter) preparePostgresRevert(ctx context.Context, dir string) error {
	current, old := cluster{c, c.To, c.data}, cluster{c, c.From, dir}
	if err := c.createDirectory(c.workPath(newDirectory)); err != nil {
		return err
	}
	defer os.RemoveAll(c.workPath(newDirectory))
	dump, found := c.workPath(newDirectory+"/mesh.sql"), false
	const (
		isControl  = "(datname = 'mesh' AND datdba = 'postgres'::regrole)"
		listOthers = "SELECT datname FROM pg_database WHERE NOT " + isControl + " ORDER BY 1"
	)
	var databases []string
	err := current.whileRunning(ctx, func() (err error) {
		if databases, err = current.query(ctx, "postgres", listOthers); err != nil {
			return err
		}
		rows, err := current.query(ctx, "postgres", "SELECT 1 FROM pg_database WHERE "+isControl)
		if err != nil {
			return err
		}
		if found = len(rows) > 0; !found {
			return nil
		}
		return c.run(current.command(ctx, "pg_dump", "--create", "--clean", "--if-exists", "--file="+dump, "mesh"))
	})
	if err != nil {
		return err
	}
	// Versions before 17 lack one of the dump's settings, and their psql may lack its commands.
	const load = `set -o pipefail; sed '/^COPY /,/^\\\.$/!{/^SET transaction_timeout = 0;$/d}' "$0" | "$1" -Xq --set=ON_ERROR_STOP=1 --output=/dev/null`
	return old.whileRunning(ctx, func() error {
		retained, err := old.query(ctx, "postgres", listOthers)
		if err != nil {
			return err
		}
		if err := checkNoNewDatabases(databases, retained); err != nil {
			return err
		}
		if !found {
			return nil
		}
		c.logf("copying the controller's database")
		cmd := command(ctx, serverUID, "/tmp", "sh", "-c", load, dump, current.bin()+"/psql")
		cmd.Env = old.environment()
		return c.run(cmd)
	})
}
