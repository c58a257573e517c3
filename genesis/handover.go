package genesis

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

// controllerTimeout limits each wait for the controller.
const controllerTimeout = 2 * time.Minute

// handOverFile returns the path of the file that marks the hand-over as complete. Once it exists, the mesh
// builds and pushes its own modules and the installer no longer does.
func (in *Installer) handOverFile() string { return in.layout().path("genesis", "adopted.json") }

// handOver stores the initial state in the database, applies the first declaration, and waits for the
// controller to respond.
func (in *Installer) handOver(ctx context.Context) (string, error) {
	if !exists(in.handOverFile()) {
		if err := in.bootstrapControlPlane(ctx); err != nil {
			return "", err
		}
	}
	if err := in.storeInstallation(ctx); err != nil {
		return "", err
	}
	client := in.apiClient()
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, controllerTimeout)
	defer cancel()
	info, err := retry(ctx, func() (api.VersionInfo, error) { return api.SystemVersion.Do(ctx, client, api.None{}) })
	if err != nil {
		return "", in.withHostProblems(fmt.Errorf("controller at %s is not responding: %w", in.controllerURL(), err))
	}
	return fmt.Sprintf("controller of mesh %s is running at %s", info.Mesh, in.controllerURL()), nil
}

func (in *Installer) bootstrapControlPlane(ctx context.Context) error {
	database := in.databaseCredential(catalogueRole, in.keys.catalogueRole)
	pool, err := store.WaitOpen(ctx, database.URL)
	if err != nil {
		return err
	}
	defer pool.Close()
	if err := catalogue.Migrate(ctx, pool); err != nil {
		return err
	}
	input, err := in.adoptInput(ctx)
	if err != nil {
		return err
	}
	controllers, err := store.WaitOpen(ctx, input.Config.Database)
	if err != nil {
		return err
	}
	defer controllers.Close()
	out, err := reconcile.Adopt(ctx, controllers, input)
	if err != nil {
		return err
	}
	return in.applyFirstDeclaration(ctx, out)
}

// applyFirstDeclaration applies the controller's first declaration and marks the hand-over as complete.
func (in *Installer) applyFirstDeclaration(ctx context.Context, first reconcile.AdoptOutput) error {
	if err := blockedError(first.Blocked); err != nil {
		return err
	}
	if err := in.applyDeclaration(ctx, "first.json", first.Declaration); err != nil {
		return err
	}
	return writeJSON(in.handOverFile(), map[string]any{"generation": first.Declaration.Generation, "hash": first.Declaration.Hash})
}

func (in *Installer) adoptInput(ctx context.Context) (reconcile.AdoptInput, error) {
	input := reconcile.AdoptInput{
		Operator: "operator", Token: in.keys.token, SigningKey: in.keys.initBuilder.Public().(ed25519.PublicKey),
		Repository: &api.RepositoryAddIn{URL: in.sourceURL(), Ref: "refs/heads/main", Watch: repositories + "/mesh.git"},
	}
	var err error
	if input.Config, err = in.controllerConfig(); err != nil {
		return input, err
	}
	identity, err := host.LoadIdentity(in.hostLayout())
	if err != nil {
		return input, err
	}
	public := identity.Public(in.Node)
	input.Node = api.NodeAddIn{Name: in.Node, Address: in.Address, Identity: public.Identity, SealingKey: public.Sealing}
	report, err := hostReport(ctx, in.hostLayout())
	if err != nil {
		return input, err
	}
	input.Platform, input.Schema, input.Capabilities = report.Agent.Platform, report.Agent.Schema, report.Capabilities
	modules, err := in.sourceModules(ctx)
	if err != nil {
		return input, err
	}
	for _, module := range modules {
		result, err := in.readResult(module)
		if err != nil {
			return input, err
		}
		input.Results = append(input.Results, *result)
	}
	catalogueSettings := in.initialSettings(ctx, "catalogue")
	catalogueSettings["poll"] = "10s"
	input.Assignments = []api.Assignment{
		{Module: "controller", Node: in.Node, Settings: in.initialSettings(ctx, "controller")},
		{Module: "catalogue", Node: in.Node, Settings: catalogueSettings},
	}
	if input.Given, err = in.controlPlaneSecrets(input.Config); err != nil {
		return input, err
	}
	records, err := in.foundationBackend().databaseRecords(ctx)
	if err != nil {
		return input, err
	}
	input.Foundation, input.Registry = records.resources, &records.registry
	input.Assignments = append(input.Assignments, records.assignments...)
	input.Given = append(input.Given, records.secrets...)
	return input, nil
}

