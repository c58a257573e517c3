package genesis

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/foundation"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/schema"
)

// processFoundation runs the registry, PostgreSQL and the broker as processes, from this machine's packages.
type processFoundation struct{ *Installer }

func (in processFoundation) postgresConfig() (foundation.Postgres, error) {
	cert, key, err := in.keys.ensureCertificate(in.layout(), "postgres", in.listenIPs()...)
	if err != nil {
		return foundation.Postgres{}, err
	}
	p := basePostgresConfig(in.layout())
	p.Port, p.Listen, p.Password, p.CertPEM, p.KeyPEM = in.ports.Postgres, in.listenIPs(), in.keys.superuser, cert, key
	return p, nil
}

// basePostgresConfig returns just enough configuration to control a running server.
func basePostgresConfig(l layout) foundation.Postgres {
	p := foundation.Postgres{Dir: l.path("postgres")}
	if os.Getuid() == 0 {
		p.User = "postgres"
	}
	return p
}

func (in processFoundation) brokerConfig() (foundation.Broker, error) {
	cert, key, err := in.keys.ensureCertificate(in.layout(), brokerServer, in.listenIPs()...)
	if err != nil {
		return foundation.Broker{}, err
	}
	b := baseBrokerConfig(in.layout(), in.ports)
	b.Listen, b.CertPEM, b.KeyPEM, b.AdminUser, b.AdminPassword = in.listenIPs(), cert, key, brokerAdministrator, in.keys.brokerAdmin
	return b, nil
}

// baseBrokerConfig returns just enough configuration to control a running broker.
func baseBrokerConfig(l layout, p ports) foundation.Broker {
	return foundation.Broker{
		Dir: l.path("broker"), NodeName: "mesh" + strconv.Itoa(p.Broker) + "@localhost",
		AMQPSPort: p.Broker, ManagementPort: p.Management, DistPort: p.Dist, EPMDPort: p.EPMD,
	}
}

func (in processFoundation) registryURL() string { return in.bootstrapRegistryURL() }

func (in processFoundation) brokerAdmin() bus.Admin {
	url := foundation.Broker{ManagementPort: in.ports.Management}.ManagementURL()
	return bus.Admin{URL: url, User: brokerAdministrator, Password: in.keys.brokerAdmin}
}

// declaration declares the servers as services. It stops the bootstrap registry, whose port the registry
// service takes over.
func (in processFoundation) declaration(ctx context.Context, _ schema.Report) (schema.Declaration, error) {
	declaration := compose.Empty(in.Node)
	resources, err := in.prepareServices(ctx)
	declaration.Resources = resources
	in.stopBootstrapRegistry()
	return declaration, err
}

func (in processFoundation) waitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	postgres, err := in.postgresConfig()
	if err != nil {
		return err
	}
	if err := postgres.WaitReady(ctx); err != nil {
		return fmt.Errorf("wait for PostgreSQL: %w", err)
	}
	broker, err := in.brokerConfig()
	if err != nil {
		return err
	}
	if err := broker.WaitReady(ctx); err != nil {
		return fmt.Errorf("wait for broker: %w", err)
	}
	if err := in.waitRegistry(ctx); err != nil {
		return fmt.Errorf("wait for registry: %w", err)
	}
	return Renew(ctx, in.Dir, time.Now(), in.Out)
}

func (in processFoundation) databaseRecords(ctx context.Context) (foundationRecords, error) {
	resources, err := in.prepareServices(ctx)
	if err != nil {
		return foundationRecords{}, err
	}
	fingerprint, err := in.fingerprint(registryServer)
	return foundationRecords{
		resources: resources, registry: inventory.Registry{URL: in.registryURL(), CA: string(in.keys.caPEM), Fingerprint: fingerprint},
	}, err
}

// prepareServices initialises the servers' directories and returns the service resources that run them.
func (in processFoundation) prepareServices(ctx context.Context) ([]schema.Resource, error) {
	postgres, err := in.postgresConfig()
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
	broker, err := in.brokerConfig()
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
	registryCommand, err := in.registryCommand()
	if err != nil {
		return nil, fmt.Errorf("set up registry: %w", err)
	}
	return []schema.Resource{
		serviceResource("registry", registryCommand, in.ports.Registry),
		serviceResource("postgres", postgresCommand, in.ports.Postgres),
		serviceResource("broker", brokerCommand, in.ports.Broker),
		serviceResource("certificates", in.renewalCommand(), 0),
	}, nil
}

// serviceResource returns a foundation service that runs command. Port 0 means no health check.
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
		resource.Health = &schema.Health{TCP: "127.0.0.1:" + strconv.Itoa(port), Interval: 5, Window: 60}
	}
	return resource
}

// registryCommand returns the mesh-registry command for the bootstrap registry and for a process foundation.
func (in *Installer) registryCommand() (foundation.Command, error) {
	l := in.layout()
	if _, _, err := in.keys.ensureCertificate(l, "registry", in.listenIPs()...); err != nil {
		return foundation.Command{}, err
	}
	public, err := publicPEM(in.keys.registry)
	if err != nil {
		return foundation.Command{}, err
	}
	if err := writeFile(l.keyFile("registry-public.pem"), public, 0o600); err != nil {
		return foundation.Command{}, err
	}
	args := []string{
		"--dir", in.registryDirectory(), "--certificate", l.keyFile("registry.pem"), "--key", l.keyFile("registry-key.pem"),
		"--token-key", l.keyFile("registry-public.pem"),
	}
	for _, address := range in.listenAddresses(in.ports.Registry) {
		args = append(args, "--listen", address)
	}
	return foundation.Command{Exec: l.programFile("mesh-registry"), Args: args, Dir: l.dir}, nil
}

func (in *Installer) registryDirectory() string {
	if in.Foundation == FoundationContainers {
		return in.layout().nodePath("/var/lib/mesh/registry") // the registry module's data directory
	}
	return in.layout().path("registry")
}
