package genesis

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"strings"

	"github.com/mesh-control/mesh/genesis/internal/installation"
	"github.com/mesh-control/mesh/genesis/internal/localnode"
	"github.com/mesh-control/mesh/genesis/internal/retry"
	"github.com/mesh-control/mesh/genesis/internal/servers"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/host"
)

// Values of [Installer.Foundation].
const (
	FoundationProcesses  = installation.FoundationProcesses
	FoundationContainers = installation.FoundationContainers
)

// startFoundation has mesh-host start the registry, PostgreSQL and the broker, and waits until they respond.
func (in *installSteps) startFoundation(ctx context.Context) (string, error) {
	hasDeclaration, err := in.startHost(ctx)
	if err != nil {
		return "", err
	}
	if !hasDeclaration {
		if err := in.closePortsUntilHandOver(); err != nil {
			return "", err
		}
		report, err := localnode.Report(ctx, in.Layout().Host())
		if err != nil {
			return "", fmt.Errorf("get status from mesh-host: %w", err)
		}
		declaration, err := in.Servers.Backend().Declaration(ctx, report)
		if err != nil {
			return "", err
		}
		if err := in.LocalNodeHost().ApplyFoundation(ctx, in.Keys.Declaration, declaration); err != nil {
			return "", err
		}
	}
	if err := in.Servers.WaitReady(ctx); err != nil {
		return "", in.LocalNodeHost().WithProblems(err)
	}
	in.Servers.StopBootstrapRegistry()
	// A broker that has just started may still drop a connection, so retry.
	waitCtx, cancel := context.WithTimeout(ctx, servers.ReadyTimeout)
	defer cancel()
	if _, err := retry.Do(waitCtx, func() (bool, error) { return true, in.Servers.CreateBrokerAccounts(waitCtx) }); err != nil {
		return "", fmt.Errorf("create broker accounts: %w", err)
	}
	if in.Services.HasDatabase() || in.Services.HasBroker() {
		return "running, supervised by the host: " + strings.Join(in.Servers.Modules(), ", "), nil
	}
	return "registry, PostgreSQL and broker are running, supervised by the host", nil
}

// startHost starts this machine's host if needed, and reports whether it has already received a declaration.
func (in *installSteps) startHost(ctx context.Context) (hasDeclaration bool, err error) {
	broker, err := in.Servers.BrokerCredential(bus.NodeName(in.Node), in.Keys.NodeAccount)
	if err != nil {
		return false, fmt.Errorf("get broker certificate fingerprint for the host's configuration: %w", err)
	}
	public, _ := in.Keys.Declaration.Public().(ed25519.PublicKey)
	return in.LocalNodeHost().Start(ctx, host.Config{
		Mesh: in.Mesh, Node: in.Node, Address: in.Address, DeclarationKey: public, Engine: in.EngineSocket(), ProxyPort: in.Ports.Proxy,
		Broker: &broker,
	})
}

// ensureRegistry makes a registry available to the later installation phases. It uses the permanent registry
// if an earlier installer run set that up. Otherwise it starts a temporary bootstrap registry.
func (in *installSteps) ensureRegistry(ctx context.Context) (string, error) {
	if files.Exists(in.Layout().Host().ConfigFile()) {
		hasDeclaration, err := in.startHost(ctx)
		if err != nil {
			return "", err
		}
		if hasDeclaration {
			if err := in.Servers.WaitReady(ctx); err != nil {
				return "", err
			}
			if in.Layout().HandedOver() {
				in.Authenticate(ctx)
			}
			return "using the foundation's registry at " + in.Servers.PublishURL(), nil
		}
	}
	if err := in.Servers.StartBootstrapRegistry(ctx); err != nil {
		return "", err
	}
	return "temporary registry at " + in.Servers.PublishURL(), nil
}