// machineSettings returns, by module, the control plane settings that depend on this machine's addresses and
// paths.
func (in *Installer) machineSettings() map[string]map[string]string {
	return map[string]map[string]string{
		"controller": {"mesh": in.Mesh, "port": strconv.Itoa(in.ports.Controller), "broker-address": in.brokerAddress()},
		"catalogue":  {"serve-port": strconv.Itoa(in.ports.Git), "metrics-port": strconv.Itoa(in.ports.Metrics)},
		builderModule: {
			"engine-socket": strings.TrimPrefix(in.Engine, "unix://"), "toolchain-go": in.toolchains["go"], "go-proxy": in.goProxy(in.adoptedGoProxy),
			"metrics-port": strconv.Itoa(in.ports.Builder),
		},
	}
}

func (in *Installer) brokerAddress() string {
	return net.JoinHostPort(in.Address, strconv.Itoa(in.ports.Broker))
}

// controllerConfig returns the configuration for running controller code inside the installer.
func (in *Installer) controllerConfig() (reconcile.Config, error) {
	brokerPin, err := in.fingerprint(brokerServer)
	if err != nil {
		return reconcile.Config{}, err
	}
	certificate, key, err := in.keys.ensureCertificate(in.layout(), "controller", append(in.listenIPs(), pki.ControllerName)...)
	if err != nil {
		return reconcile.Config{}, err
	}
	// Append the CA's key, so that the controller can renew its own certificate.
	if key, err = in.keys.ca.AppendCAKey(key); err != nil {
		return reconcile.Config{}, err
	}
	return reconcile.Config{
		Mesh: in.Mesh, Database: in.databaseCredential(controllerRole, in.keys.controllerRole).URL,
		Broker: bus.Config{URL: in.brokerURL(controllerAccount, in.keys.controllerAccount), Fingerprints: []string{brokerPin}, Name: "genesis"},
		Admin:  in.foundationBackend().brokerAdmin(), BrokerAddress: in.brokerAddress(),
		Certificate: certificate, Key: key, DeclarationKey: in.keys.declaration, RegistryKey: in.keys.registry,
	}, nil
}

// controlPlaneSecrets returns the secrets of the controller and the catalogue. The installer supplies them
// because they must match the database roles, broker accounts and CA that it created.
func (in *Installer) controlPlaneSecrets(config reconcile.Config) ([]reconcile.GivenSecret, error) {
	declarationKey, err := os.ReadFile(in.layout().keyFile("signing-declaration.pem"))
	if err != nil {
		return nil, err
	}
	registryKey, err := os.ReadFile(in.layout().keyFile("signing-registry.pem"))
	if err != nil {
		return nil, err
	}
	var problems []error
	credential := func(c schema.Credential) []byte {
		text, err := json.Marshal(c)
		problems = append(problems, err)
		return text
	}
	secrets := []reconcile.GivenSecret{
		{Module: "controller", Name: "database", Value: credential(in.databaseCredential(controllerRole, in.keys.controllerRole))},
		{Module: "controller", Name: "broker", Value: credential(schema.Credential{URL: config.Broker.URL, Fingerprint: strings.Join(config.Broker.Fingerprints, " ")})},
		{Module: "controller", Name: "broker-admin", Value: credential(config.Admin.Credential())},
		{Module: "controller", Name: "certificate", Value: config.Certificate},
		{Module: "controller", Name: "certificate-key", Value: config.Key},
		{Module: "controller", Name: "declaration-key", Value: declarationKey},
		{Module: "controller", Name: "registry-key", Value: registryKey},
		{Module: "catalogue", Name: "database", Value: credential(in.databaseCredential(catalogueRole, in.keys.catalogueRole))},
	}
	return secrets, errors.Join(problems...)
}

func (in *Installer) apiClient() *apiclient.Client {
	return apiclient.New(apiclient.ContextFile{
		Mesh: in.Mesh, URL: in.controllerURL(), Fingerprint: pki.Fingerprint(in.keys.ca.Cert), Token: in.keys.token,
	})
}

