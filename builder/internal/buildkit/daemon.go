package buildkit

import (
	"context"
	"fmt"
	"time"

	"github.com/moby/buildkit/client"
)

const (
	connectTimeout = 20 * time.Second // long enough for a supervisor to restart the daemon
	pruneTimeout   = time.Minute
)

// Daemon is a connection to buildkitd.
type Daemon struct {
	Version string
	client  *client.Client
}

// Connect waits for the daemon at an address such as unix:///run/buildkit/buildkitd.sock.
func Connect(ctx context.Context, address string) (*Daemon, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	c, err := client.New(ctx, address)
	if err != nil {
		return nil, fmt.Errorf("%w at %s: %w", ErrUnavailable, address, err)
	}
	info, err := c.Info(ctx)
	if err != nil && c.Wait(ctx) == nil {
		info, err = c.Info(ctx)
	}
	if err != nil {
		_ = c.Close()
		return nil, fmt.Errorf("%w at %s: %w", ErrUnavailable, address, err)
	}
	return &Daemon{Version: info.BuildkitVersion.Version, client: c}, nil
}

// Close closes the connection.
func (d *Daemon) Close() error { return d.client.Close() }

// Prune deletes every cache entry that no running build uses.
func Prune(ctx context.Context, address string) error {
	ctx, cancel := context.WithTimeout(ctx, pruneTimeout)
	defer cancel()
	c, err := client.New(ctx, address)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.Prune(ctx, nil, client.PruneAll)
}
