// Package installation has what all commands of mesh-genesis share: an installation's directory, options, keys and addresses, the
// installer's identity at the controller, and the runner for phases in a running mesh.
package installation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/mesh-control/mesh/genesis/internal/controlplane"
	"github.com/mesh-control/mesh/genesis/internal/keys"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/genesis/internal/localnode"
	"github.com/mesh-control/mesh/genesis/internal/noengine"
	"github.com/mesh-control/mesh/genesis/internal/ports"
	"github.com/mesh-control/mesh/genesis/internal/retry"
	"github.com/mesh-control/mesh/genesis/internal/servers"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/registry"
)

// Values of [Options.Foundation].
const (
	FoundationProcesses  = "processes"
	FoundationContainers = "containers"
)

// Options are the fields of genesis.Installer that describe an installation; they are documented there. [Installation.Load] replaces
// Mesh, Node, Address and Engine with an existing installation's values.
type Options struct {
	Dir           string
	Mesh          string
	Node          string
	Address       string
	PublicAddress string
	Engine        string
	Foundation    string
	External      external.Options
	Carried       string
	Marks         bool
	Out           io.Writer
}

// Installation is a mesh's installation on this machine.
type Installation struct {
	Options

	Services external.Services // the saved external servers with External applied; set by ResolveExternal
	Ports    ports.Set
	Keys     *keys.Set
	Servers  servers.Foundation // configuration of the registry, PostgreSQL and the broker; set by InitFoundationConfig

	Restoring bool
	Repairing bool

	environment []string // environment variables of the Mesh programs that the installer runs; nil inherits the installer's
	ownToken    string   // of the installer's own operator; set by RegisterIdentity
}

// Layout returns the paths in Dir.
func (in *Installation) Layout() layout.Layout { return layout.Layout{Dir: in.Dir} }

// CarriedDirectory returns Carried, or its default.
func (in *Installation) CarriedDirectory() string {
	return cmp.Or(in.Carried, in.Layout().Path("carried"))
}

// InitFoundationConfig records the keys, addresses and ports of the database, broker and registry. It copies
// the installer's options and ports, so those must be final before this call.
func (in *Installation) InitFoundationConfig(k *keys.Set) {
	in.Keys = k
	in.Servers = servers.Foundation{
		Layout: in.Layout(), Mesh: in.Mesh, Node: in.Node, Address: in.Address, Ports: in.Ports, Keys: k,
		Containers: in.Foundation == FoundationContainers, External: in.Services, Out: in.Out,
	}
}

// LocalNodeHost returns this machine's mesh-host.
func (in *Installation) LocalNodeHost() localnode.Host {
	return localnode.Host{Layout: in.Layout(), Env: in.environment}
}

// ActiveRegistry returns a client for the mesh's current registry, which may have moved since installation.
//
// If the registry is deployed as a module, node is where it runs. Otherwise node is "", as it always is
// before the installer hands over to the controller.
func (in *Installation) ActiveRegistry(ctx context.Context) (node string, _ *registry.Client, _ error) {
	if !in.Layout().HandedOver() {
		store, err := in.Servers.RegistryClient()
		return "", store, err
	}
	client := in.APIClient()
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, controlplane.Timeout)
	defer cancel()
	list, err := retry.Do(ctx, func() (api.RegistryListOut, error) { return api.RegistryList.Do(ctx, client, api.None{}) })
	if err != nil {
		return "", nil, in.LocalNodeHost().WithProblems(fmt.Errorf("list the mesh's registries: %w", err))
	}
	for _, r := range list.Registries {
		if r.InUse {
			store, err := in.Servers.NewRegistryClient(r.URL, r.Fingerprint)
			return r.Node, store, err
		}
	}
	return "", nil, errors.New("the mesh has no active registry")
}

// EngineSocket returns the engine's address, or "" for a mesh without one.
func (in *Installation) EngineSocket() string {
	if in.Engine == noengine.Name {
		return ""
	}
	return in.Engine
}

// RunsAsServices reports whether the control plane was installed without an engine, and has not moved into containers since.
func (in *Installation) RunsAsServices() bool { return files.Exists(in.Layout().ServicesFile()) }

// ErrNoEngine is the refusal of [Installation.CheckHasEngine].
var ErrNoEngine = errors.New("this trial mesh has no container engine: add one with mesh-genesis install --engine, or install the mesh again")

// CheckHasEngine guards the commands that replace the control plane's containers.
func (in *Installation) CheckHasEngine() error {
	if err := in.ResolveDir(); err != nil {
		return err
	}
	if in.RunsAsServices() {
		return ErrNoEngine
	}
	return nil
}
