package mysql

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/programs/provider"
)

const trialPollInterval = 100 * time.Millisecond

// trialDirectory has a short name, because it contains a socket.
func (t tool) trialDirectory(r provider.Restore) string { return filepath.Join(t.data, "."+r.ID) }

// Try loads a dump into a temporary server. A scratch database would not do: triggers and views can name their database.
func (t tool) Try(ctx context.Context, r provider.Restore, from io.Reader) error {
	dir := t.trialDirectory(r)
	defer os.RemoveAll(dir)
	if err := errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o711)); err != nil {
		return err
	}
	scratch := &server{client: client{dir}}
	if err := scratch.initialise(ctx); err != nil {
		return err
	}
	stop, err := scratch.startTemporary(ctx)
	if err != nil {
		return err
	}
	defer stop()
	if err := scratch.CreateDatabase(ctx, r.Database); err != nil {
		return err
	}
	restorer := tool{scratch.client}
	if err := restorer.Stage(ctx, r, from); err != nil {
		return err
	}
	return restorer.Swap(ctx, r)
}

// startTemporary starts a small server without a port, and waits until it accepts connections.
func (s *server) startTemporary(ctx context.Context) (stop func(), _ error) {
	ctx, cancel := context.WithCancel(ctx)
	cmd := serverCommand(ctx, "mariadbd", s.serverDirectory(), "--socket="+s.socket(), "--pid-file=mariadb.pid", "--skip-networking",
		"--character-set-server=utf8mb4", maxPacketOption, "--innodb-buffer-pool-size=64M",
		"--innodb-flush-log-at-trx-commit=0")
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
