package genesis

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"strings"

	"github.com/mesh-control/mesh/genesis/internal/controlplane"
	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/keys"
	"github.com/mesh-control/mesh/genesis/internal/localnode"
	"github.com/mesh-control/mesh/genesis/internal/retry"
	"github.com/mesh-control/mesh/genesis/internal/servers"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/registry"
)

// Values of [Installer.Foundation].
const (
	FoundationProcesses  = "processes"
	FoundationContainers = "containers"
)

// startFoundation has mesh-host start the registry, PostgreSQL and the broker, and waits until they respond.
func (in *Installer) startFoundation(ctx context.Context) (string, error) {
	hasDeclaration, err := in.startHost(ctx)
	if err != nil {
		return "", err
	}
	if !hasDeclaration {
		if err := in.closePortsUntilHandOver(); err != nil {
			return "", err
		}
		report, err := localnode.Report(ctx, in.layout().Host())
		if err != nil {
			return "", fmt.Errorf("get status from mesh-host: %w", err)
		}
		declaration, err := in.servers.Backend().Declaration(ctx, report)
		if err != nil {
			return "", err
		}
		if err := in.localNodeHost().ApplyFoundation(ctx, in.keys.Declaration, declaration); err != nil {
			return "", err
		}
	}
	if err := in.servers.WaitReady(ctx); err != nil {
		return "", in.localNodeHost().WithProblems(err)
	}
	in.servers.StopBootstrapRegistry()
	// A broker that has just started may still drop a connection, so retry.
	waitCtx, cancel := context.WithTimeout(ctx, servers.ReadyTimeout)
	defer cancel()
	if _, err := retry.Do(waitCtx, func() (bool, error) { return true, in.servers.CreateBrokerAccounts(waitCtx) }); err != nil {
		return "", fmt.Errorf("create broker accounts: %w", err)
	}
	if in.services.HasDatabase() || in.services.HasBroker() {
		return "running, supervised by the host: " + strings.Join(in.servers.Modules(), ", "), nil
	}
	return "registry, PostgreSQL and broker are running, supervised by the host", nil
}

// activeRegistry returns a client for the mesh's current registry, which may have moved since installation.
//
// If the registry is deployed as a module, node is where it runs. Otherwise node is "", as it always is
// before the installer hands over to the controller.
func (in *Installer) activeRegistry(ctx context.Context) (node string, _ *registry.Client, _ error) {
	if !in.layout().HandedOver() {
		store, err := in.servers.RegistryClient()
		return "", store, err
	}
	client := in.apiClient()
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, controlplane.Timeout)
	defer cancel()
	list, err := retry.Do(ctx, func() (api.RegistryListOut, error) { return api.RegistryList.Do(ctx, client, api.None{}) })
	if err != nil {
		return "", nil, in.localNodeHost().WithProblems(fmt.Errorf("list the mesh's registries: %w", err))
	}
	for _, r := range list.Registries {
		if r.InUse {
			store, err := in.servers.NewRegistryClient(r.URL, r.Fingerprint)
			return r.Node, store, err
		}
	}
	return "", nil, errors.New("the mesh has no active registry")
}

// startHost starts this machine's host if needed, and reports whether it has already received a declaration.
func (in *Installer) startHost(ctx context.Context) (hasDeclaration bool, err error) {
	broker, err := in.servers.BrokerCredential(bus.NodeName(in.Node), in.keys.NodeAccount)
	if err != nil {
		return false, fmt.Errorf("get broker certificate fingerprint for the host's configuration: %w", err)
	}
	public, _ := in.keys.Declaration.Public().(ed25519.PublicKey)
	return in.localNodeHost().Start(ctx, host.Config{
		Mesh: in.Mesh, Node: in.Node, Address: in.Address, DeclarationKey: public, Engine: in.engineSocket(), ProxyPort: in.ports.Proxy,
		Broker: &broker,
	})
}

func (in *Installer) localNodeHost() localnode.Host {
	return localnode.Host{Layout: in.layout(), Env: in.environment}
}

// ensureRegistry makes a registry available to the later installation phases. It uses the permanent registry
// if an earlier installer run set that up. Otherwise it starts a temporary bootstrap registry.
func (in *Installer) ensureRegistry(ctx context.Context) (string, error) {
	if fsutil.Exists(in.layout().Host().ConfigFile()) {
		hasDeclaration, err := in.startHost(ctx)
		if err != nil {
			return "", err
		}
		if hasDeclaration {
			if err := in.servers.WaitReady(ctx); err != nil {
				return "", err
			}
			if in.layout().HandedOver() {
				in.authenticate(ctx)
			}
			return "using the foundation's registry at " + in.servers.PublishURL(), nil
		}
	}
	if err := in.servers.StartBootstrapRegistry(ctx); err != nil {
		return "", err
	}
	return "temporary registry at " + in.servers.PublishURL(), nil
}

// initFoundationConfig records the keys, addresses and ports of the database, broker and registry. It copies
// the installer's options and ports, so those must be final before this call.
func (in *Installer) initFoundationConfig(k *keys.Set) {
	in.keys = k
	in.servers = servers.Foundation{
		Layout: in.layout(), Mesh: in.Mesh, Node: in.Node, Address: in.Address, Ports: in.ports, Keys: k,
		Containers: in.Foundation == FoundationContainers, External: in.services, Out: in.Out,
	}
}
