package servers

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/keys"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/genesis/internal/ports"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/install/foundation"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

// processStartTimeout limits the start of a server. RabbitMQ needs the most: about ten seconds of a fast
// processor, and three minutes of a slow, emulated one.
const processStartTimeout = 6 * time.Minute

// processFoundation runs the registry, PostgreSQL and the broker as processes, from this machine's packages.
type processFoundation struct{ *Foundation }

func (f processFoundation) postgresConfig() (foundation.Postgres, error) {
	cert, key, err := f.Keys.EnsureCertificate("postgres", f.ListenIPs()...)
	if err != nil {
		return foundation.Postgres{}, err
	}
	p := basePostgresConfig(f.Layout)
	p.Port, p.Listen, p.Password, p.CertPEM, p.KeyPEM = f.Ports.Postgres, f.ListenIPs(), f.Keys.Superuser, cert, key
	return p, nil
}

// basePostgresConfig returns just enough configuration to control a running server.
func basePostgresConfig(l layout.Layout) foundation.Postgres {
	p := foundation.Postgres{Dir: l.Path("postgres")}
	if os.Getuid() == 0 {
		p.User = "postgres"
	}
	return p
}

func (f processFoundation) brokerConfig() (foundation.Broker, error) {
	cert, key, err := f.Keys.EnsureCertificate(keys.BrokerServer, f.ListenIPs()...)
	if err != nil {
		return foundation.Broker{}, err
	}
	b := baseBrokerConfig(f.Layout, f.Ports)
	b.Listen, b.CertPEM, b.KeyPEM, b.AdminUser, b.AdminPassword = f.ListenIPs(), cert, key, brokerAdministrator, f.Keys.BrokerAdmin
	return b, nil
}

// baseBrokerConfig returns just enough configuration to control a running broker.
func baseBrokerConfig(l layout.Layout, p ports.Set) foundation.Broker {
	return foundation.Broker{
		Dir: l.Path("broker"), NodeName: "mesh" + strconv.Itoa(p.Broker) + "@localhost",
		AMQPSPort: p.Broker, ManagementPort: p.Management, DistPort: p.Dist, EPMDPort: p.EPMD,
	}
}

// UpdateLaunchers lets servers that an earlier release installed as processes survive an upgrade of their
// packages. It also repairs a broker that such an upgrade has stopped, because the host keeps restarting it.
// It needs no running server.
func (f *Foundation) UpdateLaunchers() error {
	if err := baseBrokerConfig(f.Layout, f.Ports).UpdateLauncher(); err != nil {
		return fmt.Errorf("update the broker's start script: %w", err)
	}
	return nil
}

func (f processFoundation) registryURL() string { return f.bootstrapRegistryURL() }

func (f processFoundation) BrokerAdmin() bus.Admin {
	url := foundation.Broker{ManagementPort: f.Ports.Management}.ManagementURL()
	return bus.Admin{URL: url, User: brokerAdministrator, Password: f.Keys.BrokerAdmin}
}

// Declaration returns a declaration that runs the registry, PostgreSQL and the broker as services. It also
// stops the installer's temporary registry, because the permanent one uses the same port.
func (f processFoundation) Declaration(ctx context.Context, _ schema.Report) (schema.Declaration, error) {
	declaration := compose.Empty(f.Node)
	resources, err := f.prepareServices(ctx)
	declaration.Resources = resources
	f.StopBootstrapRegistry()
	return declaration, err
}

func (f processFoundation) waitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, processStartTimeout)
	defer cancel()
	if err := f.UpdateLaunchers(); err != nil {
		return err
	}
	postgres, err := f.postgresConfig()
	if err != nil {
		return err
	}
	if err := postgres.WaitReady(ctx); err != nil {
		return fmt.Errorf("wait for PostgreSQL: %w", err)
	}
	broker, err := f.brokerConfig()
	if err != nil {
		return err
	}
	if err := broker.WaitReady(ctx); err != nil {
		return fmt.Errorf("wait for broker: %w", err)
	}
	if err := f.waitForRegistry(ctx); err != nil {
		return fmt.Errorf("wait for registry: %w", err)
	}
	return Renew(ctx, f.Layout.Dir, time.Now(), f.Out)
}

func (f processFoundation) DatabaseRecords(ctx context.Context) (Records, error) {
	resources, err := f.prepareServices(ctx)
	if err != nil {
		return Records{}, err
	}
	fingerprint, err := f.Fingerprint(keys.RegistryServer)
	return Records{
		Resources: resources, Registry: reconcile.Registry{URL: f.registryURL(), CA: string(f.Keys.CAPEM), Fingerprint: fingerprint},
	}, err
}

// prepareServices initialises the data directories of PostgreSQL and the broker. It returns the definitions
// of four services: PostgreSQL, the broker, the registry and certificate renewal.
func (f processFoundation) prepareServices(ctx context.Context) ([]schema.Resource, error) {
	postgres, err := f.postgresConfig()
	if err != nil {
		return nil, err
	}
	if err := postgres.Init(ctx); err != nil {
		return nil, fmt.Errorf("set up PostgreSQL: %w", err)
	}
	postgresCommand, err := postgres.Command()
	if err != nil {
		return nil, fmt.Errorf("set up PostgreSQL: %w", err)
	}
	broker, err := f.brokerConfig()
	if err != nil {
		return nil, err
	}
	if err := broker.Init(ctx); err != nil {
		return nil, fmt.Errorf("set up broker: %w", err)
	}
	brokerCommand, err := broker.Command()
	if err != nil {
		return nil, fmt.Errorf("set up broker: %w", err)
	}
	registryCommand, err := f.registryCommand()
	if err != nil {
		return nil, fmt.Errorf("set up registry: %w", err)
	}
	return []schema.Resource{
		serviceResource("registry", registryCommand, f.Ports.Registry),
		serviceResource("postgres", postgresCommand, f.Ports.Postgres),
		serviceResource("broker", brokerCommand, f.Ports.Broker),
		serviceResource("certificates", f.certificateRenewalCommand(), 0),
	}, nil
}

// serviceResource returns the resource that runs command as a foundation service, with a TCP health check on
// port unless port is 0.
func serviceResource(id string, command foundation.Command, port int) schema.Resource {
	env := map[string]string{}
	for _, pair := range command.Env {
		key, value, _ := strings.Cut(pair, "=")
		env[key] = value
	}
	resource := schema.Resource{
		ID: compose.FoundationModule + "/" + id, Type: schema.TypeService,
		Exec: command.Exec, Args: command.Args, Env: env, User: command.User, Directory: command.Dir, Restart: "always",
		StopSignal: command.StopSignal, StopTimeout: 60,
	}
	if port != 0 {
		resource.Health = &schema.Health{TCP: "127.0.0.1:" + strconv.Itoa(port), Interval: 5, Window: int(processStartTimeout.Seconds())}
	}
	return resource
}
