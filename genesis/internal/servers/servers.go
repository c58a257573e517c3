// Package servers sets up the foundation of a mesh: the registry, PostgreSQL and the broker, as processes or
// as containers. It also runs the temporary bootstrap registry that the installer uses until those servers
// start.
package servers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/keys"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/genesis/internal/ports"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/internal/install/prerequisites"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// Foundation holds the addresses and credentials of an installation's servers.
type Foundation struct {
	Layout     layout.Layout
	Mesh, Node string
	Address    string
	Ports      ports.Set
	Keys       *keys.Set
	Containers bool              // run the servers as modules rather than as processes
	External   external.Services // servers that Mesh does not run; any but the git host requires Containers
	Out        io.Writer

	bootstrapRegistry *registryProcess // nil when not running
	publishURL        string           // URL of the registry that the installer publishes to
}

// Backend runs the registry, PostgreSQL and the broker, either as processes or as containers.
type Backend interface {
	// Declaration returns a declaration that runs the foundation servers. The caller sets its epoch and
	// generation, and signs it.
	Declaration(ctx context.Context, host schema.Report) (schema.Declaration, error)
	// waitReady blocks until the registry, PostgreSQL and the broker respond.
	waitReady(ctx context.Context) error
	// DatabaseRecords returns the foundation servers' resources, assignments and secrets, and the registry's
	// address. The installer stores these in the database, so that the controller can keep the servers
	// running.
	DatabaseRecords(ctx context.Context) (Records, error)
	registryURL() string
	BrokerAdmin() bus.Admin
}

// Backend returns the backend that runs the registry, PostgreSQL and the broker: as containers if
// f.Containers is set, and as plain processes otherwise.
func (f *Foundation) Backend() Backend {
	if f.Containers {
		return containerFoundation{f}
	}
	return processFoundation{f}
}

// Records is the data that the controller needs in its database to keep the registry, PostgreSQL and the
// broker running.
type Records struct {
	Resources   []schema.Resource // services that run the servers as processes; empty if the servers are modules
	Registry    reconcile.Registry
	Assignments []api.Assignment
	Secrets     []reconcile.GivenSecret
}

// FixedPorts returns the ports that are hard-coded in the postgres and broker modules. It returns an empty
// set if the foundation does not run in containers, because the installer then chooses every port.
func FixedPorts(containers bool, services external.Services) *ports.Set {
	fixed := &ports.Set{}
	if containers && !services.HasDatabase() {
		fixed.Postgres = prerequisites.PostgresPort
	}
	if containers && !services.HasBroker() {
		fixed.Broker, fixed.Management = prerequisites.BrokerPort, prerequisites.BrokerManagementPort
	}
	return fixed
}

// ReadyTimeout limits the wait for a foundation server to respond.
const ReadyTimeout = 90 * time.Second

// WaitReady waits until PostgreSQL, the broker and the registry respond. It also makes the installer publish
// to that registry instead of the installer's temporary registry.
func (f *Foundation) WaitReady(ctx context.Context) error {
	f.publishURL = f.Backend().registryURL()
	return f.Backend().waitReady(ctx)
}

// Fingerprint returns the fingerprint of a server's certificate, issuing it on first use.
func (f *Foundation) Fingerprint(server string) (string, error) {
	cert, _, err := f.Keys.EnsureCertificate(server, f.ListenIPs()...)
	if err != nil {
		return "", err
	}
	return pki.FingerprintPEM(cert)
}

// ListenIPs returns the IP addresses that the servers listen on.
func (f *Foundation) ListenIPs() []string {
	if f.Address == "127.0.0.1" {
		return []string{"127.0.0.1"}
	}
	return []string{"127.0.0.1", f.Address}
}

func (f *Foundation) listenAddresses(port int) []string {
	addresses := []string{fmt.Sprintf("127.0.0.1:%d", port)}
	if f.Address != "127.0.0.1" {
		addresses = append(addresses, fmt.Sprintf("%s:%d", f.Address, port))
	}
	return addresses
}

// BlockedError returns an error that lists the blocked modules, or nil if there are none.
func BlockedError(blocked []api.Blocked) error {
	var errs []error
	for _, b := range blocked {
		errs = append(errs, fmt.Errorf("module %s is blocked: %s", b.Module, b.Message))
	}
	return errors.Join(errs...)
}
