package genesis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/carried"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// Values of [Installer.Foundation].
const (
	FoundationProcesses  = "processes"
	FoundationContainers = "containers"
)

// foundationBackend runs the registry, PostgreSQL and the broker, either as processes or as containers.
type foundationBackend interface {
	// declaration returns a declaration that runs the servers. The caller numbers and signs it.
	declaration(ctx context.Context, host schema.Report) (schema.Declaration, error)
	// waitReady blocks until all three servers respond.
	waitReady(ctx context.Context) error
	// databaseRecords returns the data about the servers that the hand-over stores.
	databaseRecords(ctx context.Context) (foundationRecords, error)
	registryURL() string
	brokerAdmin() bus.Admin
}

// foundationRecords describes the foundation in the controller's database.
type foundationRecords struct {
	resources   []schema.Resource // resources that belong to no module
	registry    inventory.Registry
	assignments []api.Assignment
	secrets     []reconcile.GivenSecret
}

func (in *Installer) foundationBackend() foundationBackend {
	if in.Foundation == FoundationContainers {
		return containerFoundation{in}
	}
	return processFoundation{in}
}

// chooseFoundation sets in.Foundation. An existing installation keeps its foundation. A new one defaults to
// containers if images were carried, and to processes otherwise.
func (in *Installer) chooseFoundation() error {
	text, err := os.ReadFile(in.foundationFile())
	switch {
	case err == nil && (in.Foundation == "" || in.Foundation == string(text)):
		in.Foundation = string(text)
		return nil
	case err == nil:
		return fmt.Errorf("the installation in %s uses --foundation %s, not %s: uninstall it first, or choose another --dir", in.Dir, text, in.Foundation)
	case !errors.Is(err, fs.ErrNotExist):
		return err
	case in.Foundation == "" && !exists(in.layout().portsFile()): // with only a ports file, it is an older process foundation
		images, err := carried.ReadIndex(in.carriedDirectory())
		if err != nil {
			return err
		}
		if len(images) > 0 {
			in.Foundation = FoundationContainers
		}
	}
	in.Foundation = cmp.Or(in.Foundation, FoundationProcesses)
	if in.Foundation != FoundationProcesses && in.Foundation != FoundationContainers {
		return fmt.Errorf("unknown --foundation %s: use %s or %s", in.Foundation, FoundationProcesses, FoundationContainers)
	}
	return nil
}

func (in *Installer) foundationFile() string { return in.layout().path("genesis", "foundation") }

// fixedPorts returns the ports that the foundation modules claim, which the installer cannot choose.
func (in *Installer) fixedPorts() *ports {
	if in.Foundation != FoundationContainers {
		return &ports{}
	}
	return &ports{Postgres: postgresPort, Broker: brokerPort, Management: brokerManagementPort}
}

// readyTimeout limits the wait for a foundation server to respond.
const readyTimeout = 90 * time.Second

// Base names of the servers' certificate and key files.
const (
	registryServer = "registry"
	brokerServer   = "broker"
)

const (
	brokerAdministrator = "genesis"
	// controllerAccount is the broker account of the controllers.
	controllerAccount = "controller"
	// emptyDigest matches no blob. It is used to probe a registry.
	emptyDigest = "sha256:0000000000000000000000000000000000000000000000000000000000000000"
)

// startFoundation starts the registry, PostgreSQL and the broker under the host, and waits for them.
func (in *Installer) startFoundation(ctx context.Context) (string, error) {
	hasDeclaration, err := in.startHost(ctx)
	if err != nil {
		return "", err
	}
	if !hasDeclaration {
		report, err := hostReport(ctx, in.hostLayout())
		if err != nil {
			return "", fmt.Errorf("get host status: %w", err)
		}
		declaration, err := in.foundationBackend().declaration(ctx, report)
		if err != nil {
			return "", err
		}
		if err := in.applyFoundation(ctx, declaration); err != nil {
			return "", err
		}
	}
	if err := in.awaitFoundation(ctx); err != nil {
		return "", in.withHostProblems(err)
	}
	in.stopBootstrapRegistry()
	// A broker that has just started may still drop a connection, so retry.
	waitCtx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	if _, err := retry(waitCtx, func() (bool, error) { return true, in.createBrokerAccounts(waitCtx) }); err != nil {
		return "", fmt.Errorf("create broker accounts: %w", err)
	}
	return "registry, PostgreSQL and broker are running, supervised by the host", nil
}

// awaitFoundation waits for the foundation's servers, and switches publishing to its registry.
func (in *Installer) awaitFoundation(ctx context.Context) error {
	in.publishURL = in.foundationBackend().registryURL()
	return in.foundationBackend().waitReady(ctx)
}

// createBrokerAccounts creates the controller's and the node's accounts, and declares the queues.
func (in *Installer) createBrokerAccounts(ctx context.Context) error {
	admin := in.foundationBackend().brokerAdmin()
	for _, account := range []bus.Account{bus.ControllerAccount(in.keys.controllerAccount), bus.NodeAccount(in.Node, in.keys.node)} {
		if err := admin.PutAccount(ctx, account); err != nil {
			return err
		}
	}
	fingerprint, err := in.fingerprint(brokerServer)
	if err != nil {
		return err
	}
	conn := bus.Dial(ctx, bus.Config{
		URL: in.brokerURL(controllerAccount, in.keys.controllerAccount), Fingerprints: []string{fingerprint}, Name: "genesis",
	})
	defer conn.Close()
	return bus.DeclareNode(ctx, conn, in.Node)
}

func (in *Installer) brokerURL(account, password string) string {
	return (&url.URL{Scheme: "amqps", User: url.UserPassword(account, password), Host: in.brokerAddress(), Path: "/"}).String()
}

// activeRegistry returns a client for the registry that the mesh currently uses, which may have moved since
// installation. node is where the registry module runs, or "" for a process foundation's registry.
func (in *Installer) activeRegistry(ctx context.Context) (node string, _ *registry.Client, _ error) {
	if !exists(in.handOverFile()) {
		store, err := in.registryClient()
		return "", store, err
	}
	client := in.apiClient()
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, controllerTimeout)
	defer cancel()
	list, err := retry(ctx, func() (api.RegistryListOut, error) { return api.RegistryList.Do(ctx, client, api.None{}) })
	if err != nil {
		return "", nil, in.withHostProblems(fmt.Errorf("list the mesh's registries: %w", err))
	}
	for _, r := range list.Registries {
		if r.InUse {
			store, err := in.newRegistryClient(r.URL, r.Fingerprint)
			return r.Node, store, err
		}
	}
	return "", nil, errors.New("the mesh has no active registry")
}

func (in *Installer) newRegistryClient(url, fingerprint string) (*registry.Client, error) {
	return registry.NewClient(registry.Config{URL: url, Fingerprint: fingerprint, Token: in.registryToken("pull", "push", "delete")})
}

func (in *Installer) registryToken(actions ...string) string {
	return registry.SignToken(in.keys.registry, registry.Claims{
		Subject: "genesis", IssuedAt: time.Now(), Access: []registry.Access{{Repository: "*", Actions: actions}},
	})
}

func (in *Installer) fingerprint(server string) (string, error) {
	cert, _, err := in.keys.ensureCertificate(in.layout(), server, in.listenIPs()...)
	if err != nil {
		return "", err
	}
	return pki.FingerprintPEM(cert)
}
