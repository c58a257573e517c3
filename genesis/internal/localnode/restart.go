package localnode

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"strings"

	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

// EnsureRunning starts the host with its present configuration, unless it runs.
func (h Host) EnsureRunning(ctx context.Context) error {
	if _, err := Report(ctx, h.Layout.Host()); !errors.Is(err, host.ErrNotRunning) {
		return err
	}
	return h.runProgram(ctx, "mesh-host", "run", "--root", h.Layout.NodeRoot(), "--detach")
}

// Readdress restarts the host with another address for the node, and for a broker on it. Containers and services keep running.
func (h Host) Readdress(ctx context.Context, from, to string) error {
	config, err := host.LoadConfig(h.Layout.Host().ConfigFile())
	if err != nil {
		return err
	}
	if config.Address == to {
		return h.EnsureRunning(ctx)
	}
	if config.Address = to; config.Broker != nil {
		config.Broker.URL = strings.Replace(config.Broker.URL, "@"+from+":", "@"+to+":", 1)
	}
	return h.restartWith(ctx, config)
}

// SetEngine restarts the host with a container engine, unless it has that one. Services keep running.
func (h Host) SetEngine(ctx context.Context, engine string) error {
	config, err := host.LoadConfig(h.Layout.Host().ConfigFile())
	if err != nil {
		return err
	}
	if config.Engine == engine {
		return h.EnsureRunning(ctx)
	}
	config.Engine = engine
	return h.restartWith(ctx, config)
}

// SetKeys restarts the host with another declaration key and broker account. Containers and services keep running.
func (h Host) SetKeys(ctx context.Context, declarationKey ed25519.PublicKey, broker schema.Credential) error {
	config, err := host.LoadConfig(h.Layout.Host().ConfigFile())
	if err != nil {
		return err
	}
	config.DeclarationKey = declarationKey
	config.Broker = &broker
	return h.restartWith(ctx, config)
}

func (h Host) stop(ctx context.Context) error {
	return h.runProgram(ctx, "mesh-host", "stop", "--root", h.Layout.NodeRoot())
}

func (h Host) restartWith(ctx context.Context, config host.Config) error {
	if err := h.stop(ctx); err != nil {
		return err
	}
	if err := host.SaveConfig(h.Layout.Host().ConfigFile(), config); err != nil {
		return fmt.Errorf("write mesh-host configuration: %w", err)
	}
	return h.EnsureRunning(ctx)
}
