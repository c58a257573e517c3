package convert

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/mesh-control/mesh/internal/programs/provider"
)

func (c converter) copyData(ctx context.Context, to string) error {
	names, err := c.dataEntries(c.data)
	if err != nil {
		return err
	}
	return c.copyEntries(ctx, names, to)
}

// convertMariaDB runs mariadb-upgrade on a copy, and checks its tables.
func (c converter) convertMariaDB(ctx context.Context, dir string) error {
	if err := c.copyData(ctx, dir); err != nil {
		return err
	}
	dir = filepath.Join(dir, "server")
	tool := func(program string, args ...string) *exec.Cmd { // the server identifies root by its user ID
		options := []string{"--no-defaults", "--socket=" + dir + "/mariadb.sock", "--user=root", "--skip-ssl"}
		return command(ctx, 0, dir, "/usr/bin/"+program, append(options, args...)...)
	}
	server := func(program string) privateServer {
		return privateServer{
			cmd: command(ctx, serverUID, dir, program, "--no-defaults", "--datadir="+dir, "--socket="+dir+"/mariadb.sock", "--pid-file=mariadb.pid",
				"--skip-networking", "--innodb-fast-shutdown=0"),
			stop: syscall.SIGTERM, probe: func() *exec.Cmd { return tool("mariadb", "--execute=DO 0") },
		}
	}
	// Only the version that wrote the log can recover from a crash.
	if err := c.withServer(ctx, server(previousPrograms+"/mariadbd"), func() error { return nil }); err != nil {
		return err
	}
	return c.withServer(ctx, server("/usr/sbin/mariadbd"), func() error { return c.run(tool("mariadb-upgrade", "--force")) })
}

// convertRedis loads a copy of each database. Redis reads its earlier formats, and replaces them when it next compacts its files.
func (c converter) convertRedis(ctx context.Context, dir string) error {
	if err := c.copyData(ctx, dir); err != nil {
		return err
	}
	databases, err := filepath.Glob(filepath.Join(dir, "databases/*/live"))
	if err != nil {
		return err
	}
	for _, live := range databases {
		info, err := os.Stat(live)
		if err != nil {
			return err
		}
		const socket = "upgrade.sock" // relative, because a socket's path has at most 107 bytes
		uid := int(info.Sys().(*syscall.Stat_t).Uid)
		server := privateServer{
			cmd:  command(ctx, uid, live, "/usr/bin/redis-server", "--port", "0", "--unixsocket", socket, "--appendonly", "yes", "--save", ""),
			stop: syscall.SIGTERM, probe: func() *exec.Cmd { return command(ctx, uid, live, "/usr/bin/redis-cli", "-e", "-s", socket, "DBSIZE") },
		}
		if err := c.withServer(ctx, server, func() error { return nil }); err != nil {
			return fmt.Errorf("load database %s: %w", filepath.Base(filepath.Dir(live)), err)
		}
	}
	return nil
}

func (c converter) compareProviderDatabases(_ context.Context, dir string) error {
	current, err := provider.ListDatabases(c.data)
	if err != nil {
		return err
	}
	retained, err := provider.ListDatabases(dir)
	if err != nil {
		return err
	}
	return checkNoNewDatabases(current, retained)
}