// retry calls attempt every 200 ms until it succeeds or ctx is done, and returns the last result.
func retry[T any](ctx context.Context, attempt func() (T, error)) (T, error) {
	for {
		result, err := attempt()
		if err == nil {
			return result, nil
		}
		select {
		case <-ctx.Done():
			return result, err
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// awaitCatalogue waits until the catalogue has read Mesh's source repository.
func (in *Installer) awaitCatalogue(ctx context.Context) (string, error) {
	client := in.apiClient()
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, controllerTimeout)
	defer cancel()
	repository, err := retry(ctx, func() (api.Repository, error) {
		list, err := api.RepositoryList.Do(ctx, client, api.None{})
		if err != nil {
			return api.Repository{}, err
		}
		for _, repository := range list.Repositories {
			if repository.URL != in.sourceURL() {
				continue
			}
			if repository.State == "ok" || repository.State == "suspended" { // a restored mesh may have it suspended
				return repository, nil
			}
			return repository, fmt.Errorf("catalogue has not read repository %s: state %s: %s", repository.URL, repository.State, repository.Message)
		}
		return api.Repository{}, fmt.Errorf("repository %s is not in the catalogue", in.sourceURL())
	})
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%d modules at commit %.12s", repository.Modules, repository.Commit), nil
}

const builderModule = "builder"

// assignBuilder issues a builder account for this node, assigns the module and pushes. It does so only once,
// because a later push would also deploy pending changes that the operator has not pushed.
func (in *Installer) assignBuilder(ctx context.Context) (string, error) {
	client := in.apiClient()
	defer client.Close()
	if done, err := in.phaseSucceeded("builder"); err != nil {
		return "", err
	} else if done {
		return in.awaitBuilderIfAssigned(ctx, client)
	}
	builders, err := api.BuilderList.Do(ctx, client, api.None{})
	if err != nil {
		return "", err
	}
	issued := false
	for _, b := range builders.Builders {
		issued = issued || b.Node == in.Node
	}
	if !issued {
		if _, err := api.BuilderIssue.Do(ctx, client, api.NodeRef{Node: in.Node}); err != nil {
			return "", err
		}
	}
	_, err = api.AssignmentAdd.Do(ctx, client, api.AssignIn{Module: builderModule, Node: in.Node, Settings: in.initialSettings(ctx, builderModule)})
	if err != nil {
		return "", err
	}
	if err := in.pushNode(ctx, client); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, controllerTimeout)
	defer cancel()
	return in.awaitBuilderConnected(ctx, client)
}

// awaitBuilderIfAssigned waits for this node's builder to connect, unless it has been unassigned.
func (in *Installer) awaitBuilderIfAssigned(ctx context.Context, client *apiclient.Client) (string, error) {
	list, err := api.AssignmentList.Do(ctx, client, api.None{})
	if err != nil {
		return "", err
	}
	if !slices.ContainsFunc(list.Assignments, func(a api.Assignment) bool { return a.Module == builderModule && a.Node == in.Node }) {
		return "skipped: the builder is no longer assigned to " + in.Node, nil
	}
	ctx, cancel := context.WithTimeout(ctx, controllerTimeout)
	defer cancel()
	return in.awaitBuilderConnected(ctx, client)
}

// awaitBuilderConnected waits until this node's builder is connected.
func (in *Installer) awaitBuilderConnected(ctx context.Context, client *apiclient.Client) (string, error) {
	return retry(ctx, func() (string, error) {
		builders, err := api.BuilderList.Do(ctx, client, api.None{})
		if err != nil {
			return "", err
		}
		for _, b := range builders.Builders {
			if b.Node == in.Node && b.Connected {
				return "connected as " + b.Account, nil
			}
		}
		return "", errors.New("the builder is not connected")
	})
}

// pushNode pushes this node's pending changes and waits until they are applied.
func (in *Installer) pushNode(ctx context.Context, client *apiclient.Client) error {
	plan, err := api.DeliveryPlan.Do(ctx, client, api.PlanIn{Nodes: []string{in.Node}})
	if err != nil || len(plan.Nodes) == 0 {
		return err
	}
	hashes := map[string]string{}
	for _, node := range plan.Nodes {
		if err := blockedError(node.Blocked); err != nil {
			return err
		}
		hashes[node.Node] = node.Hash
	}
	pushed, err := api.DeliveryPush.Do(ctx, client, api.PushIn{Plans: hashes})
	if err != nil {
		return err
	}
	generations := map[string]int64{}
	for _, node := range pushed.Nodes {
		generations[node.Node] = node.Generation
	}
	ctx, cancel := context.WithTimeout(ctx, controllerTimeout)
	defer cancel()
	for {
		waiting := false
		watched, err := api.DeliveryWatch.Do(ctx, client, api.DeliveryWatchIn{Generations: generations})
		if err != nil {
			return err
		}
		if !watched.Done {
			continue
		}
		for _, node := range watched.Nodes {
			if node.State == "waiting" { // the host reports within seconds of the controller's start
				waiting = true
				continue
			}
			if node.State != "applied" {
				return fmt.Errorf("push to node %s: %s: %s", node.Node, node.State, node.Message)
			}
		}
		if !waiting {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(300 * time.Millisecond):
		}
	}
}
