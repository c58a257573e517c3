package mysql

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/programs/provider"
	"github.com/mesh-control/mesh/internal/protocol/databasetool"
)

const trialPollInterval = 100 * time.Millisecond

// trialDirectory has a short name, because it contains a socket.
func (t tool) trialDirectory(r provider.Restore) string { return filepath.Join(t.data, "."+r.ID) }

// Try loads a dump into a temporary server. A scratch database would not do: triggers and views can name their database.
func (t tool) Try(ctx context.Context, r provider.Restore, from io.Reader) error {
	return t.withTemporary(ctx, r, []string{"--skip-networking"}, func(scratch *server) error {
		return scratch.loadNew(ctx, r, from)
	})
}

// Open implements [provider.ScratchOpener]. Only processes in the container's network can reach the port.
func (t tool) Open(ctx context.Context, r provider.Restore, from io.Reader, use func(databasetool.Scratch) error) error {
	port, err := freeLoopbackPort()
	if err != nil {
		return err
	}
	login := databasetool.Scratch{Port: port, User: "mesh_past", Password: rand.Text()}
	return t.withTemporary(ctx, r, []string{"--bind-address=127.0.0.1", fmt.Sprint("--port=", port)}, func(scratch *server) error {
		var loading errgroup.Group
		loading.Go(func() error { return scratch.loadNew(ctx, r, from) })
		loading.Go(func() error {
			if err := scratch.loadTimeZones(ctx); !errors.Is(err, exec.ErrNotFound) { // the real server then lacks them too
				return err
			}
			return nil
		})
		if err := loading.Wait(); err != nil {
			return err
		}
		account := loginAccount(login.User)
		err := scratch.exec(ctx, "CREATE USER "+account+" IDENTIFIED BY "+quoteLiteral(login.Password),
			"GRANT SELECT, SHOW VIEW, EXECUTE, LOCK TABLES, CREATE TEMPORARY TABLES ON "+quoteName(privilegePattern(r.Database))+".* TO "+account)
		if err != nil {
			return err
		}
		return use(login)
	})
}

func freeLoopbackPort() (uint16, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, fmt.Errorf("find a port for a temporary MariaDB: %w", err)
	}
	defer listener.Close()
	return uint16(listener.Addr().(*net.TCPAddr).Port), nil
}

// withTemporary calls use with an empty server, and then deletes that.
func (t tool) withTemporary(ctx context.Context, r provider.Restore, networkOptions []string, use func(*server) error) error {
	dir := t.trialDirectory(r)
	defer os.RemoveAll(dir)
	if err := errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o711)); err != nil {
		return err
	}
	scratch := &server{client: client{dir}}
	if err := scratch.initialise(ctx); err != nil {
		return err
	}
	stop, err := scratch.startTemporary(ctx, networkOptions)
	if err != nil {
		return err
	}
	defer stop()
	return use(scratch)
}

// loadNew creates a database with the content of a dump.
func (s *server) loadNew(ctx context.Context, r provider.Restore, from io.Reader) error {
	if err := s.CreateDatabase(ctx, r.Database); err != nil {
		return err
	}
	restorer := tool{s.client}
	if err := restorer.Stage(ctx, r, from); err != nil {
		return err
	}
	return restorer.Swap(ctx, r)
}

// startTemporary starts a small server, and waits until it accepts connections.
func (s *server) startTemporary(ctx context.Context, networkOptions []string) (stop func(), _ error) {
	ctx, cancel := context.WithCancel(ctx)
	options := []string{
		"--socket=" + s.socket(), "--pid-file=mariadb.pid", "--character-set-server=utf8mb4", maxPacketOption,
		"--innodb-buffer-pool-size=64M", "--innodb-flush-log-at-trx-commit=0", collationsOption,
	}
	cmd := serverCommand(ctx, "mariadbd", s.serverDirectory(), append(options, networkOptions...)...)
	var log bytes.Buffer
	cmd.Stderr = &log
	exited := make(chan error, 1)
	go func() {
		exited <- cmd.Run()
		cancel()
	}()
	for s.Check(ctx) != nil {
		if !backoff.Sleep(ctx, trialPollInterval) {
			err := <-exited
			return nil, fmt.Errorf("start a temporary MariaDB: %w: %s", err, log.Bytes()[max(0, log.Len()-500):])
		}
	}
	return func() {
		cancel()
		<-exited //nolint:errcheck // the error only reports the cancellation
	}, nil
}
